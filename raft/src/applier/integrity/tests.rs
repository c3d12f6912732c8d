//! The chain hash window, and detection of differences by range hashes.

use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::{ManualClock, SteppedExecutor};
use kelp_state::testing::keyspace;
use kelp_state::{ChainHash, HashRange, LogIndex};
use kelp_storage::{Keyspace, WriteBatch};

use super::*;

#[test]
fn hashes_of_the_newest_entries_are_known_and_those_of_no_others() {
    let chains = RecentChains::default();
    let hash = |index: u64| ChainHash::new(u128::from(index) + 7);
    let at = |index: u64| chains.at(LogIndex::new(index));
    assert_eq!(at(0), None);
    chains.restart(None, ChainHash::START);
    chains.extend((0..5_000).map(|index| (LogIndex::new(index), hash(index))));
    assert_eq!(at(4_999), Some(hash(4_999)));
    assert_eq!(at(904), Some(hash(904)));
    assert_eq!([at(903), at(5_000), at(u64::MAX)], [None; 3]);
    chains.restart(Some(LogIndex::new(9_000)), hash(9_000));
    assert_eq!([at(4_999), at(9_000)], [None, Some(hash(9_000))]);
    chains.extend([(LogIndex::new(9_001), hash(9_001))].into_iter());
    assert_eq!(at(9_001), Some(hash(9_001)));
}

fn filled(pairs: &[(&'static str, &'static str)]) -> Keyspace {
    let keyspace = keyspace();
    let mut batch = WriteBatch::new();
    for (key, value) in pairs {
        batch.put(*key, *value);
    }
    keyspace.write(batch).unwrap();
    keyspace
}

/// Hashes all of a keyspace in ranges, one after the other.
fn pass(keyspace: &Keyspace, bytes_max: u32) -> Vec<RangeHash> {
    let executor = SteppedExecutor::new(Arc::new(ManualClock::new()));
    let ranges = Ranges::spawn(&executor);
    let mut from = Some(Bytes::new());
    let mut index = LogIndex::new(0);
    while let Some(start) = from {
        let range = HashRange {
            bytes_max,
            from: start,
        };
        ranges.push(index, range, keyspace.view());
        executor.run_until_idle();
        let last = ranges.done.borrow().back().cloned();
        from = last.expect("it was hashed").next;
        index = index.next();
    }
    let done = ranges.done.borrow().iter().cloned().collect();
    ranges.stop();
    done
}

#[test]
fn ranges_cover_everything_once_and_detect_differences() {
    let pairs = [("a", "1"), ("b", "22"), ("c", ""), ("d", "4")];
    let whole = pass(&filled(&pairs), 1 << 20);
    assert_eq!(whole.len(), 1);
    let pieces = pass(&filled(&pairs), 3);
    let next: Vec<_> = pieces.iter().map(|piece| piece.next.as_deref()).collect();
    assert_eq!(next, [Some(&b"c"[..]), None]);
    assert_eq!(pass(&filled(&pairs), 3), pieces);

    let others: [&[_]; 4] = [
        &[("a", "1"), ("b", "22"), ("c", ""), ("d", "5")],
        &[("a", "1"), ("b", "22"), ("d", "4")],
        &[("a", "1"), ("b2", "2"), ("c", ""), ("d", "4")],
        &[("a", "1"), ("b", "22"), ("c", ""), ("d", "4"), ("e", "")],
    ];
    for other in others {
        assert_ne!(pass(&filled(other), 1 << 20)[0].hash, whole[0].hash);
    }
}
