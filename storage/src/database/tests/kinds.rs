//! What is particular to tree and hash keyspaces. The crash, fault and metamorphic suites run with
//! them too.

mod backups;
mod damage;
mod golden;
mod lending;
mod loads;
mod loans;
mod read_costs;
mod readers;
mod rewrites;
mod space;
mod tree_values;

use std::ops::{Deref, Range};

use super::operations::{Rows, rows_of};
use super::*;

const KINDS: [KeyspaceKind; 2] = [KeyspaceKind::Tree, KeyspaceKind::Hash];

/// A keyspace, and what it should hold.
struct Modelled {
    fixture: Fixture,
    expected: Rows,
}

impl Deref for Modelled {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.fixture
    }
}

/// Only the tests start flushes.
fn options() -> DatabaseOptions {
    DatabaseOptions {
        wal_file_bytes: 64 << 10,
        wal_bytes_max: 64 << 20,
        memtable_bytes: 64 << 20,
        ..DatabaseOptions::for_tests()
    }
}

/// Each read needs the disk.
fn uncached() -> DatabaseOptions {
    DatabaseOptions {
        block_cache_bytes: 0,
        ..options()
    }
}

fn key(number: u32) -> Bytes {
    format!("key {number:06}").into()
}

impl Modelled {
    fn new(kind: KeyspaceKind) -> Self {
        Self::on(MemFs::new(), kind, options())
    }

    /// With the keys below `count` in its store, as of round 0.
    fn flushed(kind: KeyspaceKind, count: u32) -> Self {
        let mut fixture = Self::new(kind);
        fixture.put(0..count, 0);
        fixture.flush();
        fixture
    }

    fn on(disk: MemFs, kind: KeyspaceKind, options: DatabaseOptions) -> Self {
        Self {
            fixture: Site::with(disk, options).with_keyspace("data", kind.into()),
            expected: Rows::new(),
        }
    }

    /// Sets each key to 100 bytes that name it and `round`.
    fn put(&mut self, numbers: Range<u32>, round: u32) {
        self.change(numbers, |number| {
            Some(format!("{number:50}{round:50}").into())
        });
    }

    fn change(&mut self, numbers: impl Iterator<Item = u32>, value: impl Fn(u32) -> Option<Bytes>) {
        let numbers: Vec<_> = numbers.collect();
        for numbers in numbers.chunks(100) {
            let mut batch = WriteBatch::new();
            for &number in numbers {
                if let Some(value) = value(number) {
                    batch.put(key(number), value.clone());
                    self.expected.insert(key(number), value);
                } else {
                    batch.delete(key(number));
                    self.expected.remove(&key(number));
                }
            }
            self.keyspace.write(batch).unwrap();
            self.stage.run();
        }
    }

    /// Asks for a flush, which may fail.
    fn attempt_flush(&self) {
        self.keyspace.flush();
        self.stage.idle();
    }

    fn flush(&self) {
        self.attempt_flush();
        assert_eq!(self.keyspace.memtable_usage().entries, 0);
    }

    /// Requests a rewrite and returns its outcome.
    fn compact(&self) -> Result<(), StorageError> {
        let outcome = self.keyspace.request_compaction();
        self.stage.idle();
        outcome.try_recv().unwrap()
    }

    #[track_caller]
    fn check(&self) {
        assert!(rows_of(&self.keyspace.view(), self.keyspace.kind()) == self.expected);
    }

    /// Runs the jobs until a rewrite has created its file, and returns where its outcome arrives.
    fn begin_rewrite(&self) -> crate::base::sync::mpsc::Receiver<Result<(), StorageError>> {
        let (count, outcome) = (self.stores().len(), self.request_compaction());
        while self.stores().len() == count {
            assert!(self.stage.executor.step_one());
        }
        outcome
    }

    /// The paths and lengths of the store files.
    fn stores(&self) -> Vec<(PathBuf, u64)> {
        stores_on(&self.disk)
    }

    fn store_bytes(&self) -> u64 {
        self.stores().iter().map(|(_, bytes)| bytes).sum()
    }
}

fn stores_on(disk: &MemFs) -> Vec<(PathBuf, u64)> {
    let mut files = disk.files();
    files.retain(|(path, _)| path.extension().is_some_and(|name| name == "store"));
    files
}

/// Checks that `change` takes what `prepare` makes to `after` or, if it fails, changes nothing: with a
/// fault at each of its operations, and a crash at each sync.
fn check_atomic(prepare: impl Fn() -> Modelled, after: &Rows, change: impl Fn(&Modelled) -> bool) {
    for skip in 0.. {
        let mut fixture = prepare();
        let (kind, before) = (fixture.kind(), fixture.faults.operation_count());
        let errno = if skip % 2 == 0 { EIO } else { ENOSPC };
        fixture
            .faults
            .add(FaultRule::once(None, skip, Fault::Errno(errno)));
        let crashes = crate::crash_driver::Crashes::POWER_CUT_AND_KILL;
        let (is_done, images) = crashes.during(&fixture.disk, skip, || change(&fixture));
        let had_fault = fixture.faults.operation_count() - before > skip;
        fixture.faults.clear();
        for found in images.into_iter().map(|image| reopened(image, kind)) {
            assert!(
                found == fixture.expected || found == *after,
                "{kind} {skip}"
            );
        }
        if is_done {
            fixture.expected.clone_from(after);
        }
        fixture.check();
        let cut = fixture.disk.crash_clone(&SeededRng::new(skip));
        assert!(reopened(cut, kind) == fixture.expected, "{kind} {skip}");
        if !fixture.metrics().poisoned {
            fixture.put(0..20, 99);
            fixture.flush();
            assert!(reopened(fixture.disk.kill_clone(), kind) == fixture.expected);
            // The fault of a change that is done may have been in the removal of a file.
            assert!(
                is_done && had_fault || fixture.stores().len() == 1,
                "{kind} {skip}"
            );
        }
        if !had_fault {
            return assert!(is_done && skip >= 6, "{kind} {skip}");
        }
    }
}

/// The contents of the keyspace after opening `disk`.
fn reopened(disk: MemFs, kind: KeyspaceKind) -> Rows {
    let fixture = Modelled::on(disk, kind, options());
    rows_of(&fixture.keyspace.view(), kind)
}

#[test]
fn a_keyspace_opened_as_another_kind_is_refused_with_both_names() {
    let all = [KeyspaceKind::Lsm, KeyspaceKind::Tree, KeyspaceKind::Hash];
    for kind in all {
        let fixture = Modelled::new(kind);
        fixture.database.close().unwrap();
        let database = fixture.stage.open().unwrap();
        assert_eq!(database.keyspace_options("data"), Some(kind.into()));
        for other in all.into_iter().filter(|other| *other != kind) {
            let error = database.keyspace_with("data", other.into()).unwrap_err();
            let text = format!("keyspace \"data\" is of kind {kind}, not {other}");
            assert_eq!(error.to_string(), text);
        }
        assert_eq!(
            database.keyspace_with("data", kind.into()).unwrap().kind(),
            kind
        );
    }
}

#[test]
fn a_hash_keyspace_refuses_what_needs_an_order() {
    let mut fixture = Modelled::new(KeyspaceKind::Hash);
    assert!(fixture.keyspace.is_empty().unwrap());
    fixture.put(0..10, 0);
    let (database, keyspace) = (&fixture.database, &fixture.keyspace);
    let text = |error: StorageError| error.to_string();
    for mut scan in [
        keyspace.iter(),
        keyspace.prefix("key"),
        keyspace.range("a".."z"),
    ] {
        let refused = text(scan.next().unwrap().unwrap_err());
        assert_eq!(
            refused,
            "a keyspace of kind hash does not support ordered scans"
        );
        assert!(scan.next().is_none());
    }
    let in_transaction = database.transaction(&[keyspace], |transaction| {
        transaction.remove(keyspace, key(0))?;
        transaction.remove_prefix(keyspace, "key")
    });
    for result in [keyspace.remove_prefix("key"), in_transaction] {
        assert!(text(result.unwrap_err()).ends_with("does not support range deletes"));
    }
    assert!(!keyspace.is_empty().unwrap());
    fixture.check();
}

#[test]
fn a_snapshot_of_another_kind_is_refused() {
    for kind in KINDS {
        let fixture = Modelled::flushed(kind, 10);
        let (database, keyspace) = (&fixture.database, &fixture.keyspace);
        let lsm = database.keyspace("lsm").unwrap();
        let is_refused = |error| matches!(error, Some(StorageError::Unsupported { .. }));
        assert!(is_refused(
            database.stage(keyspace, &lsm.pin().description()).err()
        ));
        let staged = database.stage(&lsm, &keyspace.pin().description());
        assert!(is_refused(staged.err()));
        let staged = database.stage(&lsm, &lsm.pin().description()).unwrap();
        let (sender, installed) = std::sync::mpsc::channel();
        let done = Box::new(move |result| sender.send(result).unwrap());
        keyspace.install(staged.finish().unwrap(), done);
        fixture.stage.idle();
        assert!(is_refused(installed.try_recv().unwrap().err()));
        fixture.check();
    }
}

#[test]
fn a_transaction_over_all_kinds_is_atomic_and_sees_conflicts() {
    let fixture = Modelled::new(KeyspaceKind::Tree);
    let database = &fixture.database;
    let hash = database
        .keyspace_with("hash", KeyspaceOptions::hash())
        .unwrap();
    let all = [&fixture.keyspace, &hash, &database.keyspace("lsm").unwrap()];
    for conflicting in [Some(0), Some(1), Some(2), None] {
        let mut transaction = database.begin(Isolation::Snapshot, &all).unwrap();
        for keyspace in all {
            transaction.insert(keyspace, "key", "mine").unwrap();
        }
        if let Some(number) = conflicting {
            all[number].insert("key", "other").unwrap();
            all[number].flush();
            fixture.stage.idle();
        }
        let committed = transaction.commit(WriteOptions::default());
        assert_eq!(committed.is_ok(), conflicting.is_none());
        for keyspace in all {
            let is_mine = keyspace
                .get("key")
                .unwrap()
                .is_some_and(|value| value == "mine");
            assert_eq!(is_mine, conflicting.is_none());
        }
    }
}

#[test]
fn a_tree_merges_its_memtables_unless_their_keys_ascend() {
    for (starts, flushes) in [([0, 10, 20], 3), ([0, 10, 15], 1)] {
        let mut fixture = Modelled::new(KeyspaceKind::Tree);
        let guard = fixture.try_lock_updates();
        for start in starts {
            fixture.put(start..start + 10, start);
            fixture.freeze_active();
        }
        drop(guard);
        fixture.flush();
        assert_eq!(fixture.metrics().flushes, flushes);
        fixture.check();
    }
}

#[test]
fn an_unlogged_store_recovers_what_was_flushed() {
    for kind in KINDS {
        let fixture = Modelled::new(kind);
        let unlogged = KeyspaceOptions {
            is_logged: false,
            ..kind.into()
        };
        let keyspace = fixture.database.keyspace_with("own log", unlogged).unwrap();
        keyspace.insert("flushed", "1").unwrap();
        keyspace.flush();
        fixture.stage.idle();
        keyspace.insert("not flushed", "2").unwrap();
        let site = Site::on(fixture.disk.crash_clone(&SeededRng::new(1)));
        let keyspace = site.database.keyspace_with("own log", unlogged).unwrap();
        let keys: Vec<_> = rows_of(&keyspace.view(), kind).into_keys().collect();
        assert_eq!(keys, ["flushed"]);
    }
}

#[test]
fn a_read_only_open_reads_stores_and_the_log() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 300);
        fixture.change(100..200, |_| None);
        fixture.put(250..350, 1);
        fixture.database.close().unwrap();
        let reader = ReadOnlyDatabase::open(directory(), &options(), &fixture.stage.seams).unwrap();
        assert!(rows_of(&reader.view("data").unwrap(), kind) == fixture.expected);
    }
}

#[test]
fn a_reader_beside_the_writer_follows_and_never_reads_reused_space() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 300);
        let reader = ReadOnlyDatabase::follow_with(directory(), &uncached(), &fixture.stage.seams);
        let mut reader = reader.unwrap();
        let (old, old_rows) = (reader.view("data").unwrap(), fixture.expected.clone());
        for round in 1..5 {
            fixture.put(0..300, round);
            fixture.flush();
            fixture.put(round..round + 1, 9);
            assert!(reader.refresh().unwrap());
            assert!(rows_of(&reader.view("data").unwrap(), kind) == fixture.expected);
            for (key, value) in &old_rows {
                match old.get(key) {
                    Ok(found) => assert_eq!(found.as_ref(), Some(value)),
                    Err(error) => assert!(round > 1 && matches!(error, StorageError::Outdated)),
                }
            }
        }
        let walked = old.walk().find_map(Result::err);
        assert!(matches!(walked, Some(StorageError::Outdated)), "{kind}");
    }
}

#[test]
fn a_view_that_outlives_the_close_fails_without_harm_to_the_next_open() {
    for kind in KINDS {
        let disk = MemFs::new();
        let open = || Modelled::on(disk.clone(), kind, uncached());
        let mut first = open();
        first.put(0..300, 0);
        first.flush();
        let old = first.keyspace.view();
        first.database.close().unwrap();
        let mut second = open();
        for round in 1..4 {
            second.put(0..300, round);
            second.flush();
        }
        let error = old.walk().find_map(Result::err).unwrap().to_string();
        assert!(error.contains("the database was closed"), "{error}");
        let copied = first.database.checkpoint_to("/copy");
        assert!(matches!(copied, Err(StorageError::Closed)));
        drop((old, first));
        assert!(reopened(disk.kill_clone(), kind) == second.expected);
    }
}

#[test]
fn a_walk_of_a_hash_keyspace_leaves_no_run_of_deleted_keys_that_hides_a_stored_key() {
    let mut fixture = Modelled::new(KeyspaceKind::Hash);
    // A long run that a walk has passed turns the tracking of runs on.
    fixture.change(1_000..1_200, |_| None);
    fixture.check();
    fixture.put(100..101, 0);
    fixture.keyspace.freeze_active();
    let mut deletes = WriteBatch::new();
    for number in (0..200).filter(|number| *number != 100) {
        deletes.delete(key(number));
    }
    fixture.keyspace.write(deletes).unwrap();
    let before_flush = fixture.keyspace.view();
    fixture.stage.idle();
    assert_eq!(fixture.keyspace.frozen_memtables(), 0);
    assert_eq!(fixture.keyspace.len().unwrap(), 1);
    assert_eq!(before_flush.len().unwrap(), 1);
}
