//! A bulk load beside a writer, on real threads.

use std::assert_matches;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use kelp_storage::testing::{Call, Hook, HookedFs, MemFs};
use kelp_storage::{Database, KeyspaceOptions, Seams, StorageError, WriteBatch, WriteOptions};

use crate::KINDS;

/// A disk on which the writer gets in during each flush.
struct SlowSyncs;

impl Hook for SlowSyncs {
    fn before(&self, call: Call, _: &Path) {
        if matches!(call, Call::Sync) {
            thread::sleep(Duration::from_millis(5));
        }
    }
}

#[test]
fn a_load_finishes_beside_a_steady_writer_and_loses_none_of_its_writes() {
    let vfs = Arc::new(HookedFs::new(MemFs::new(), SlowSyncs));
    let seams = Seams {
        vfs,
        ..Seams::system().unwrap()
    };
    let database = Database::builder("/data").seams(seams).open().unwrap();
    let logged =
        KINDS.map(|kind| database.keyspace_with(&format!("{kind:?}").to_lowercase(), kind.into()));
    for keyspace in logged
        .into_iter()
        .chain([database.unlogged_keyspace("state")])
    {
        let (keyspace, mut count) = (keyspace.unwrap(), 0_usize);
        for no_stall in [false, true] {
            keyspace.insert("loaded", "old").unwrap();
            let mut load = database.ingest(&keyspace).unwrap();
            load.add(b"loaded", b"new").unwrap();
            let load = thread::spawn(|| load.finish());
            while !load.is_finished() {
                let mut batch = WriteBatch::new();
                batch.insert(count.to_be_bytes(), "");
                match keyspace.write_with(
                    batch,
                    WriteOptions {
                        no_stall,
                        ..WriteOptions::default()
                    },
                ) {
                    Ok(_) => count += 1,
                    Err(error) => assert!(no_stall && matches!(error, StorageError::Stalled)),
                }
                thread::sleep(Duration::from_millis(1));
            }
            load.join().unwrap().unwrap();
            assert_eq!(keyspace.get("loaded").unwrap().unwrap(), "new");
            assert_eq!(keyspace.len().unwrap(), count + 1);
        }
    }
}

/// Makes one call during the next edit of the manifest.
#[derive(Default)]
struct AtEdit(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl Hook for AtEdit {
    fn before(&self, call: Call, path: &Path) {
        if matches!(call, Call::Sync)
            && path.to_string_lossy().contains("MANIFEST")
            && let Some(action) = self.0.lock().unwrap().take()
        {
            action();
        }
    }
}

#[test]
fn a_write_that_may_not_wait_is_refused_during_a_merge() {
    for options in [KeyspaceOptions::tree(), KeyspaceOptions::hash()] {
        let disk = Arc::new(HookedFs::new(MemFs::new(), AtEdit::default()));
        let seams = Seams {
            vfs: Arc::<HookedFs<AtEdit>>::clone(&disk),
            ..Seams::system().unwrap()
        };
        let database = Database::builder("/data").seams(seams).open().unwrap();
        let keyspace = database.keyspace_with("data", options).unwrap();
        let mut load = database.ingest(&keyspace).unwrap();
        load.add(b"loaded", b"new").unwrap();
        let (report, reported) = mpsc::channel();
        *disk.hook().0.lock().unwrap() = Some(Box::new(move || {
            let (mut batch, (answer, answered)) = (WriteBatch::new(), mpsc::channel());
            batch.insert("written", "");
            let options = WriteOptions {
                no_stall: true,
                ..WriteOptions::default()
            };
            thread::spawn(move || drop(answer.send(keyspace.write_with(batch, options).err())));
            report
                .send(answered.recv_timeout(Duration::from_mins(1)))
                .unwrap();
        }));
        load.finish().unwrap();
        assert_matches!(reported.try_recv(), Ok(Ok(Some(StorageError::Stalled))));
    }
}
