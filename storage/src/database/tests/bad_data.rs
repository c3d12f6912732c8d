//! The bad-data policy, case by case: where damage is detected and how the database reacts.

use std::collections::BTreeMap;

use super::corruption::{closed, copy, wal_paths};
use super::stage::{Outcomes, Stage, directory, entry};
use super::*;
use crate::base::damage::{DamageKind, Quarantine};
use crate::base::ids::LogIndex;

use crate::disk::vfs::{FaultFs, FaultOperation, MemFs};
use crate::entries::batch::WriteBatch;
use crate::log::hard_state::FILE_NAME as HARD_STATE;

const EIO: i32 = 5;
const NO_MEMORY: i32 = 12;
const NO_SPACE: i32 = 28;

/// A running database with entries that are only on the disk, and a table.
struct Running {
    disk: MemFs,
    faults: FaultFs,
    stage: Stage,
    database: Database,
    log: Log,
    keyspace: Keyspace,
}

impl Running {
    fn new() -> Self {
        let disk = MemFs::new();
        let faults = FaultFs::over(disk.clone());
        let stage = Stage::new(Arc::new(faults.clone()));
        let database = stage.open().unwrap();
        let log = database.log(LogNumber::new(0)).unwrap();
        for index in 0..6 {
            let payload = vec![b'a' + u8::try_from(index).unwrap(); 200];
            log.append_one(index, payload);
            stage.executor.run_until_idle();
        }
        let keyspace = database.unlogged_keyspace("state").unwrap();
        let running = Self {
            disk,
            faults,
            stage,
            database,
            log,
            keyspace,
        };
        running.put("a").unwrap();
        running.keyspace.flush();
        running.run();
        running
    }

    fn put(&self, key: &'static str) -> Result<(), StorageError> {
        let batch = WriteBatch::of_put(key, vec![7; 300]);
        self.keyspace.write(batch).map(drop)
    }

    fn run(&self) {
        self.stage.executor.run_until_idle();
    }

    fn table(&self) -> PathBuf {
        directory().join(&self.disk.table_names()[0])
    }

    fn damage_table(&self) -> PathBuf {
        let table = self.table();
        self.disk.flip(&table, 20);
        table
    }

    fn fail_reads(&self, name: &str, count: u64, errno: i32) {
        self.faults
            .fail_times(FaultOperation::Read, name, count, errno);
    }

    fn get(&self) -> Result<Option<Bytes>, StorageError> {
        self.keyspace.view().get(b"a")
    }

    /// Asserts that writes and the next open are refused because of this damage.
    #[track_caller]
    fn must_be_fenced(self, kind: DamageKind, path: &Path) {
        let damage = self.database.damage().unwrap();
        assert_eq!((damage.kind, &*damage.path), (kind, path));
        let outcomes = Outcomes::default();
        let append = self.log.append(vec![entry(6, "late")], outcomes.callback());
        assert!(matches!(append, Err(StorageError::Damaged(_))));
        let vote = self.log.put_vote(b"late", outcomes.callback());
        assert!(matches!(vote, Err(StorageError::Damaged(_))));
        assert!(matches!(self.put("b"), Err(StorageError::Damaged(_))));
        self.run();
        assert_eq!(outcomes.counts(), (0, 2));
        self.database.close();
        let Self { stage, faults, .. } = self;
        faults.clear();
        let name = path.file_name().unwrap();
        match stage.open().map(drop).unwrap_err() {
            OpenError::Quarantined {
                quarantine: Some(quarantine),
                ..
            } => {
                let Quarantine { damage, .. } = *quarantine;
                assert_eq!(damage.kind, kind);
                assert_eq!(damage.path, Path::new(name));
            }
            other => panic!("{other}"),
        }
    }

    /// Asserts that the database is healthy, also after a reopen.
    #[track_caller]
    fn must_be_healthy(self) {
        assert_eq!(self.database.damage(), None);
        self.put("b").unwrap();
        self.log.append_one(6, "more");
        self.run();
        self.database.close();
        let Self { stage, faults, .. } = self;
        faults.clear();
        stage.open().unwrap();
    }
}

const MARKER: &str = "QUARANTINE";

fn files(disk: &MemFs) -> BTreeMap<String, Vec<u8>> {
    let names = disk.list(directory()).unwrap().into_iter();
    let file = |name: String| {
        let bytes = disk.read_whole(&directory().join(&name));
        (name, bytes)
    };
    names.map(file).collect()
}

/// Whether the open reports corruption and later opens the quarantine, with no data changed.
fn is_refused_for_ever(disk: &MemFs) -> bool {
    let before = files(disk);
    let Err(OpenError::Corruption(found)) = Stage::new(Arc::new(disk.clone())).open() else {
        return false;
    };
    for _ in 0..2 {
        let mut after = files(disk);
        assert!(after.remove(MARKER).is_some());
        assert!(after == before, "a file has changed");
        let opened = Stage::new(Arc::new(disk.clone())).open();
        let Err(OpenError::Quarantined { quarantine, .. }) = opened else {
            panic!("opened, or refused for something else");
        };
        let reported = quarantine.unwrap().damage;
        assert_eq!(
            (reported.offset, &reported.fault),
            (found.offset, &found.fault)
        );
    }
    true
}

#[test]
fn damage_found_at_open_stays_quarantined_after_it_disappears() {
    let (disk, _) = closed();
    let path = directory().join(HARD_STATE);
    let whole = disk.read_whole(&path);
    disk.corrupt(&path, |bytes| bytes.fill(0)).unwrap();
    let opened = Stage::new(Arc::new(disk.clone())).open();
    assert!(matches!(opened, Err(OpenError::Corruption(_))));
    disk.corrupt(&path, |bytes| bytes.copy_from_slice(&whole))
        .unwrap();
    let opened = Stage::new(Arc::new(disk)).open();
    assert!(matches!(opened, Err(OpenError::Quarantined { .. })));
}

#[test]
fn damage_in_the_middle_of_the_log_is_never_cut_off() {
    let (disk, _) = closed();
    let mut refused = 0;
    for path in wal_paths(&disk) {
        for position in (0..disk.read_whole(&path).len()).step_by(61) {
            let damaged = copy(&disk);
            damaged.flip(&path, position);
            refused += usize::from(is_refused_for_ever(&damaged));
        }
    }
    assert!(refused > 20, "{refused} of the places count");
}

#[test]
fn a_lost_sector_in_the_middle_of_the_log_is_never_cut_off() {
    let (disk, _) = closed();
    for path in wal_paths(&disk) {
        let damaged = copy(&disk);
        let zero = |bytes: &mut Vec<u8>| bytes[512..1024].fill(0);
        if disk.read_whole(&path).len() < 1024 {
            continue;
        }
        damaged.corrupt(&path, zero).unwrap();
        assert!(is_refused_for_ever(&damaged), "{}", path.display());
    }
}

#[test]
fn without_both_copies_of_the_vote_nothing_is_changed() {
    let (disk, _) = closed();
    let path = directory().join(HARD_STATE);
    for slot in [0, 4096] {
        let damaged = copy(&disk);
        damaged.flip(&path, slot + 70);
        assert!(!is_refused_for_ever(&damaged), "one copy is enough");
    }
    let flip = |bytes: &mut Vec<u8>| {
        bytes[70] ^= 1;
        bytes[4096 + 70] ^= 1;
    };
    disk.corrupt(&path, flip).unwrap();
    assert!(is_refused_for_ever(&disk));
}

#[test]
fn one_copy_of_the_vote_may_be_unreadable_and_the_next_start_mends_it() {
    for slot in [0, 4096] {
        let (disk, _) = closed();
        let faults = FaultFs::over(disk);
        let path = directory().join(HARD_STATE);
        faults.lose_sector(&path, slot..slot + 4096);
        let stage = Stage::new(Arc::new(faults.clone()));
        stage.open().unwrap().raise_boot().unwrap();
        let file = faults.open(&path).unwrap();
        file.read_at(&mut [0; 8192], 0).unwrap();
    }
}

/// A misdirected write loses two copies: the overwritten one and the intended one.
#[test]
fn a_newest_copy_of_the_vote_that_lies_in_the_place_of_the_other_counts() {
    let (disk, _) = closed();
    let path = directory().join(HARD_STATE);
    let start = || {
        let stage = Stage::new(Arc::new(disk.clone()));
        stage.open().unwrap().raise_boot().unwrap().get()
    };
    for _ in 0..2 {
        let before = disk.read_whole(&path);
        let boot = start();
        let misdirect = |bytes: &mut Vec<u8>| {
            let sequence = |slot: usize| {
                let field = bytes[slot + 8..slot + 16].try_into().unwrap();
                u64::from_le_bytes(field)
            };
            let (newest, other) = if sequence(0) > sequence(4096) {
                (0, 4096)
            } else {
                (4096, 0)
            };
            bytes.copy_within(newest..newest + 4096, other);
            bytes[newest..newest + 4096].copy_from_slice(&before[newest..newest + 4096]);
        };
        disk.corrupt(&path, misdirect).unwrap();
        assert_eq!(start(), boot + 1);
    }
}

#[test]
fn an_end_of_the_log_that_a_start_cannot_read_is_not_cut_off_by_the_next() {
    let running = Running::new();
    let newest = wal_paths(&running.disk).pop().unwrap();
    let disk = running.disk.kill_clone();
    let faults = FaultFs::over(disk.clone());
    faults.lose_sector(&newest, 0..4096);
    let opened = Stage::new(Arc::new(faults)).open().map(drop);
    assert!(matches!(opened, Err(OpenError::Quarantined { .. })));
    disk.corrupt(&newest, |bytes| bytes.fill(0)).unwrap();
    let Err(OpenError::Quarantined { quarantine, .. }) = Stage::new(Arc::new(disk)).open() else {
        panic!("opened, or refused for something else");
    };
    assert_eq!(quarantine.unwrap().damage.kind, DamageKind::Unreadable);
}

#[test]
fn a_lookup_that_meets_a_damaged_block_stops_the_database() {
    let running = Running::new();
    let table = running.damage_table();
    assert!(matches!(running.get(), Err(StorageError::Corruption(_))));
    running.must_be_fenced(DamageKind::Corrupt, &table);
}

#[test]
fn a_scan_that_meets_a_damaged_block_stops_the_database() {
    let running = Running::new();
    let table = running.damage_table();
    let view = running.keyspace.view();
    let mut scan = view.scan_all(crate::base::direction::Direction::Reverse);
    let first = scan.next().unwrap();
    assert!(matches!(first, Err(StorageError::Corruption(_))));
    running.must_be_fenced(DamageKind::Corrupt, &table);
}

#[test]
fn a_damaged_entry_of_the_log_stops_the_database() {
    let running = Running::new();
    let first = wal_paths(&running.disk).remove(0);
    let content = running.disk.read_whole(&first);
    let position = content.windows(20).position(|bytes| bytes == [b'a'; 20]);
    running.disk.flip(&first, position.unwrap());
    let range = LogIndex::new(0)..LogIndex::new(1);
    let read = running.log.read(range, usize::MAX);
    assert!(matches!(read, Err(StorageError::Corruption(_))));
    running.must_be_fenced(DamageKind::Corrupt, &first);
}

#[test]
fn a_read_error_that_repeats_stops_the_database_with_a_reason_of_its_own() {
    for name in ["*.sst", "*.wal"] {
        let running = Running::new();
        running.fail_reads(name, 2, EIO);
        let range = LogIndex::new(0)..LogIndex::new(1);
        let (path, failed) = if name == "*.sst" {
            (running.table(), running.get().map(drop))
        } else {
            let first = wal_paths(&running.disk).remove(0);
            (first, running.log.read(range, usize::MAX).map(drop))
        };
        assert!(matches!(failed, Err(StorageError::Io(_))), "{failed:?}");
        running.must_be_fenced(DamageKind::Unreadable, &path);
    }
}

#[test]
fn a_read_error_that_does_not_repeat_is_forgotten() {
    let running = Running::new();
    running.fail_reads("*", 1, EIO);
    assert!(running.get().unwrap().is_some());
    running.fail_reads("*", 1, EIO);
    let range = LogIndex::new(0)..LogIndex::new(1);
    assert_eq!(running.log.read(range, usize::MAX).unwrap().len(), 1);
    assert_eq!(running.database.metrics().rereads, 2);
    running.must_be_healthy();
}

#[test]
fn a_transient_error_is_reported_only_to_the_reader() {
    for errno in [NO_MEMORY, NO_SPACE] {
        let running = Running::new();
        running.fail_reads("*", 9, errno);
        assert!(matches!(running.get(), Err(StorageError::Io(_))));
        running.faults.clear();
        running.must_be_healthy();
    }
}

#[test]
fn nothing_that_waits_or_is_being_written_becomes_durable_any_more() {
    let waits = Running::new();
    waits.damage_table();
    let outcomes = Outcomes::default();
    let log = &waits.log;
    log.append(vec![entry(6, "waits")], outcomes.callback())
        .unwrap();
    waits.get().unwrap_err();
    waits.run();
    assert_eq!(outcomes.counts(), (0, 1));

    let written = Running::new();
    written.damage_table();
    let view = written.keyspace.view();
    // The damage is found while the entry's write is in flight.
    written.disk.on_sync(Arc::new(move |_, _: &MemFs| {
        assert!(view.get(b"a").is_err());
    }));
    let outcomes = Outcomes::default();
    let log = &written.log;
    log.append(vec![entry(6, "in flight")], outcomes.callback())
        .unwrap();
    written.run();
    assert_eq!(outcomes.counts(), (0, 1));
}

#[test]
fn a_marker_that_cannot_be_written_does_not_stop_the_fence() {
    for operation in [
        FaultOperation::Create,
        FaultOperation::Write,
        FaultOperation::Sync,
    ] {
        for errno in [EIO, NO_SPACE] {
            let running = Running::new();
            running.damage_table();
            let heard = Outcomes::default();
            for register in [Database::on_damage, Database::on_quarantined] {
                let callback = heard.callback();
                register(&running.database, Box::new(move |_| callback(Ok(()))));
            }
            running.faults.fail_always(operation, MARKER, errno);
            running.get().unwrap_err();
            assert_eq!(heard.counts(), (1, 0), "the fence comes first");
            running.run();
            assert_eq!(heard.counts(), (2, 0), "the marker was tried");
            assert!(matches!(running.put("b"), Err(StorageError::Damaged(_))));
        }
    }
}

#[test]
fn a_power_cut_keeps_the_marker_or_the_damage_is_found_again() {
    let running = Running::new();
    let table = running.damage_table();
    let cuts: Arc<Mutex<Vec<MemFs>>> = Arc::default();
    let seen = Arc::clone(&cuts);
    running.disk.on_sync(Arc::new(move |_, disk: &MemFs| {
        seen.lock().unwrap().push(disk.kill_clone());
    }));
    running.get().unwrap_err();
    running.run();
    let cuts = std::mem::take(&mut *cuts.lock().unwrap());
    assert_eq!(cuts.len(), 2, "one for the name, one for the words");
    for disk in cuts {
        let opened = Stage::new(Arc::new(disk)).open().map(drop);
        assert!(matches!(opened, Err(OpenError::Quarantined { .. })));
    }
    running.must_be_fenced(DamageKind::Corrupt, &table);
}

#[test]
fn damage_wakes_and_refuses_a_stalled_writer() {
    let running = Running::new();
    running.damage_table();
    running
        .faults
        .fail_always(FaultOperation::Create, "*.sst", NO_SPACE);
    while running.keyspace.has_room() {
        running.put("b").unwrap();
    }
    let woken = Outcomes::default();
    let callback = woken.callback();
    running.keyspace.on_room(Box::new(move || callback(Ok(()))));
    running.run();
    assert_eq!(woken.counts(), (0, 0));
    running.get().unwrap_err();
    running.run();
    assert_eq!(woken.counts(), (1, 0));
    assert!(matches!(running.put("b"), Err(StorageError::Damaged(_))));
}
