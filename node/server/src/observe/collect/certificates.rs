//! The metrics of CAs, reloads and renewals.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kelp_admin::certs::expiry::Expiry;

use crate::observe::metrics;
use crate::observe::samples::{Samples, flag, number};
use crate::security::tls::{Issuer, TlsMaterial};

pub(super) fn samples(material: Option<&TlsMaterial>) -> [Samples; 6] {
    let mut expiry = Samples::new(metrics::TLS_EXPIRY);
    let mut lifetimes = Samples::new(metrics::TLS_LIFETIME);
    let snapshot = material.map(TlsMaterial::snapshot);
    if let Some(snapshot) = &snapshot {
        let first = |cas: &[Arc<Issuer>]| cas.iter().map(|ca| Expiry::of(&ca.summary)).min();
        for (certificate, end) in [
            ("cluster_ca", first(&snapshot.issuers)),
            ("client_ca", first(&snapshot.outside_issuers)),
            (
                "client_ports",
                snapshot.outside_certificate().map(Expiry::of),
            ),
        ] {
            if let Some(end) = end {
                expiry.add(&[certificate], number(end.not_after.get() / 1_000));
                lifetimes.add(&[certificate], number(end.lifetime.as_secs()));
            }
        }
    }
    let own = snapshot.map(|snapshot| number(snapshot.expiry.lifetime.as_secs()));
    let own = Samples::optional(metrics::CERTIFICATE_LIFETIME, own);
    let upkeep = material.map(TlsMaterial::upkeep);
    let mut reloads = Samples::new(metrics::TLS_RELOADS);
    let mut renewals = Samples::new(metrics::TLS_RENEWALS);
    for (result, is_ok) in [("ok", true), ("failed", false)] {
        let totals =
            upkeep.map(|upkeep| (upkeep.reloads.total(is_ok), upkeep.renewals.total(is_ok)));
        let (reloaded, renewed) = totals.unwrap_or_default();
        reloads.add(&[result], number(reloaded));
        renewals.add(&[result], number(renewed));
    }
    let are_refused = upkeep.is_some_and(|upkeep| upkeep.are_files_refused.load(Ordering::Relaxed));
    let refused = Samples::single(metrics::TLS_FILES_REFUSED, flag(are_refused));
    [expiry, lifetimes, own, reloads, renewals, refused]
}
