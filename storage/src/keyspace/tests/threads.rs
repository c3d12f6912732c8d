//! Concurrent synced writes to one keyspace on a real disk share syncs and lose nothing.

use std::thread;

use super::*;
use crate::database::Seams;

const THREADS: u32 = 8;
const WRITES: u32 = 60;

#[test]
fn threads_share_syncs_and_lose_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let seams = Seams::system().unwrap();
        Database::open(directory.path(), DatabaseOptions::for_tests(), seams)
            .unwrap()
            .unsynced()
    };
    let database = open();
    let keyspace = database.keyspace("shared").unwrap();
    thread::scope(|scope| {
        for thread in 0..THREADS {
            let keyspace = &keyspace;
            scope.spawn(move || {
                for number in 0..WRITES {
                    let key = (u64::from(thread) << 32 | u64::from(number)).to_be_bytes();
                    let batch = WriteBatch::of_put(key.to_vec(), vec![7; 100]);
                    let always = WriteOptions::new(Durability::Always);
                    keyspace.write_with(batch, always).unwrap();
                }
            });
        }
    });
    let count = usize::try_from(THREADS * WRITES).unwrap();
    let syncs = database.metrics().wal_syncs;
    assert!(
        syncs < u64::try_from(count).unwrap() / 2,
        "{syncs} syncs for {count} writes"
    );
    drop((keyspace, database));
    let keyspace = open().keyspace("shared").unwrap();
    assert_eq!(scan(&keyspace.view(), Direction::Forward).len(), count);
}
