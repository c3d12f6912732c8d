//! Logs when this node's wall clock differs from those of most others.

use std::time::Duration;

use kelp_admin::clock_skew::{OFFSET_MAX_MILLIS, median};
use kelp_state::NodeId;
use tokio::time::sleep;

use super::Heartbeats;

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Logs when this node's clock becomes skewed and when it recovers.
pub(crate) async fn watch_clocks(heartbeats: &Heartbeats, own: NodeId) {
    let mut own_clock = OwnClock::default();
    loop {
        sleep(POLL_INTERVAL).await;
        let peers = heartbeats.peers().into_iter();
        let offsets = peers.filter_map(|peer| peer.clock_offset_millis);
        // Offsets are relative to the local clock.
        let median = median(offsets.chain([0]).collect());
        match own_clock.classify(median.map(|median| -median)) {
            Some(Change::Wrong { ahead_ms }) => tracing::warn!(
                node = %own,
                ahead_ms,
                "the wall clock of this node differs from most others, set it right"
            ),
            Some(Change::Right) => {
                tracing::info!(node = %own, "the wall clock of this node is right again");
            }
            None => {}
        }
    }
}

/// Tracks the clock's state, so that a skew is logged once even if it grows.
#[derive(Default)]
struct OwnClock {
    is_wrong: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Change {
    Wrong { ahead_ms: i64 },
    Right,
}

impl OwnClock {
    /// `ahead_ms` is the offset from the median. Clears at half the limit, to avoid flapping.
    fn classify(&mut self, ahead_ms: Option<i64>) -> Option<Change> {
        let ahead_ms = ahead_ms?;
        let apart = ahead_ms.unsigned_abs();
        let is_wrong =
            apart >= OFFSET_MAX_MILLIS || (self.is_wrong && apart > OFFSET_MAX_MILLIS / 2);
        if is_wrong == self.is_wrong {
            return None;
        }
        self.is_wrong = is_wrong;
        Some(if is_wrong {
            Change::Wrong { ahead_ms }
        } else {
            Change::Right
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_is_named_once() {
        let mut clock = OwnClock::default();
        let changes = [0, 249, 300, 240, 260, 9_000, 130, 100, 200, -300];
        let said = changes.map(|ahead_ms| (ahead_ms, clock.classify(Some(ahead_ms))));
        let said = said
            .into_iter()
            .filter_map(|(ahead, said)| Some((ahead, said?)));
        let expected = [
            (300, Change::Wrong { ahead_ms: 300 }),
            (100, Change::Right),
            (-300, Change::Wrong { ahead_ms: -300 }),
        ];
        assert_eq!(said.collect::<Vec<_>>(), expected);
        assert_eq!(clock.classify(None), None);
    }
}
