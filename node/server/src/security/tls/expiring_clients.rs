//! Logs the client certificates that expire soon. Only a node sees which ones are still in use.

use std::collections::BTreeSet;
use std::sync::Mutex;

use kelp_admin::certs::expiry::{Expiry, in_words};
use kelp_admin::lock::lock;
use kelp_seams::WallMillis;

use super::snapshot::Verified;

const DAY_MILLIS: u64 = 86_400_000;

/// The most certificates that are logged in a day: a CA of short-lived ones must not flood the log.
const LOGGED_MAX: usize = 256;

/// The current day, and the serial numbers that were logged on it.
#[derive(Default)]
pub(super) struct ExpiringClients(Mutex<(u64, BTreeSet<Vec<u8>>)>);

impl ExpiringClients {
    /// Logs the certificate of a new connection if its end is near, once a day.
    pub(super) fn note(&self, verified: &Verified, now: WallMillis) {
        let leaf = &verified.leaf;
        let expiry = Expiry::of(leaf).min(Expiry::of(&verified.issuer.summary));
        if let Some(days) = self.days_to_log(&leaf.serial_bytes, expiry, now) {
            tracing::warn!(
                certificate = leaf.names.first().unwrap_or(&leaf.subject),
                serial = leaf.serial,
                days,
                left = in_words(expiry.left(now)),
                "the certificate of a client expires soon"
            );
        }
    }

    fn days_to_log(&self, serial: &[u8], expiry: Expiry, now: WallMillis) -> Option<u64> {
        if !expiry.is_near_for_client(now) {
            return None;
        }
        let days = expiry.not_after.get().saturating_sub(now.get()) / DAY_MILLIS;
        let (day, logged) = &mut *lock(&self.0);
        let today = now.get() / DAY_MILLIS;
        if std::mem::replace(day, today) != today {
            logged.clear();
        }
        (logged.len() < LOGGED_MAX && logged.insert(serial.to_vec())).then_some(days)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_logged_once_a_day_in_its_last_two_weeks() {
        let clients = ExpiringClients::default();
        let log = |serial: usize, now: u64| {
            let expiry = Expiry {
                not_after: WallMillis::new(100 * DAY_MILLIS),
                lifetime: std::time::Duration::from_millis(100 * DAY_MILLIS),
            };
            clients.days_to_log(&serial.to_be_bytes(), expiry, WallMillis::new(now))
        };
        assert_eq!(log(0, 86 * DAY_MILLIS), None);
        assert_eq!(log(0, 86 * DAY_MILLIS + 1), Some(13));
        assert_eq!(log(0, 86 * DAY_MILLIS + 2), None);
        let logged = (0..1_000).filter_map(|serial| log(serial, 87 * DAY_MILLIS + 1));
        assert_eq!(logged.collect::<Vec<_>>(), [12; LOGGED_MAX]);
    }
}
