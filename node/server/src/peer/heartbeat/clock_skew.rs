//! Finds the nodes whose wall clocks differ from those of most others.
//!
//! TTLs do not depend on wall clocks, but absolute deadlines follow the majority of them, so each
//! wrong clock reduces fault tolerance. `kelp status` lists them; only the affected node logs it.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_raft::NodeId;
use tokio::time::sleep;

use super::Heartbeats;

/// Synchronized clocks differ by a few milliseconds.
const OFFSET_MAX_MILLIS: u64 = 250;

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the skewed nodes with their offsets from the median, in milliseconds. `offsets` are
/// relative to any one clock. Needs at least three clocks.
pub(crate) fn skewed_clocks<Node: Copy + Ord>(
    offsets: &BTreeMap<Node, i64>,
) -> BTreeMap<Node, i64> {
    let Some(median) = median(offsets) else {
        return BTreeMap::new();
    };
    let ahead = offsets
        .iter()
        .map(|(node, offset)| (*node, offset - median));
    ahead
        .filter(|(_, ahead)| ahead.unsigned_abs() >= OFFSET_MAX_MILLIS)
        .collect()
}

/// The median offset; `None` with fewer than three clocks.
fn median<Node>(offsets: &BTreeMap<Node, i64>) -> Option<i64> {
    let mut sorted: Vec<i64> = offsets.values().copied().collect();
    sorted.sort_unstable();
    (sorted.len() >= 3).then(|| sorted[sorted.len() / 2])
}

/// Logs when this node's clock becomes skewed and when it recovers.
pub(crate) async fn watch_clocks(heartbeats: &Heartbeats, own: NodeId) {
    let mut own_clock = OwnClock::default();
    loop {
        sleep(POLL_INTERVAL).await;
        let peers = heartbeats.peers().into_iter();
        let offsets = peers.filter_map(|peer| Some((peer.node, peer.clock_offset_millis?)));
        // Offsets are relative to the local clock.
        let median = median(&offsets.chain([(own, 0)]).collect());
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
    fn every_node_finds_the_same_skewed_clock() {
        // Node 3 is two seconds ahead, as each of the three sees it.
        for own in [0, 10, 2_000] {
            let offsets = BTreeMap::from([(1, -own), (2, 10 - own), (3, 2_000 - own)]);
            assert_eq!(skewed_clocks(&offsets), BTreeMap::from([(3, 1_990)]));
        }
        assert!(skewed_clocks(&BTreeMap::from([(1, 0), (2, 249), (3, -249)])).is_empty());
        assert!(skewed_clocks(&BTreeMap::from([(1, 0), (2, 9_000)])).is_empty());
    }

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
