//! Neither the database nor a value that it returns keeps a much larger buffer alive.

use kelp_storage::{Bytes, IndexedBatch, Isolation, WriteBatch, WriteOptions};

use super::Machine;
use crate::KINDS;

const BUFFER_BYTES: usize = 64 << 10;

/// The size of the buffer behind a value that is its last owner.
fn held_bytes(value: Bytes) -> usize {
    assert!(value.is_unique());
    Vec::from(value).capacity()
}

#[test]
fn a_written_slice_does_not_keep_its_buffer() {
    for (kind, length) in KINDS
        .into_iter()
        .flat_map(|kind| [(kind, 300), (kind, 3_000)])
    {
        let database = Machine::new()
            .builder()
            .memtable_bytes(1 << 20)
            .open()
            .unwrap();
        let keyspace = database.keyspace_with("data", kind.into()).unwrap();
        let (buffer, mut batch) = (Bytes::from(vec![7; BUFFER_BYTES]), WriteBatch::new());
        batch.put(buffer.slice(..1), buffer.slice(..length));
        batch.delete(buffer.slice(..2));
        let mut indexed = IndexedBatch::new();
        indexed.put(buffer.slice(..1), buffer.slice(..length));
        indexed.delete(buffer.slice(..2));
        indexed.delete_range(buffer.slice(..2), buffer.slice(..3));
        let mut transaction = database.begin(Isolation::Snapshot, &[&keyspace]).unwrap();
        transaction
            .insert(&keyspace, buffer.slice(..3), buffer.slice(..length))
            .unwrap();
        assert!(buffer.is_unique());

        let last = buffer.slice(BUFFER_BYTES - length..);
        drop(buffer);
        transaction.insert(&keyspace, "last", last).unwrap();
        let pending = transaction.get(&keyspace, b"last").unwrap().unwrap();
        transaction.commit(WriteOptions::default()).unwrap();
        assert_eq!(held_bytes(pending), length);
        keyspace.write(batch).unwrap();
        assert_eq!(keyspace.get([7]).unwrap().unwrap(), vec![7; length]);
    }
}

#[test]
fn a_value_of_a_walk_keeps_a_few_kibibytes() {
    for kind in KINDS {
        let machine = Machine::new();
        let database = machine
            .builder()
            .memtable_bytes(8 << 20)
            .cache_bytes(0)
            .open()
            .unwrap();
        let keyspace = database.keyspace_with("data", kind.into()).unwrap();
        for key in 0..2_000_u32 {
            keyspace.insert(key.to_be_bytes(), [7; 100]).unwrap();
        }
        machine.flush(&keyspace);
        let (_, value) = keyspace.view().walk().nth(1_500).unwrap().unwrap();
        drop((keyspace, database));
        assert!(held_bytes(value) <= 8 << 10, "{kind:?}");
    }
}
