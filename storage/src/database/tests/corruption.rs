//! Damage to files at rest is either reported or harmless. It never silently loses durable data.

use std::assert_matches;

use super::*;
use crate::base::error::Corruption;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::FILE_NAME as IDENTITY;
use crate::disk::vfs::EveryCrash;
use crate::log::hard_state::FILE_NAME as HARD_STATE;
use crate::log::wal::record::StoredVote;

fn state_on(stage: &Stage) -> Result<Snapshot, OpenError> {
    let database = stage.open()?;
    let log = database.log_of(3);
    Ok(Snapshot::of(&log))
}

fn state(disk: &MemFs) -> Result<Snapshot, OpenError> {
    state_on(&Stage::on(disk))
}

pub(super) fn copy(disk: &MemFs) -> MemFs {
    let names = disk.list(directory()).unwrap();
    disk_with(&names, &|name| disk.read_whole(&directory().join(name)))
}

/// A disk whose database directory has these files.
pub(super) fn disk_with(names: &[impl AsRef<str>], content: &dyn Fn(&str) -> Vec<u8>) -> MemFs {
    let disk = MemFs::new();
    disk.create_dir_all(directory()).unwrap();
    for name in names.iter().map(AsRef::as_ref) {
        let file = disk.create(&directory().join(name)).unwrap();
        file.write_at(&content(name), 0).unwrap();
    }
    disk
}

/// The files of the log that have been written to, oldest first.
pub(super) fn wal_paths(disk: &MemFs) -> Vec<PathBuf> {
    let mut paths = disk.paths_with(".wal");
    paths.retain(|path| disk.read_whole(path).iter().any(|byte| *byte != 0));
    paths
}

fn newest_wal(disk: &MemFs) -> PathBuf {
    wal_paths(disk).pop().unwrap()
}

/// A database with three files of log, cleanly closed.
pub(super) fn closed() -> (MemFs, Snapshot) {
    let (disk, expected, site) = opened();
    site.database.close().unwrap();
    (disk, expected)
}

fn opened() -> (MemFs, Snapshot, Site) {
    let site = Site::new();
    let (stage, database) = (&site.stage, &site.database);
    database.raise_boot().unwrap();
    let log = database.log_of(3);
    for index in 0..9 {
        let payload = vec![u8::try_from(index).unwrap(); 500];
        log.append_one(index, payload);
        if index == 4 {
            log.put_vote(b"for node one", must()).unwrap();
        }
        stage.run();
    }
    log.put_committed(position(7)).unwrap();
    log.append_one(9, "last");
    stage.run();
    (site.disk.clone(), Snapshot::of(&log), site)
}

fn corruption(error: OpenError) -> Corruption {
    match error {
        OpenError::Corruption(corruption) => corruption,
        other => panic!("expected a corruption, got {other:?}"),
    }
}

/// The file that the next open must report as corrupt.
fn corrupt_file(disk: &MemFs) -> PathBuf {
    corruption(state(disk).unwrap_err()).path
}

#[test]
fn a_flipped_bit_in_a_closed_log_is_found_or_has_no_effect() {
    let (disk, expected) = closed();
    let (mut found, mut harmless) = (0, 0);
    for path in wal_paths(&disk) {
        for position in (0..disk.read_whole(&path).len()).step_by(5) {
            let damaged = copy(&disk);
            damaged
                .corrupt(&path, |bytes| bytes[position] ^= 1 << (position % 8))
                .unwrap();
            match state(&damaged) {
                Ok(state) => {
                    assert_eq!(state, expected, "{} at {position}", path.display());
                    harmless += 1;
                }
                Err(
                    OpenError::ForeignFile { path: named }
                    | OpenError::NewerFormat { path: named, .. },
                ) => {
                    assert_eq!(named, path);
                    found += 1;
                }
                Err(error) => {
                    assert_eq!(corruption(error).path, path);
                    found += 1;
                }
            }
        }
    }
    assert!(found > 10 * harmless, "{found} found, {harmless} harmless");
}

/// The disk after a power loss that dropped all unsynced data, including the last witness.
fn after_power_cut(disk: &MemFs) -> MemFs {
    disk.crash_before(u64::MAX, &mut EveryCrash::new())
}

/// Where the last entry of an open database ends in its newest file of the log.
fn end_of_last_entry(disk: &MemFs, newest: &Path) -> usize {
    let bytes = disk.read_whole(newest);
    let mut payloads = bytes.windows(4);
    payloads.rposition(|bytes| bytes == b"last").unwrap() + 3
}

#[test]
fn damage_to_the_last_synced_entry_is_corruption_from_its_acknowledgement_on() {
    let (disk, _, _site) = opened();
    let newest = newest_wal(&disk);
    let end = end_of_last_entry(&disk, &newest);
    let flip = |bytes: &mut Vec<u8>| bytes[end] ^= 1;
    let lose = |bytes: &mut Vec<u8>| bytes[end / 512 * 512..][..512].fill(0);
    for damage in [&flip as &dyn Fn(&mut Vec<u8>), &lose] {
        let killed = disk.kill_clone();
        killed.corrupt(&newest, damage).unwrap();
        assert_eq!(corrupt_file(&killed), newest);
    }
}

#[test]
fn a_power_cut_may_take_the_proof_of_the_last_sync_and_damage_then_costs_that_group() {
    let (disk, expected, _site) = opened();
    let newest = newest_wal(&disk);
    let end = end_of_last_entry(&disk, &newest);
    let cut = after_power_cut(&disk);
    assert_eq!(state(&copy(&cut)).unwrap(), expected);
    cut.flip(&newest, end);
    let state = state(&cut).unwrap();
    assert_eq!(
        state.entries,
        expected.entries[..9],
        "only the last group is gone"
    );
}

#[test]
fn the_loss_of_the_last_sector_of_a_log_is_corruption() {
    const PAYLOAD: [u8; 150] = [7; 150];
    let options = DatabaseOptions {
        wal_file_bytes: 32 << 10,
        ..DatabaseOptions::for_tests()
    };
    for with_unsynced in [false, true] {
        let site = Site::with(MemFs::new(), options.clone());
        let (disk, log) = (site.disk.clone(), site.database.log_of(3));
        for index in 0..60 {
            log.append_one(index, PAYLOAD.to_vec());
            site.run();
            if with_unsynced {
                log.put_committed(position(index)).unwrap();
                site.stage.idle();
            }
            let killed = disk.kill_clone();
            assert_eq!(state(&killed).unwrap(), Snapshot::of(&log));

            let newest = newest_wal(&disk);
            let bytes = disk.read_whole(&newest);
            let mut payloads = bytes.windows(PAYLOAD.len());
            let last = payloads.rposition(|bytes| bytes == PAYLOAD).unwrap();
            let sector = (last + PAYLOAD.len() - 1) / 4096 * 4096;
            let damaged = copy(&disk);
            let lose = |bytes: &mut Vec<u8>| bytes[sector..sector + 4096].fill(0);
            damaged.corrupt(&newest, lose).unwrap();
            let found = corruption(state(&damaged).unwrap_err());
            assert_eq!(found.path, newest, "after entry {index}");
        }
    }
}

#[test]
fn what_an_open_has_repaired_is_proved_from_then_on() {
    let (disk, _, _site) = opened();
    let disk = after_power_cut(&disk);
    let newest = newest_wal(&disk);
    let end = end_of_last_entry(&disk, &newest);
    let _reopened = Site::on(disk.clone());
    let flip = |bytes: &mut Vec<u8>| bytes[end] ^= 1;
    let lose = |bytes: &mut Vec<u8>| bytes[end / 512 * 512..].fill(0);
    for damage in [&flip as &dyn Fn(&mut Vec<u8>), &lose] {
        let damaged = after_power_cut(&disk);
        damaged.corrupt(&newest, damage).unwrap();
        assert_eq!(corrupt_file(&damaged), newest);
    }
}

#[test]
fn a_log_that_reads_differently_when_it_is_written_again_is_not_opened() {
    let (disk, _, _site) = opened();
    let disk = after_power_cut(&disk);
    let newest = newest_wal(&disk);
    let end = end_of_last_entry(&disk, &newest);
    let evicted = copy(&disk);
    let path = newest.clone();
    // An open first syncs after it has read everything once.
    evicted.on_sync(Arc::new(move |ordinal, disk: &MemFs| {
        if ordinal == 0 {
            disk.flip(&path, end);
        }
    }));
    let stage = Stage::new(Arc::new(evicted));
    match state_on(&stage).unwrap_err() {
        OpenError::Io { path, .. } => assert_eq!(path, newest),
        other => panic!("expected an error of the disk, got {other:?}"),
    }
    // The next open treats the damage as a torn tail.
    state_on(&stage).unwrap();
}

#[test]
fn half_a_frame_behind_the_log_is_cut_and_nothing_else() {
    let (closed_disk, expected) = closed();
    let (open_disk, _, _site) = opened();
    let open_disk = after_power_cut(&open_disk);
    let closed_end = closed_disk.read_whole(&newest_wal(&closed_disk)).len();
    let open_end = end_of_last_entry(&open_disk, &newest_wal(&open_disk)) + 1;
    for (disk, end) in [(closed_disk, closed_end), (open_disk, open_end)] {
        let newest = newest_wal(&disk);
        let bytes = disk.read_whole(&newest);
        let end = end.next_multiple_of(8);
        let damaged = copy(&disk);
        let half = bytes[64..64 + 60].to_vec();
        let place = |bytes: &mut Vec<u8>| {
            bytes.resize(bytes.len().max(end + half.len()), 0);
            bytes[end..end + half.len()].copy_from_slice(&half);
        };
        damaged.corrupt(&newest, place).unwrap();
        for open in ["first", "second"] {
            assert_eq!(state(&damaged).unwrap(), expected, "{open} open");
        }
    }
}

#[test]
fn a_lost_file_of_the_log_is_named() {
    let (disk, _) = closed();
    for path in wal_paths(&disk) {
        let damaged = copy(&disk);
        damaged.remove(&path).unwrap();
        assert_eq!(corrupt_file(&damaged), path);
    }
}

#[test]
fn a_lost_log_is_noticed_by_its_vote() {
    let (disk, _) = closed();
    for path in wal_paths(&disk) {
        disk.remove(&path).unwrap();
    }
    corruption(state(&disk).unwrap_err());
}

#[test]
fn an_older_log_beside_a_newer_hard_state_is_corrupt() {
    let (disk, _) = closed();
    let older = copy(&disk);
    let (stage, database) = Stage::opened_on(&disk);
    let log = database.log_of(3);
    log.put_vote(b"for another", must()).unwrap();
    stage.run();
    database.close().unwrap();
    let path = directory().join(HARD_STATE);
    let newer = disk.read_whole(&path);
    older.corrupt(&path, |bytes| *bytes = newer).unwrap();
    corruption(state(&older).unwrap_err());
}

#[test]
fn a_vote_that_only_hard_state_holds_is_corruption() {
    let (disk, _) = closed();
    let identity = Identity::load(&disk, directory()).unwrap().unwrap();
    let hard_state = HardState::load(&disk, directory(), identity.database).unwrap();
    let stored = |sequence, vote: &'static [u8]| {
        let vote = StoredVote {
            sequence,
            vote: Bytes::from_static(vote),
        };
        hard_state
            .put_votes(&[(LogNumber::new(3), vote)], FileNumber::new(0), 0)
            .unwrap();
        state(&copy(&disk))
    };
    stored(1, b"for node one").unwrap();
    corruption(stored(2, b"for node one").unwrap_err());
    corruption(stored(1, b"for another").unwrap_err());
}

#[test]
fn a_damaged_header_of_the_newest_file_is_corruption() {
    let (disk, _, site) = opened();
    site.stage.idle();
    let newest = newest_wal(&disk);
    let damaged = copy(&disk);
    damaged.flip(&newest, 9);
    let found = corruption(state(&damaged).unwrap_err());
    assert_eq!((found.path, found.offset), (newest, 0));
}

#[test]
fn a_short_older_file_is_named_with_its_end() {
    let (disk, _) = closed();
    let oldest = wal_paths(&disk).remove(0);
    for cut in [1, 8, 40, 41, 500, 1_000] {
        let damaged = copy(&disk);
        damaged
            .corrupt(&oldest, |bytes| bytes.truncate(bytes.len() - cut))
            .unwrap();
        let found = corruption(state(&damaged).unwrap_err());
        assert_eq!(found.path, oldest);
        assert!(found.offset > 0);
    }
}

#[test]
fn one_slot_of_hard_state_may_be_damaged_but_not_both() {
    let (disk, expected) = closed();
    let path = directory().join(HARD_STATE);
    for slot in [0, 4096] {
        let damaged = copy(&disk);
        damaged.flip(&path, slot + 20);
        let stage = Stage::new(Arc::new(damaged));
        assert_eq!(state_on(&stage).unwrap(), expected);
        assert_eq!(stage.open().unwrap().boot().get(), 1);
    }
    let damaged = copy(&disk);
    damaged.flip(&path, 20);
    damaged.flip(&path, 4096 + 20);
    assert_eq!(corrupt_file(&damaged), path);
    disk.remove(&path).unwrap();
    assert_eq!(corrupt_file(&disk), path);
}

#[test]
fn a_damaged_identity_is_corrupt_and_a_missing_one_refused() {
    let (disk, _) = closed();
    let path = directory().join(IDENTITY);
    let damaged = copy(&disk);
    damaged.flip(&path, 9);
    assert_eq!(corrupt_file(&damaged), path);
    disk.remove(&path).unwrap();
    let refused = state(&disk).unwrap_err();
    assert_matches!(refused, OpenError::NotADatabase { .. });
    assert!(!disk.exists(&path).unwrap(), "nothing was changed");
}

#[test]
fn files_of_another_database_are_refused() {
    let (disk, _) = closed();
    let other = MemFs::new();
    let site = Site::seeded(other.clone(), DatabaseOptions::for_tests(), 99);
    site.database.close().unwrap();
    let identity = directory().join(IDENTITY);
    let take_foreign = |mixed: &MemFs, name: &str| {
        let path = directory().join(name);
        let foreign = other.read_whole(&path);
        mixed.corrupt(&path, |bytes| *bytes = foreign).unwrap();
    };
    for name in [IDENTITY, HARD_STATE] {
        let mixed = copy(&disk);
        take_foreign(&mixed, name);
        let refused = state(&mixed).unwrap_err();
        assert_matches!(refused, OpenError::ForeignFile { .. });
    }
    let mixed = copy(&disk);
    for name in [IDENTITY, HARD_STATE] {
        take_foreign(&mixed, name);
    }
    let refused = state(&mixed).unwrap_err();
    assert_matches!(&refused, OpenError::ForeignFile { path } if *path != identity);
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    let (disk, _) = closed();
    let path = wal_paths(&disk).pop().unwrap();
    disk.corrupt(&path, |bytes| {
        bytes[4] = 9;
        let check = crc32fast::hash(&bytes[..60]);
        bytes[60..64].copy_from_slice(&check.to_le_bytes());
    })
    .unwrap();
    let refused = state(&disk).unwrap_err();
    assert_matches!(
        refused,
        OpenError::NewerFormat {
            found: 9,
            supported: 3,
            ..
        }
    );
}

#[test]
fn a_large_entry_is_recovered_and_raises_the_version_of_its_file() {
    let disk = MemFs::new();
    let stage = Stage::on(&disk);
    let database = stage.open().unwrap();
    let log = database.log_of(3);
    for (index, bytes) in [(0, 1), (1, crate::log::ENTRY_BYTES_MAX), (2, 1)] {
        let entry = entry(index, vec![7; bytes]);
        log.append(vec![entry], must()).unwrap();
        stage.executor.run_until_idle();
    }
    let versions = wal_paths(&disk)
        .into_iter()
        .map(|path| disk.read_whole(&path)[4]);
    assert_eq!(versions.collect::<Vec<_>>()[..2], [3, 1]);
    assert!(state(&copy(&disk)).unwrap() == Snapshot::of(&log));
}
