//! Logs when the node's certificate is about to expire or has expired.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kelp_seams::WallMillis;
use tokio::time::timeout;

use crate::security::tls::TlsMaterial;

/// Warnings start this long before expiry. A month allows for holidays.
const WARN_BEFORE: Duration = Duration::from_hours(24 * 30);

const WARN_EVERY: Duration = Duration::from_hours(24);

/// Checks expiry at startup, daily and after renewal. Stores it in `expiry` as Unix milliseconds.
pub(crate) async fn watch_certificate(material: TlsMaterial, expiry: Arc<AtomicU64>) {
    let mut changes = material.changes();
    loop {
        let not_after = material.not_after();
        expiry.store(not_after.get(), Ordering::Relaxed);
        match days_left(not_after, material.now()) {
            None => {}
            Some(0) => tracing::error!(
                "the certificate of this node has expired or does so today: new connections with it fail; issue a \
                 new one and put it in the place of the old one"
            ),
            Some(days) => tracing::warn!(
                days,
                "the certificate of this node expires soon: issue a new one and put it in the place of the old one"
            ),
        }
        // Wakes after a day or on renewal.
        let _ = timeout(WARN_EVERY, changes.changed()).await;
    }
}

/// Full days until expiry, 0 if expired; `None` if no warning is due yet.
fn days_left(not_after: WallMillis, now: WallMillis) -> Option<u64> {
    let left = Duration::from_millis(not_after.get().saturating_sub(now.get()));
    (left < WARN_BEFORE).then_some(left.as_secs() / 86_400)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_warnings_start_a_month_before_and_continue() {
        let day = 86_400_000;
        let left = |now: u64| days_left(WallMillis::new(100 * day), WallMillis::new(now));
        assert_eq!(left(70 * day), None);
        assert_eq!(left(70 * day + 1), Some(29));
        assert_eq!(left(99 * day + 1), Some(0));
        assert_eq!(left(200 * day), Some(0));
    }
}
