//! Damaged files, failed calls and crashes.

use kelp_seams::SeededRng;

use super::extent::PAGE_BYTES;
use super::*;
use crate::base::codec::index;
use crate::database::tests::shorthand::{EIO, ENOMEM};
use crate::disk::testing::failing;
use crate::disk::vfs::{Fault, FaultOperation, FaultRule};
use crate::tables::stores::testing::ALL;

/// A store with scattered free pages, and changes that use them.
fn fragmented(cache_bytes: u64) -> (Fixture, Model) {
    let mut store = empty_tree(cache_bytes);
    store.write(puts(0..400, 0, 128));
    store.write(puts((0..400).step_by(60), 1, 128));
    let mut changes = puts((10..500).step_by(45), 2, 200);
    changes.extend(puts([77], 2, 9000));
    (store, changes)
}

/// Whether all readers succeed. Those that do must yield the entries of the model.
fn is_readable(store: &Fixture) -> bool {
    let (entries, losses) = store.salvaged();
    assert_eq!(losses == 0, entries.len() == store.model.len());
    let Ok(state) = open(Arc::clone(&store.file), store.root()) else {
        return false;
    };
    let scanned = scan(&state, Direction::Forward);
    assert_eq!(scanned.is_ok(), losses == 0);
    assert!(scanned.is_err() || scanned.is_ok_and(|found| found.into_iter().eq(entries)));
    for (key, change) in &store.model {
        let found = state.get(HashedKey::new(key));
        assert!(found.map_or(losses > 0, |found| found.as_ref() == Some(change)));
    }
    let is_intact = check(&state).is_ok();
    assert!(losses == 0 || !is_intact);
    is_intact
}

#[test]
fn each_flipped_byte_is_unused_or_an_error() {
    let mut store = empty_tree(0);
    store.write(puts(0..3, 0, 1400));
    store.write(puts([3], 0, 3100));
    let extents = format::extents(&store).into_iter();
    let used: Vec<_> = extents
        .map(|extent| index(extent.offset())..index(extent.offset()) + extent.bytes)
        .collect();
    assert_eq!(used.len(), 5, "two leaves, a root, a value and a free list");
    let (output, bytes) = (&store.output, store.bytes());
    for (offset, &byte) in bytes.iter().enumerate().skip(PAGE_BYTES) {
        let is_used = used.iter().any(|range| range.contains(&offset));
        // Of the unused bytes, those after an extent and a sample of the others.
        if is_used || offset % 97 == 0 || used.iter().any(|range| range.end == offset) {
            let flipped = byte ^ 1 << (offset % 8);
            output.write_at(&[flipped], long(offset)).unwrap();
            assert_eq!(is_readable(&store), !is_used, "at {offset}");
            output.write_at(&[byte], long(offset)).unwrap();
        }
    }
}

#[test]
fn a_reader_of_reused_pages_gets_errors_and_no_other_data() {
    let (mut store, _) = fragmented(0);
    let reader = store.reopened();
    assert!(is_readable(&reader));
    for round in 2..5 {
        store.write(puts(0..400, round, 128));
        assert_eq!(is_readable(&reader), round == 2);
    }
}

#[test]
fn salvage_loses_only_what_is_damaged_and_can_be_stopped() {
    let (mut store, changes) = fragmented(LARGE_CACHE);
    store.write(changes);
    let (subtree, leaf) = store.nodes().swap_remove(9);
    let value = format::extents(&store)[0];
    assert_eq!(value.bytes, 9000);
    for extent in [subtree.child.extent, value] {
        let zero = |bytes: &mut Vec<u8>| bytes[index(extent.offset())..][..PAGE_BYTES].fill(0);
        store.disk.corrupt(store.file.path(), zero).unwrap();
    }
    let (entries, losses) = store.salvaged();
    assert_eq!(losses, 2);
    assert_eq!(entries.len(), store.model.len() - leaf.count() - 1);
    assert!(check(&store.state).is_err(), "a check bypasses the cache");
    store.assert_salvage_can_be_stopped();
}

#[test]
fn an_update_that_fails_at_any_write_can_be_repeated() {
    let short = Fault::ShortWrite {
        bytes: 1000,
        errno: EIO,
    };
    for skip in 0.. {
        let (mut store, changes) = fragmented(LARGE_CACHE);
        let rule = FaultRule::once(Some(FaultOperation::Write), skip, short);
        store.faults.add(rule);
        if store.prepare(&changes).is_ok() {
            assert!(skip > 3, "the update has several writes");
            break;
        }
        store.reopened().verify();
        store.write(changes);
        store.verify();
    }
}

#[test]
fn a_scan_goes_on_after_a_failed_read() {
    let (mut store, changes) = fragmented(0);
    store.write(changes);
    for direction in [Direction::Forward, Direction::Reverse] {
        let expected = scan(&store.state, direction).unwrap();
        let reads = store.operations_of(|| drop(scan(&store.state, direction)));
        for skip in 0..reads {
            let rule = failing(FaultOperation::Read, skip, ENOMEM);
            store.faults.add(FaultRule { count: 3, ..rule });
            let mut cursor = Arc::clone(&store.state).cursor(ALL, direction);
            let results: Vec<_> = std::iter::from_fn(|| cursor.next().transpose()).collect();
            assert!(results.len() > expected.len(), "a read has failed");
            assert!(results.iter().flatten().eq(&expected));
            store.faults.clear();
        }
    }
}

#[test]
fn a_crash_in_an_update_leaves_the_old_state_whole() {
    let (store, changes) = fragmented(LARGE_CACHE);
    let deleted = RangeSet::new([(key(100), key(200))]);
    let _unsynced = store.begin(&deleted, &changes).unwrap().finish().unwrap();
    for seed in 0..20 {
        let disk = store.disk.crash_clone(&SeededRng::new(seed));
        let mut after = store.reopened_on(disk, 0);
        after.verify();
        after.commit(&deleted, changes.clone());
        after.verify();
    }
}
