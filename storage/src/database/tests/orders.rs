//! Random thread interleavings of writers that share syncs, background jobs and readers.
//!
//! `cargo xtask check orders` runs this with the locks and atomics of [shuttle](https://docs.rs/shuttle), which runs one thread
//! at a time and chooses the next one at each of them.

use std::collections::BTreeSet;

use kelp_seams::{BlockingWork, Job, JobControl, ManualClock, Next, SeededRng};
use shuttle::rand::{Rng as _, thread_rng};
use shuttle::sync::Condvar;
use shuttle::thread::{self, JoinHandle};

use super::stage::{Stage, directory};
use super::*;
use crate::base::direction::Direction;
use crate::base::durability::Durability;
use crate::disk::vfs::MemFs;
use crate::entries::batch::WriteBatch;
use crate::keyspace::transaction::Swap;

const INTERLEAVINGS: usize = 800;
/// The most scheduling steps before the power loss. Usually all writes are done by then.
const CRASH_STEP_MAX: u32 = 200;

/// Runs each job on a shuttle thread. The clock is frozen, so only a notification wakes a job.
struct Threads;

#[derive(Default)]
struct Signals {
    /// Whether it was notified, and whether it was stopped.
    flags: Mutex<(bool, bool)>,
    changed: Condvar,
}

struct Control {
    signals: Arc<Signals>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

fn run_job(mut job: Box<dyn Job>, signals: &Signals) {
    loop {
        let step = job.step();
        for completion in step.completions {
            completion();
        }
        let mut flags = signals.flags.lock().unwrap();
        while step.next != Next::Again && !flags.0 && !flags.1 {
            flags = signals.changed.wait(flags).unwrap();
        }
        if flags.1 {
            return;
        }
        flags.0 = false;
    }
}

impl Executor for Threads {
    fn spawn(&self, _: &str, job: Box<dyn Job>) -> JobHandle {
        let signals = Arc::new(Signals::default());
        let inside = Arc::clone(&signals);
        let thread = thread::spawn(move || run_job(job, &inside));
        JobHandle::new(Arc::new(Control {
            signals,
            thread: Mutex::new(Some(thread)),
        }))
    }

    fn run_blocking(&self, work: BlockingWork) {
        work()();
    }
}

impl JobControl for Control {
    fn notify(&self) {
        self.signals.flags.lock().unwrap().0 = true;
        self.signals.changed.notify_one();
    }

    fn stop(&self) {
        self.signals.flags.lock().unwrap().1 = true;
        self.signals.changed.notify_one();
        let thread = self.thread.lock().unwrap().take();
        if let Some(thread) = thread
            && thread.thread().id() != thread::current().id()
        {
            thread.join().unwrap();
        }
    }
}

fn seams(disk: &MemFs) -> Seams {
    Seams {
        vfs: Arc::new(disk.clone()),
        clock: Arc::new(ManualClock::new()),
        rng: Arc::new(SeededRng::new(1)),
        executor: Arc::new(Threads),
    }
}

fn open(disk: &MemFs) -> Database {
    Database::open(directory(), DatabaseOptions::for_tests(), seams(disk))
        .unwrap()
        .unsynced()
}

fn keys(database: &Database, name: &str) -> BTreeSet<Bytes> {
    let view = database.keyspace(name).unwrap().view();
    let entries = view.prefix(b"", Direction::Forward);
    entries.map(|entry| entry.unwrap().0).collect()
}

/// Three threads do synced writes to two keyspaces; a fourth cuts the power at a random point.
fn acknowledged_writes_survive() {
    let disk = MemFs::new();
    let database = open(&disk);
    let acknowledged = Arc::new(Mutex::new(BTreeSet::new()));
    let writers = [("one", "a"), ("one", "b"), ("two", "c")].map(|(name, first)| {
        let keyspace = database.keyspace(name).unwrap();
        let acknowledged = Arc::clone(&acknowledged);
        thread::spawn(move || {
            for number in 0..2 {
                let key = Bytes::from(format!("{first}{number}"));
                let mut batch = WriteBatch::new();
                batch.put(key.clone(), vec![7; 40]);
                let durable = WriteOptions::new(Durability::Always);
                keyspace.write_with(batch, durable).unwrap();
                assert!(keyspace.view().get(&key).unwrap().is_some());
                acknowledged.lock().unwrap().insert(key);
                keyspace.flush();
            }
        })
    });
    let (before, images) = {
        let acknowledged = Arc::clone(&acknowledged);
        let cut = thread::spawn(move || {
            for _ in 0..thread_rng().gen_range(0..CRASH_STEP_MAX) {
                thread::yield_now();
            }
            let before = acknowledged.lock().unwrap().clone();
            let crashes = SeededRng::new(2);
            (before, [(); 6].map(|()| disk.crash_clone(&crashes)))
        });
        cut.join().unwrap()
    };
    for writer in writers {
        writer.join().unwrap();
    }
    database.close().unwrap();
    for image in images {
        let found = Stage::new(Arc::new(image)).open().unwrap();
        let found: BTreeSet<_> = ["one", "two"]
            .iter()
            .flat_map(|name| keys(&found, name))
            .collect();
        assert!(found.is_superset(&before), "{before:?} of {found:?}");
    }
}

/// A writer changes two keys at a time, concurrently with flushes, compactions and a reader.
fn views_are_atomic() {
    let disk = MemFs::new();
    let database = open(&disk);
    let keyspace = database.keyspace("test").unwrap();
    let (writer, reader) = (keyspace.clone(), keyspace);
    let writer = thread::spawn(move || {
        for number in 0..6 {
            let mut batch = WriteBatch::new();
            batch.put("one", vec![number; 1_000]);
            batch.put("other", vec![number; 1_000]);
            writer.write(batch).unwrap();
            writer.flush();
        }
    });
    let mut last = None;
    while last.as_ref().and_then(|value: &Bytes| value.first()) != Some(&5) {
        let view = reader.view();
        let [one, other] = ["one", "other"].map(|key| view.get(key.as_bytes()).unwrap());
        assert!(
            one == other && one >= last,
            "a view is whole, and newer than the one before"
        );
        last = one;
        thread::yield_now();
    }
    writer.join().unwrap();
    database.close().unwrap();
}

/// Three threads race to increment one counter.
fn no_increment_is_lost() {
    let database = open(&MemFs::new());
    let keyspace = database.keyspace("test").unwrap();
    let threads = [(); 3].map(|()| {
        let keyspace = keyspace.clone();
        thread::spawn(move || {
            for _ in 0..2 {
                loop {
                    let old = keyspace.view().get(b"count").unwrap();
                    let new = [old.as_ref().map_or(0, |old| old[0]) + 1];
                    let options = WriteOptions::new(Durability::Buffered);
                    let swap =
                        keyspace.compare_and_set(b"count", old.as_deref(), Some(&new), options);
                    if matches!(swap, Ok(Swap::Done(_))) {
                        break;
                    }
                }
            }
        })
    });
    for thread in threads {
        thread.join().unwrap();
    }
    assert_eq!(&keyspace.view().get(b"count").unwrap().unwrap()[..], [6]);
    database.close().unwrap();
}

/// A checkpoint races with an ingest, a keyspace creation and writes.
fn checkpoints_can_be_opened() {
    let disk = MemFs::new();
    let database = open(&disk);
    let put = |keyspace: &Keyspace, key: &'static str| {
        let mut batch = WriteBatch::new();
        batch.put(key, "value");
        keyspace.write(batch).unwrap();
    };
    let keyspace = database.keyspace("test").unwrap();
    put(&keyspace, "a");
    let (other, target) = (database.clone(), Path::new("/checkpoint"));
    let changes = thread::spawn(move || {
        let mut ingest = other.ingest(&keyspace).unwrap();
        ingest.add(b"b", b"value").unwrap();
        ingest.finish().unwrap();
        put(&keyspace, "c");
        put(&other.keyspace("new").unwrap(), "d");
    });
    database.checkpoint_to(target).unwrap();
    changes.join().unwrap();
    database.close().unwrap();
    let stage = Stage::new(Arc::new(disk));
    let copy = Database::open(target, DatabaseOptions::for_tests(), stage.seams.clone()).unwrap();
    let mut found = keys(&copy, "test");
    found.append(&mut keys(&copy, "new"));
    // The checkpoint holds a prefix of the writes.
    let all = ["a", "b", "c", "d"].map(Bytes::from);
    assert!(all[..found.len()].iter().eq(&found), "{found:?}");
}

/// The database is closed while a writer waits for the disk and a checkpoint for the log.
fn close_wakes_all_waiters() {
    let database = open(&MemFs::new());
    let keyspace = database.keyspace("test").unwrap();
    let writer = thread::spawn(move || {
        let mut batch = WriteBatch::new();
        batch.put("key", "value");
        let written = keyspace.write_with(batch, WriteOptions::new(Durability::Always));
        assert!(matches!(written, Ok(_) | Err(StorageError::Closed)));
    });
    let copied = database.clone();
    let checkpoint = thread::spawn(move || drop(copied.checkpoint_to("/checkpoint")));
    database.close().unwrap();
    writer.join().unwrap();
    checkpoint.join().unwrap();
}

fn in_many_orders(run: fn()) {
    shuttle::check_random(run, INTERLEAVINGS);
}

#[test]
fn writers_jobs_and_a_power_cut_in_every_order() {
    in_many_orders(acknowledged_writes_survive);
}

#[test]
fn views_and_changes_of_tables_in_every_order() {
    in_many_orders(views_are_atomic);
}

#[test]
fn swaps_in_every_order() {
    in_many_orders(no_increment_is_lost);
    // PCT finds bugs that need few context switches (Burckhardt et al., ASPLOS 2010). It starves
    // threads, so it suits only runs without polling loops.
    shuttle::check_pct(no_increment_is_lost, 4 * INTERLEAVINGS, 4);
}

#[test]
fn a_checkpoint_and_changes_in_every_order() {
    in_many_orders(checkpoints_can_be_opened);
}

#[test]
fn closing_in_every_order() {
    in_many_orders(close_wakes_all_waiters);
}

/// A reader fills the row cache while a writer overwrites the key and flushes it.
fn read_beside_flushes() {
    let database = open(&MemFs::new());
    let keyspace = database.unlogged_keyspace("rows").unwrap();
    // The value of the key is the sequence number of its write.
    let check = |keyspace: &Keyspace| {
        let view = keyspace.view();
        for _ in 0..2 {
            let value = view
                .get(b"key")
                .unwrap()
                .map_or(0, |value| u64::from(value[0]));
            assert_eq!(value, view.sequence().get());
            thread::yield_now();
        }
    };
    let other = keyspace.clone();
    let reader = thread::spawn(move || (0..20).for_each(|_| check(&other)));
    for number in 1..=3 {
        let mut batch = WriteBatch::new();
        batch.put("key", vec![number]);
        keyspace.write(batch).unwrap();
        let (done, flushed) = crate::base::sync::mpsc::channel();
        keyspace.on_next_flush(Box::new(move || done.send(()).unwrap()));
        keyspace.flush();
        flushed.recv().unwrap();
    }
    reader.join().unwrap();
    check(&keyspace);
    database.close().unwrap();
}

#[test]
fn the_row_cache_is_never_stale_in_every_order() {
    in_many_orders(read_beside_flushes);
}

/// Two threads fill several files without waiting for a sync, while a third syncs and cuts the power.
fn unsynced_writes_beside_syncs() {
    let disk = MemFs::new();
    let database = open(&disk);
    let names = ["one", "two"];
    let writers = names.map(|name| {
        let keyspace = database.keyspace(name).unwrap();
        let insert = move |number| keyspace.insert([number], [7; 300]).unwrap();
        thread::spawn(move || (0..12_u8).for_each(insert))
    });
    let pause =
        || (0..thread_rng().gen_range(0..4 * CRASH_STEP_MAX)).for_each(|_| thread::yield_now());
    pause();
    let synced = names.map(|name| keys(&database, name).len());
    database.sync().unwrap();
    pause();
    let crashes = SeededRng::new(thread_rng().gen_range(0..u64::MAX));
    let cut = [(); 4].map(|()| (disk.crash_clone(&crashes), synced));
    for writer in writers {
        writer.join().unwrap();
    }
    let killed = (disk.kill_clone(), [12; 2]);
    database.close().unwrap();
    for (image, counts) in cut.into_iter().chain([killed]) {
        let recovered = Stage::new(Arc::new(image)).open().unwrap();
        for (name, count_min) in names.into_iter().zip(counts) {
            let found = keys(&recovered, name);
            assert!(found.len() >= count_min, "{found:?}, not {count_min}");
            assert!(
                (0..).zip(&found).all(|(number, key)| key[0] == number),
                "{found:?}"
            );
        }
    }
}

#[test]
fn unsynced_writers_syncs_and_a_power_cut_in_every_order() {
    in_many_orders(unsynced_writes_beside_syncs);
}

/// Lookups and a write out of order race to build the index of an ascending memtable.
fn index_is_built_beside_lookups() {
    const KEYS: [u8; 7] = [2, 4, 6, 8, 1, 5, 9];
    let database = open(&MemFs::new());
    let keyspace = database.unlogged_keyspace("test").unwrap();
    let readers = [keyspace.clone(), keyspace.clone()].map(|keyspace| {
        thread::spawn(move || {
            for _ in 0..4 {
                let view = keyspace.view();
                for (sequence, key) in (1..).zip(KEYS) {
                    let is_written = sequence <= view.sequence().get();
                    assert_eq!(view.get(&[key]).unwrap().is_some(), is_written);
                }
            }
        })
    });
    for key in KEYS {
        keyspace.insert([key], "").unwrap();
    }
    for reader in readers {
        reader.join().unwrap();
    }
    database.close().unwrap();
}

#[test]
fn the_index_of_a_memtable_in_every_order() {
    in_many_orders(index_is_built_beside_lookups);
}
