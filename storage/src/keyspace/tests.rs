//! Tests of the keyspace API. `model` compares random histories with a reference model.

#![expect(clippy::disallowed_methods, reason = "some tests need real threads")]

mod concurrency;
mod crash;
mod deleted_runs;
mod expiry;
mod large_batches;
mod logged;
mod model;
mod pace;
mod rebuilds;
mod threads;

use std::ops::Bound;

use bytes::Bytes;
use kelp_seams::SeededRng;

use super::*;
use crate::base::direction::Direction;
use crate::base::durability::{Durability, WriteOptions};
use crate::base::limits::KEY_BYTES_MAX;
use crate::database::tests::shorthand::scan;
use crate::database::tests::stage::{Fixture, Site, Stage};
use crate::database::{Database, DatabaseOptions};
use crate::disk::vfs::MemFs;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::catalog::KeyspaceOptions;

/// An unlogged keyspace with memtables of the usual size, so that nothing is frozen by itself.
fn usual() -> Fixture {
    Fixture::with(DatabaseOptions::default(), KeyspaceOptions::unlogged())
}

fn flush_all(fixture: &Fixture) {
    fixture.settle();
    let metrics = fixture.metrics();
    assert_eq!((metrics.memtables, metrics.frozen_memtables), (0, 0));
}

#[test]
fn each_operation_of_a_batch_has_its_own_state() {
    let keyspace = usual();
    keyspace.put_one("before", "0");
    let mut batch = WriteBatch::new();
    batch.put("key", "1");
    batch.put("key", "2");
    batch.delete("key");
    batch.put("key", "4");
    let written = keyspace.write(batch).unwrap();
    assert_eq!((written.first.get(), written.last.get()), (2, 5));
    let states: Vec<_> = (1..=6)
        .map(|sequence| written.view_at(SequenceNumber::new(sequence)))
        .map(|view| (view.sequence().get(), view.get(b"key").unwrap()))
        .collect();
    let expected = [
        (2, Some("1")),
        (2, Some("1")),
        (3, Some("2")),
        (4, None),
        (5, Some("4")),
        (5, Some("4")),
    ];
    assert_eq!(
        states,
        expected.map(|(sequence, value)| (sequence, value.map(Bytes::from)))
    );
}

#[test]
fn an_empty_batch_changes_nothing() {
    let keyspace = usual();
    let written = keyspace.write(WriteBatch::new()).unwrap();
    assert_eq!(
        (written.first, written.last),
        (SequenceNumber::ZERO, SequenceNumber::ZERO)
    );
    keyspace.put_one("key", "value");
    let written = keyspace.write(WriteBatch::new()).unwrap();
    assert_eq!(
        written.view_at(written.first).get(b"key").unwrap(),
        Some(Bytes::from("value"))
    );
    assert_eq!(keyspace.memtable_usage().entries, 1);
}

#[test]
fn the_longest_key_and_values_of_many_mebibytes_are_stored() {
    let keyspace = usual();
    let key = Bytes::from(vec![0xFF; KEY_BYTES_MAX]);
    let value = Bytes::from(vec![7; 9 * 1024 * 1024]);
    keyspace.put_one(key.clone(), value.clone());
    keyspace.put_one("", "empty key");
    let view = keyspace.view();
    assert_eq!(view.get(&key).unwrap(), Some(value.clone()));
    let expected = vec![(Bytes::new(), Bytes::from("empty key")), (key, value)];
    assert!(scan(&view, Direction::Forward) == expected);
}

#[test]
fn what_is_over_a_limit_is_refused_as_a_whole() {
    let keyspace = usual();
    let mut batch = WriteBatch::new();
    batch.put("key", "value");
    batch.put(vec![0; KEY_BYTES_MAX + 1], "value");
    let refused = keyspace.write(batch);
    assert!(matches!(
        refused,
        Err(StorageError::KeyTooLong {
            bytes: 131_073,
            bytes_max: 131_072
        })
    ));

    let mebibyte = Bytes::from(vec![0; 1 << 20]);
    let mut batch = WriteBatch::new();
    for _ in 0..1_024 {
        batch.put("k", mebibyte.clone());
    }
    let refused = keyspace.write(batch);
    assert!(matches!(refused, Err(StorageError::BatchTooLarge { .. })));
    assert_eq!(keyspace.view().sequence(), SequenceNumber::ZERO);
    assert_eq!(keyspace.memtable_usage(), MemtableUsage::default());
}

#[test]
fn the_keys_of_a_scan_share_few_buffers() {
    let keyspace = usual();
    for key in 0..1_000_u64 {
        keyspace.put_one(key.to_be_bytes().to_vec(), "value");
        if key == 500 {
            flush_all(&keyspace);
        }
    }
    let entries = scan(&keyspace.view(), Direction::Forward);
    let buffers = entries.chunk_by(|(one, _), (next, _)| one.as_ptr_range().end == next.as_ptr());
    assert!(entries.len() == 1_000 && buffers.count() <= 12);
}

#[test]
fn a_key_whose_group_function_panics_is_written() {
    let fixture = Fixture::with(DatabaseOptions::default(), KeyspaceOptions::default());
    fixture.group_keys_by(|key| Some(usize::from(key[1] % 2) + 2));
    for key in ["b00", "a00", "a", "c00"] {
        fixture.insert(key, "value").unwrap();
    }
    assert_eq!(fixture.prefix("a").count(), 2);
}

#[test]
fn a_scan_over_deleted_keys_gives_control_back() {
    let keyspace = usual();
    for key in 0..100_u8 {
        keyspace.put_one(vec![key], "value");
    }
    let mut batch = WriteBatch::new();
    for key in 10..40_u8 {
        batch.delete(vec![key]);
    }
    batch.delete_range(vec![50], vec![80]);
    keyspace.write(batch).unwrap();
    for direction in [Direction::Forward, Direction::Reverse] {
        let scan = keyspace
            .view()
            .prefix(b"", direction)
            .pausing_after_deleted(7);
        let (mut entries, mut pauses) = (0, 0);
        for entry in scan {
            match entry {
                Ok(_) => entries += 1,
                Err(StorageError::ManyDeleted { through }) => {
                    assert!((10..80).contains(&through[0]));
                    pauses += 1;
                }
                Err(error) => panic!("{error}"),
            }
        }
        assert_eq!(entries, 40);
        assert!((4..=8).contains(&pauses), "{pauses} pauses");
    }
}
