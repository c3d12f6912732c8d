//! The metrics of CAs, reloads and renewals.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::observe::metrics;
use crate::observe::samples::{Samples, flag, number};
use crate::security::tls::{Issuer, TlsMaterial};

pub(super) fn samples(material: Option<&TlsMaterial>) -> [Samples; 4] {
    let mut expiry = Samples::new(metrics::TLS_EXPIRY);
    if let Some(snapshot) = material.map(TlsMaterial::snapshot) {
        let first = |issuers: &[Arc<Issuer>]| issuers.iter().map(|ca| ca.summary.not_after).min();
        let ports = snapshot.outside_certificate();
        for (certificate, not_after) in [
            ("cluster_ca", first(&snapshot.issuers)),
            ("client_ca", first(&snapshot.outside_issuers)),
            ("client_ports", ports.map(|ports| ports.not_after)),
        ] {
            if let Some(not_after) = not_after {
                expiry.add(&[certificate], number(not_after.get() / 1_000));
            }
        }
    }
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
    [expiry, reloads, renewals, refused]
}
