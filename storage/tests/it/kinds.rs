//! Each kind of keyspace on real files and threads: readers beside a writer, flushes and rewrites.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kelp_storage::{Database, Keyspace, WriteBatch};

use crate::process::ran_isolated;

const KEYS: u32 = 300;
const ROUNDS: u8 = 60;

/// Gives all keys a value of `round`, whose length differs from that of other rounds.
fn write_round(keyspace: &Keyspace, round: u8) {
    let mut batch = WriteBatch::new();
    for key in 0..KEYS {
        batch.insert(
            key.to_be_bytes(),
            vec![round; 20 + usize::from(round % 7) * 30],
        );
    }
    keyspace.write(batch).unwrap();
}

/// The round of one view, which all of its entries must have.
fn read_round(keyspace: &Keyspace) -> u8 {
    let view = keyspace.view();
    let first = view.get(&0_u32.to_be_bytes()).unwrap().unwrap();
    let mut count = 0;
    for entry in view.walk() {
        let (key, value) = entry.unwrap();
        assert_eq!(value, first);
        assert_eq!(view.get(&key).unwrap().as_ref(), Some(&first));
        count += 1;
    }
    assert_eq!(count, KEYS);
    first[0]
}

#[test]
fn readers_see_whole_batches_while_space_is_reused() {
    if ran_isolated("kinds::readers_see_whole_batches_while_space_is_reused") {
        return;
    }
    for kind in crate::KINDS {
        let directory = tempfile::tempdir().unwrap();
        let open = || {
            let builder = Database::builder(&directory).memtable_bytes(64 << 10);
            let database = builder.cache_bytes(32 << 10).open().unwrap();
            database.keyspace_with("data", kind.into()).unwrap()
        };
        let (keyspace, is_done) = (open(), AtomicBool::new(false));
        write_round(&keyspace, 0);
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for round in 1..=ROUNDS {
                    write_round(&keyspace, round);
                    if round % 20 == 0 {
                        keyspace.compact().unwrap();
                    }
                }
            });
            scope.spawn(|| {
                let mut last = 0;
                while !is_done.load(Ordering::Acquire) {
                    let round = read_round(&keyspace);
                    assert!(round >= last);
                    last = round;
                }
            });
            let written = writer.join();
            is_done.store(true, Ordering::Release);
            written.unwrap();
        });
        assert_eq!(keyspace.approximate_len(), u64::from(KEYS));
        drop(keyspace);
        assert_eq!(read_round(&open()), ROUNDS, "{kind}");
    }
}
