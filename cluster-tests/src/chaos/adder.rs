//! Clients that increment a shared counter. Each increment must apply exactly once despite kills.

use bytes::Bytes;
use kelp_client::{Client, Executed};
use tokio::sync::watch;

use crate::Violation;

/// Counts of the increments of a counter, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Additions {
    /// Additions of one that were acknowledged.
    pub acknowledged: u64,
    /// Increments with an unknown outcome; zero if the client retries long enough.
    pub unknown: u64,
}

impl Additions {
    /// Increments `key` in a loop until `stopped` is set.
    pub(super) async fn run(client: Client, key: Bytes, stopped: watch::Receiver<bool>) -> Self {
        let mut additions = Self::default();
        while !*stopped.borrow() {
            match client.increment(&key, 1).await {
                Ok(_) => additions.acknowledged += 1,
                Err(error) if error.executed() == Executed::No => {}
                Err(_) => additions.unknown += 1,
            }
        }
        additions
    }

    /// Sums the counts of two clients.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            acknowledged: self.acknowledged + other.acknowledged,
            unknown: self.unknown + other.unknown,
        }
    }

    /// Whether `found` is what the counter must hold.
    pub(super) fn check(self, key: &Bytes, found: Option<&Bytes>) -> Result<(), Violation> {
        let text = found.map_or(&b"0"[..], |found| found);
        let number: Option<u64> = std::str::from_utf8(text)
            .ok()
            .and_then(|text| text.parse().ok());
        let possible = self.acknowledged..=self.acknowledged + self.unknown;
        if number.is_some_and(|number| possible.contains(&number)) {
            return Ok(());
        }
        let ends = [possible.start(), possible.end()];
        Err(Violation {
            key: key.clone(),
            found: found.cloned(),
            possible: ends.map(|end| Some(end.to_string().into())).to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_holds_what_was_acknowledged_and_perhaps_what_is_unknown() {
        let key = Bytes::from_static(b"k");
        let check = |unknown, found: Option<&'static str>| {
            let additions = Additions {
                acknowledged: 3,
                unknown,
            };
            let found = found.map(Bytes::from);
            additions.check(&key, found.as_ref()).is_ok()
        };
        assert!(check(0, Some("3")));
        assert!(!check(0, Some("2")));
        assert!(!check(0, Some("4")));
        assert!(check(1, Some("4")));
        assert!(!check(1, None));
        assert!(!check(0, Some("many")));
    }
}
