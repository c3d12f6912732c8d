//! The bad-data policy, case by case: where damage is detected and how the database reacts.

use super::corruption::{closed, copy, wal_paths};
use super::shorthand::ENOMEM;
use super::*;
use crate::base::damage::DamageKind;
use crate::log::LogEntry;
use crate::log::hard_state::FILE_NAME as HARD_STATE;

/// A running database with entries that are only on the disk, and a table.
fn running() -> Fixture {
    let site = Site::new();
    let log = site.database.log_of(0);
    for index in 0..6 {
        log.append_one(index, vec![b'a' + u8::try_from(index).unwrap(); 200]);
        site.run();
    }
    let running = site.with_keyspace("state", KeyspaceOptions::unlogged());
    put(&running, "a").unwrap();
    running.settle();
    running
}

fn put(keyspace: &Keyspace, key: &str) -> Result<(), StorageError> {
    keyspace.insert(key, [7; 300])
}

fn damage_table(running: &Fixture) -> PathBuf {
    let table = running.disk.paths_with(".sst").remove(0);
    running.disk.flip(&table, 20);
    table
}

fn fail_reads(running: &Fixture, name: &str, count: u64, errno: i32) {
    let faults = &running.faults;
    faults.fail_times(FaultOperation::Read, name, count, errno);
}

fn read_first_entry(running: &Fixture) -> Result<Vec<LogEntry>, StorageError> {
    let range = LogIndex::new(0)..LogIndex::new(1);
    running.database.log_of(0).read(range, usize::MAX)
}

/// Asserts that writes and the next open are refused because of this damage.
#[track_caller]
fn must_be_quarantined(running: &Fixture, kind: DamageKind, path: &Path) {
    let damage = running.database.damage().unwrap();
    assert_eq!((damage.kind, &*damage.path), (kind, path));
    let (log, outcomes) = (running.database.log_of(0), Outcomes::default());
    let append = log.append(vec![entry(6, "late")], outcomes.callback());
    let vote = log.put_vote(b"late", outcomes.callback());
    for refused in [append, vote, put(running, "b")] {
        assert!(matches!(refused, Err(StorageError::Damaged(_))));
    }
    running.run();
    assert_eq!(outcomes.counts(), (0, 2));
    running.database.close().unwrap_err();
    running.faults.clear();
    let damage = quarantine_of(&running.stage).damage;
    assert_eq!(damage.kind, kind);
    assert_eq!(damage.path, Path::new(path.file_name().unwrap()));
}

/// Asserts that the database is healthy, also after a reopen.
#[track_caller]
fn must_be_healthy(running: &Fixture) {
    assert_eq!(running.database.damage(), None);
    put(running, "b").unwrap();
    running.database.log_of(0).append_one(6, "more");
    running.run();
    running.database.close().unwrap();
    running.faults.clear();
    running.stage.open().unwrap();
}

/// The marker for which an open must be refused.
#[track_caller]
fn quarantine_of(stage: &Stage) -> Quarantine {
    match stage.open() {
        Err(OpenError::Quarantined { quarantine, .. }) => *quarantine.unwrap(),
        other => panic!("{other:?}"),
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
    let Err(OpenError::Corruption(found)) = Stage::on(disk).open() else {
        return false;
    };
    for _ in 0..2 {
        let mut after = files(disk);
        assert!(after.remove(MARKER).is_some());
        assert!(after == before, "a file has changed");
        let reported = quarantine_of(&Stage::on(disk)).damage;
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
    let opened = Stage::on(&disk).open();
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
    disk.flip(&path, 70);
    disk.flip(&path, 4096 + 70);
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
    let start = || Stage::on(&disk).open().unwrap().raise_boot().unwrap().get();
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
    let running = running();
    let newest = wal_paths(&running.disk).pop().unwrap();
    let disk = running.disk.kill_clone();
    let faults = FaultFs::over(disk.clone());
    faults.lose_sector(&newest, 0..4096);
    let opened = Stage::new(Arc::new(faults)).open().map(drop);
    assert!(matches!(opened, Err(OpenError::Quarantined { .. })));
    disk.corrupt(&newest, |bytes| bytes.fill(0)).unwrap();
    let damage = quarantine_of(&Stage::on(&disk)).damage;
    assert_eq!(damage.kind, DamageKind::Unreadable);
}

#[test]
fn a_lookup_that_meets_a_damaged_block_stops_the_database() {
    let running = running();
    let table = damage_table(&running);
    assert!(matches!(running.get("a"), Err(StorageError::Corruption(_))));
    must_be_quarantined(&running, DamageKind::Corrupt, &table);
}

#[test]
fn a_scan_that_meets_a_damaged_block_stops_the_database() {
    let running = running();
    let table = damage_table(&running);
    let view = running.view();
    let mut scan = view.scan_all(Direction::Reverse);
    let first = scan.next().unwrap();
    assert!(matches!(first, Err(StorageError::Corruption(_))));
    must_be_quarantined(&running, DamageKind::Corrupt, &table);
}

#[test]
fn a_damaged_entry_of_the_log_stops_the_database() {
    let running = running();
    let first = wal_paths(&running.disk).remove(0);
    let position = running.disk.offset_of(&first, &[b'a'; 20]);
    running.disk.flip(&first, position);
    let read = read_first_entry(&running);
    assert!(matches!(read, Err(StorageError::Corruption(_))));
    must_be_quarantined(&running, DamageKind::Corrupt, &first);
}

#[test]
fn a_read_error_that_repeats_stops_the_database_with_a_reason_of_its_own() {
    for suffix in [".sst", ".wal"] {
        let running = running();
        fail_reads(&running, &format!("*{suffix}"), 2, EIO);
        let failed = match suffix {
            ".sst" => running.get("a").map(drop),
            _ => read_first_entry(&running).map(drop),
        };
        let path = running.disk.paths_with(suffix).remove(0);
        assert!(matches!(failed, Err(StorageError::Io(_))), "{failed:?}");
        must_be_quarantined(&running, DamageKind::Unreadable, &path);
    }
}

#[test]
fn a_read_error_that_does_not_repeat_is_forgotten() {
    let running = running();
    fail_reads(&running, "*", 1, EIO);
    assert!(running.get("a").unwrap().is_some());
    fail_reads(&running, "*", 1, EIO);
    assert_eq!(read_first_entry(&running).unwrap().len(), 1);
    assert_eq!(running.metrics().rereads, 2);
    must_be_healthy(&running);
}

#[test]
fn a_transient_error_is_reported_only_to_the_reader() {
    for errno in [ENOMEM, ENOSPC] {
        let running = running();
        fail_reads(&running, "*", 9, errno);
        assert!(matches!(running.get("a"), Err(StorageError::Io(_))));
        running.faults.clear();
        must_be_healthy(&running);
    }
}

#[test]
fn nothing_that_waits_or_is_being_written_becomes_durable_any_more() {
    let waits = running();
    damage_table(&waits);
    let outcomes = Outcomes::default();
    let log = waits.database.log_of(0);
    outcomes.append(&log, 6, "waits");
    waits.get("a").unwrap_err();
    waits.run();
    assert_eq!(outcomes.counts(), (0, 1));

    let written = running();
    damage_table(&written);
    let view = written.view();
    // The damage is found while the entry's write is in flight.
    written.disk.on_sync(Arc::new(move |_, _: &MemFs| {
        assert!(view.get(b"a").is_err());
    }));
    let outcomes = Outcomes::default();
    let log = written.database.log_of(0);
    outcomes.append(&log, 6, "in flight");
    written.run();
    assert_eq!(outcomes.counts(), (0, 1));
}

#[test]
fn a_marker_that_cannot_be_written_does_not_prevent_the_refusal() {
    for operation in [
        FaultOperation::Create,
        FaultOperation::Write,
        FaultOperation::Sync,
    ] {
        for errno in [EIO, ENOSPC] {
            let running = running();
            damage_table(&running);
            let heard = Outcomes::default();
            for register in [Database::on_damage, Database::on_quarantined] {
                let callback = heard.callback();
                register(&running.database, Box::new(move |_| callback(Ok(()))));
            }
            running.faults.fail_always(operation, MARKER, errno);
            running.get("a").unwrap_err();
            assert_eq!(heard.counts(), (1, 0), "the refusal comes first");
            running.run();
            assert_eq!(heard.counts(), (2, 0), "the marker was tried");
            assert!(matches!(put(&running, "b"), Err(StorageError::Damaged(_))));
        }
    }
}

#[test]
fn a_power_cut_keeps_the_marker_or_the_damage_is_found_again() {
    let running = running();
    let table = damage_table(&running);
    let cuts: Arc<Mutex<Vec<MemFs>>> = Arc::default();
    let seen = Arc::clone(&cuts);
    running.disk.on_sync(Arc::new(move |_, disk: &MemFs| {
        seen.lock().unwrap().push(disk.kill_clone());
    }));
    running.get("a").unwrap_err();
    running.run();
    let cuts = std::mem::take(&mut *cuts.lock().unwrap());
    assert_eq!(cuts.len(), 2, "one for the name, one for the words");
    for disk in cuts {
        let opened = Stage::new(Arc::new(disk)).open().map(drop);
        assert!(matches!(opened, Err(OpenError::Quarantined { .. })));
    }
    must_be_quarantined(&running, DamageKind::Corrupt, &table);
}

#[test]
fn damage_wakes_and_refuses_a_stalled_writer() {
    let running = running();
    damage_table(&running);
    running
        .faults
        .fail_always(FaultOperation::Create, "*.sst", ENOSPC);
    while running.has_room() {
        put(&running, "b").unwrap();
    }
    let woken = Outcomes::default();
    let callback = woken.callback();
    running.on_room(Box::new(move || callback(Ok(()))));
    running.run();
    assert_eq!(woken.counts(), (0, 0));
    running.get("a").unwrap_err();
    running.run();
    assert_eq!(woken.counts(), (1, 0));
    assert!(matches!(put(&running, "b"), Err(StorageError::Damaged(_))));
}
