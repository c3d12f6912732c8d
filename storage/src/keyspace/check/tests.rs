//! A keyspace in use passes; sources that were put together wrongly do not.

use std::sync::Arc;

use bytes::Bytes;

use super::*;
use crate::database::tests::stage::Stage;
use crate::entries::memtable::{Memtable, Reclaimer};
use crate::tables::version::Version;

fn memtable(start: u64, published: u64) -> Arc<Memtable> {
    let memtable = Memtable::new(SequenceNumber::new(start), Arc::new(Reclaimer::default()));
    memtable.publish(SequenceNumber::new(published));
    Arc::new(memtable)
}

/// Memtables, newest first, over a set of tables that ends with `last`.
fn sources(memtables: &[Arc<Memtable>], last: u64) -> Sources {
    let (_stage, database) = Stage::opened();
    let keyspace = database.unlogged_keyspace("test").unwrap();
    let empty = Arc::clone(keyspace.sources().version());
    let last = SequenceNumber::new(last);
    let version = Version::new(empty.id(), empty.options(), last, empty.levels().clone());
    Sources::of(memtables, Arc::new(version))
}

#[test]
fn a_keyspace_in_use_is_consistent() {
    let (stage, database) = Stage::opened();
    let keyspace = database.unlogged_keyspace("test").unwrap();
    for round in 0..40_u64 {
        let mut batch = crate::WriteBatch::new();
        for key in 0..20_u64 {
            let key = (round * 7 + key).to_be_bytes();
            batch.put(Bytes::copy_from_slice(&key), vec![7; 500]);
        }
        keyspace.write(batch).unwrap();
        keyspace.self_check().unwrap();
        if round % 3 == 0 {
            keyspace.flush();
        }
        stage.run();
        keyspace.self_check().unwrap();
    }
}

fn overlap(start: u64, below: u64) -> Result<(), KeyspaceFault> {
    let [start, below] = [start, below].map(SequenceNumber::new);
    Err(KeyspaceFault::Overlap { start, below })
}

#[test]
fn a_memtable_that_begins_within_an_older_one_is_found() {
    let fault = check(&sources(&[memtable(9, 12), memtable(5, 10)], 5));
    assert_eq!(fault, overlap(9, 10));
    assert_eq!(
        check(&sources(&[memtable(10, 12), memtable(5, 10)], 5)),
        Ok(())
    );
}

#[test]
fn tables_newer_than_the_oldest_memtable_are_found() {
    let fault = check(&sources(&[memtable(9, 12)], 10));
    assert_eq!(fault, overlap(9, 10));
}
