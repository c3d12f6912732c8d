//! Reads of data in memory succeed while the disk hangs.

use std::assert_matches;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};

use kelp_seams::blocking;

use super::*;
use crate::disk::vfs::{Call, Hook, HookedFs};
use crate::keyspace::read_view::Cached;
use crate::keyspace::write::views;

/// Ample time on any machine for a call that does not wait for the disk.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Longer than the usual block, so that each value has a block of its own.
const VALUE_BYTES: usize = 5_000;

/// Makes chosen calls hang.
struct Hangs {
    /// For each pair, the next such operation on a file whose name contains the string hangs.
    chosen: Mutex<Vec<(Call, &'static str)>>,
    reached: Sender<Call>,
    /// Disconnects when the disk resumes.
    released: Mutex<Receiver<()>>,
}

impl Hook for Hangs {
    fn before(&self, operation: Call, path: &Path) {
        let name = path.to_string_lossy();
        let mut chosen = lock(&self.chosen);
        let index = chosen
            .iter()
            .position(|(wanted, part)| *wanted == operation && name.contains(part));
        let Some(index) = index else {
            return;
        };
        chosen.swap_remove(index);
        drop(chosen);
        // The receiver is gone if the test has failed.
        let _ = self.reached.send(operation);
        let _ = lock(&self.released).recv();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A database on a disk with that hook, with real threads.
struct HangingDisk {
    /// Dropped first: a database that closes waits for its jobs.
    release: Sender<()>,
    database: Database,
    keyspace: Keyspace,
    executor: Arc<dyn Executor>,
    disk: HookedFs<Hangs>,
    reached: Receiver<Call>,
}

impl HangingDisk {
    /// Two tables have the keys `cold` and `warm`, and the compaction that merges them hangs.
    fn new() -> Self {
        let options = |level_0_compaction_tables| DatabaseOptions {
            level_0_compaction_tables,
            scrub_interval: None,
            ..DatabaseOptions::default()
        };
        let fixture = Fixture::with(options(3), KeyspaceOptions::default());
        for _ in 0..2 {
            put(&fixture, "cold", Durability::Os).unwrap();
            put(&fixture, "warm", Durability::Os).unwrap();
            fixture.settle();
        }
        fixture.database.close().unwrap();

        let ((sender, reached), (release, released)) = (channel(), channel());
        let hangs = Hangs {
            chosen: Mutex::new(vec![(Call::Write, ".sst")]),
            reached: sender,
            released: Mutex::new(released),
        };
        let disk = HookedFs::new(fixture.disk, hangs);
        let seams = Seams {
            vfs: Arc::new(disk.clone()),
            ..Seams::system().unwrap()
        };
        let executor = Arc::clone(&seams.executor);
        let database = Database::open(directory(), options(2), seams)
            .unwrap()
            .unsynced();
        let hanging = Self {
            release,
            keyspace: database.keyspace("test").unwrap(),
            database,
            executor,
            disk,
            reached,
        };
        hanging.await_hang(Call::Write);
        hanging
    }

    /// Runs `cause` on another thread and makes its next matching operation hang.
    fn hang(
        &self,
        operation: Call,
        file: &'static str,
        cause: impl FnOnce(&Keyspace) + Send + 'static,
    ) {
        lock(&self.disk.hook().chosen).push((operation, file));
        let keyspace = self.keyspace.clone();
        drop(blocking(&*self.executor, move || cause(&keyspace)));
        self.await_hang(operation);
    }

    fn await_hang(&self, operation: Call) {
        assert_eq!(self.reached.recv_timeout(TIMEOUT), Ok(operation));
    }

    /// Returns the result of `call`, run on another thread while the disk hangs.
    #[track_caller]
    fn call_meanwhile<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Keyspace) -> Result<T, StorageError> + Send + 'static,
    ) -> T {
        let (sender, result) = channel();
        let keyspace = self.keyspace.clone();
        drop(blocking(&*self.executor, move || {
            // The receiver is gone if the test has failed.
            let _ = sender.send(call(&keyspace));
        }));
        let result = result.recv_timeout(TIMEOUT);
        result.expect("nothing here waits for the disk").unwrap()
    }
}

fn put(keyspace: &Keyspace, key: &'static str, durability: Durability) -> Result<(), StorageError> {
    let batch = WriteBatch::of_put(key, vec![7; VALUE_BYTES]);
    let written = keyspace.write_with(batch, WriteOptions::new(durability));
    written.map(drop)
}

/// Makes every disk user hang; the flush hangs on a file that matches `flush_hangs_at`.
fn read_while_the_disk_hangs(flush_hangs_at: &'static str) {
    let hanging = HangingDisk::new();
    hanging.call_meanwhile(|keyspace| keyspace.view().get(b"warm"));
    hanging.call_meanwhile(|keyspace| put(keyspace, "frozen", Durability::Os));
    hanging.hang(Call::Write, flush_hangs_at, Keyspace::flush);
    hanging.call_meanwhile(|keyspace| put(keyspace, "active", Durability::Os));
    // The results of these two calls do not matter here.
    hanging.hang(Call::Sync, ".wal", |keyspace| {
        let _ = put(keyspace, "synced", Durability::Always);
    });
    hanging.hang(Call::Read, ".sst", |keyspace| {
        let _ = keyspace.view().get(b"cold");
    });
    for key in ["active", "frozen", "warm"] {
        let get = move |keyspace: &Keyspace| keyspace.view().get(key.as_bytes());
        let get_cached = move |keyspace: &Keyspace| Ok(keyspace.view().get_cached(key.as_bytes()));
        let value = Some(Bytes::from(vec![7; VALUE_BYTES]));
        assert!(hanging.call_meanwhile(get) == value, "{key}");
        assert!(
            hanging.call_meanwhile(get_cached) == Cached::Hit(value),
            "{key}"
        );
    }
}

#[test]
fn what_is_in_memory_is_read_while_tables_are_written() {
    read_while_the_disk_hangs(".sst");
}

#[test]
fn what_is_in_memory_is_read_while_new_tables_join() {
    read_while_the_disk_hangs("MANIFEST");
}

#[test]
fn writes_that_wait_for_no_sync_go_on_while_one_hangs() {
    let hanging = HangingDisk::new();
    put(&hanging.keyspace, "first", Durability::Always).unwrap();
    hanging.hang(Call::Sync, ".wal", |keyspace| {
        // It fails if the database is closed before the disk resumes.
        let _ = put(keyspace, "synced", Durability::Always);
    });
    // Beyond the length of the file.
    hanging.call_meanwhile(|keyspace| {
        let soon = Durability::Interval(Duration::from_millis(1));
        (0..200).try_for_each(|_| {
            put(keyspace, "soon", soon)?;
            put(keyspace, "written", Durability::Os)
        })
    });
}

#[test]
fn a_write_is_hidden_from_other_threads_until_its_sync_ends() {
    let hanging = HangingDisk::new();
    let (database, first) = (hanging.database.clone(), hanging.keyspace.clone());
    let second = database.keyspace("second").unwrap();
    put(&first, "earlier", Durability::Always).unwrap();
    let (both, own) = ([first.clone(), second.clone()], database.clone());
    hanging.hang(Call::Sync, ".wal", move |_| {
        let mut batch = own.batch();
        for keyspace in &both {
            batch.insert(keyspace, "new", "");
        }
        // It fails if the test ends first.
        let _ = own.write(batch, WriteOptions::default());
    });
    let seen = || {
        let views = views(&[&first, &second]);
        let in_views = views.iter().map(|view| view.contains_key("new").unwrap());
        let alone = [&first, &second].map(|own| own.contains_key("new").unwrap());
        in_views.chain(alone).collect::<Vec<_>>()
    };
    assert_eq!(seen(), [false; 4]);
    assert!(first.contains_key("earlier").unwrap());
    assert_eq!(second.iter().count(), 0);

    // A transaction reads the write, and so ends only when that is durable.
    let (sender, has_read) = channel();
    let (reader, own) = (second.clone(), database.clone());
    let reading = blocking(&*hanging.executor, move || {
        let mut transaction = own.begin(Isolation::Snapshot, &[&reader]).unwrap();
        sender
            .send(transaction.get(&reader, b"new").unwrap())
            .unwrap();
        drop(transaction);
        sender.send(reader.get("new").unwrap()).unwrap();
    });
    assert!(has_read.recv_timeout(TIMEOUT).unwrap().is_some());
    assert_eq!(seen(), [false; 4]);
    // The compaction and the sync.
    for _ in 0..2 {
        hanging.release.send(()).unwrap();
    }
    assert!(has_read.recv_timeout(TIMEOUT).unwrap().is_some());
    assert_eq!(seen(), [true; 4]);
    drop(reading);
}

#[test]
fn a_write_without_a_sync_shows_itself_and_all_earlier_ones() {
    let hanging = HangingDisk::new();
    put(&hanging.keyspace, "first", Durability::Always).unwrap();
    hanging.hang(Call::Sync, ".wal", |keyspace| {
        // It fails if the database is closed before the disk resumes.
        let _ = put(keyspace, "synced", Durability::Always);
    });
    assert!(!hanging.keyspace.contains_key("synced").unwrap());
    hanging.call_meanwhile(|keyspace| put(keyspace, "written", Durability::Os));
    for key in ["synced", "written"] {
        assert!(hanging.keyspace.contains_key(key).unwrap(), "{key}");
    }
}

#[test]
fn a_keyspace_is_flushed_while_the_flush_of_another_hangs() {
    let hanging = HangingDisk::new();
    let hash = hanging
        .database
        .keyspace_with("hash", KeyspaceOptions::hash())
        .unwrap();
    put(&hash, "key", Durability::Os).unwrap();
    hanging.hang(Call::Write, ".store", move |_| hash.flush());
    for _ in 0..3 {
        hanging.call_meanwhile(|keyspace| put(keyspace, "key", Durability::Os));
        hanging.call_meanwhile(Keyspace::flush_and_wait);
    }
}

#[test]
fn a_store_is_flushed_while_its_rewrite_hangs() {
    let hanging = HangingDisk::new();
    let tree = hanging
        .database
        .keyspace_with("tree", KeyspaceOptions::tree())
        .unwrap();
    let rewritten = tree.clone();
    let flush = move |_: &Keyspace| put(&tree, "key", Durability::Os).and(tree.flush_and_wait());
    hanging.call_meanwhile(flush.clone());
    hanging.hang(Call::Create, ".store", move |_| {
        drop(rewritten.request_compaction());
    });
    hanging.call_meanwhile(flush);
}

#[test]
fn a_close_ends_the_merge_of_a_load() {
    let hanging = HangingDisk::new();
    let database = hanging.database.clone();
    let tree = database
        .keyspace_with("tree", KeyspaceOptions::tree())
        .unwrap();
    put(&tree, "key", Durability::Os).unwrap();
    tree.flush_and_wait().unwrap();
    let mut ingest = database.ingest(&tree).unwrap();
    for number in 0..1_000_u32 {
        ingest.add(&number.to_be_bytes(), b"value").unwrap();
    }
    let (sender, outcome) = channel();
    hanging.hang(Call::Open, ".store", move |_| {
        sender.send(ingest.finish()).unwrap();
    });
    let control = Arc::clone(&database.shared.flush);
    drop(blocking(&*hanging.executor, move || database.close()));
    while !control.is_closed() {
        std::hint::spin_loop();
    }
    drop(hanging.release);
    assert_matches!(outcome.recv_timeout(TIMEOUT), Ok(Err(StorageError::Closed)));
    assert_eq!(tree.len().unwrap(), 1);
}
