//! Logs when the node's certificate is about to expire or has expired.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kelp_admin::certs::expiry::in_words;
use tokio::time::timeout;

use crate::security::tls::TlsMaterial;

/// Several checks fall into the last tenth of a short lifetime.
const CHECKS_PER_LIFETIME: u32 = 24;

/// The pause between checks: at least a minute to spare the log, at most a day.
const PAUSE_MIN: Duration = Duration::from_mins(1);
const PAUSE_MAX: Duration = Duration::from_hours(24);

/// Checks expiry at startup, regularly and after renewal. Stores it in `end` as Unix milliseconds.
pub(crate) async fn watch_certificate(material: TlsMaterial, end: Arc<AtomicU64>) {
    let mut changes = material.changes();
    loop {
        let (expiry, now) = (material.snapshot().expiry, material.now());
        end.store(expiry.not_after.get(), Ordering::Relaxed);
        let left = expiry.left(now);
        if expiry.is_urgent(now) {
            tracing::error!(
                left = in_words(left),
                "the certificate of this node has expired or is about to: new connections with it fail then; issue a \
                 new one and put it in the place of the old one"
            );
        } else if expiry.is_near(now) {
            tracing::warn!(
                days = left.as_secs() / 86_400,
                left = in_words(left),
                "the certificate of this node expires soon: issue a new one and put it in the place of the old one"
            );
        }
        let pause = (expiry.lifetime / CHECKS_PER_LIFETIME).clamp(PAUSE_MIN, PAUSE_MAX);
        // Wakes early on renewal.
        let _ = timeout(pause, changes.changed()).await;
    }
}
