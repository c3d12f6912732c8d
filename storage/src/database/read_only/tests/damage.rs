//! Real damage, failed syncs and outdated views.

use std::path::Path;

use super::writer::{Writer, dump, key};
use super::{EROFS, assert_newest, follow, follow_on, large_files};
use crate::database::tests::stage::{Stage, directory};
use crate::disk::vfs::{Fault, FaultFs, FaultOperation, FaultRule, MemFs, Vfs};
use crate::keyspace::read_view::outdated::explain;
use crate::{Corruption, DatabaseOptions, Durability, OpenError, ReadOnlyDatabase, StorageError};

/// Flips a bit in the first place of the file that holds `text`.
fn flip(disk: &MemFs, path: &Path, text: &[u8]) {
    disk.flip(path, disk.offset_of(path, text));
}

/// Both a reader that is behind and a new one must name `path` as corrupt.
fn assert_corrupt(disk: &MemFs, reader: &mut ReadOnlyDatabase, path: &Path) {
    let before = dump(reader).unwrap();
    for error in [
        reader.refresh().unwrap_err(),
        follow_on(disk.clone()).unwrap_err(),
    ] {
        let is_named = matches!(&error, OpenError::Corruption(found) if found.path == *path);
        assert!(is_named, "{error}");
    }
    assert_eq!(dump(reader).unwrap(), before);
}

/// A reader that has seen one batch of a writer with one log file and one manifest.
fn begin() -> (MemFs, Writer, ReadOnlyDatabase) {
    let disk = MemFs::new();
    let writer = Writer::with(disk.clone(), large_files());
    writer.write(Durability::Always);
    let reader = follow(disk.clone());
    (disk, writer, reader)
}

#[test]
fn damage_to_synced_frames_is_no_torn_tail() {
    for restarts in [false, true] {
        let (disk, mut writer, mut reader) = begin();
        writer.write(Durability::Always);
        if restarts {
            writer.restart();
            writer.write(Durability::Os);
        }
        let path = &disk.paths_with(".wal")[0];
        flip(&disk, path, &key(2));
        assert_corrupt(&disk, &mut reader, path);
    }
}

#[test]
fn a_long_run_of_zeros_does_not_hide_that_tables_are_ahead_of_the_log() {
    let (disk, writer, mut reader) = begin();
    for _ in 0..250 {
        writer.write(Durability::Os);
    }
    writer.flush("a");
    let path = &disk.paths_with(".wal")[0];
    disk.corrupt(path, |bytes| bytes[2_000..40_000].fill(0))
        .unwrap();
    assert_corrupt(&disk, &mut reader, path);
}

#[test]
fn a_lost_log_file_with_unflushed_writes_is_corruption() {
    let (disk, mut writer, mut reader) = begin();
    for _ in 0..2 {
        writer.restart();
        writer.write(Durability::Always);
    }
    let logs = disk.paths_with(".wal");
    disk.remove(&logs[1]).unwrap();
    assert_corrupt(&disk, &mut reader, &logs[2]);
}

#[test]
fn a_damaged_header_of_the_newest_log_file_is_corruption() {
    let (disk, mut writer, mut reader) = begin();
    writer.restart();
    writer.write(Durability::Always);
    let path = &disk.paths_with(".wal")[1];
    flip(&disk, path, b"KWAL");
    assert_corrupt(&disk, &mut reader, path);
}

#[test]
fn a_lost_newest_log_file_is_corruption_at_open() {
    let (disk, writer, _) = begin();
    writer.database.close().unwrap();
    let path = &disk.paths_with(".wal")[0];
    disk.remove(path).unwrap();
    let error = follow_on(disk).unwrap_err();
    assert_eq!(error.to_string(), format!("{} is missing", path.display()));
}

#[test]
fn a_damaged_edit_and_a_lost_table_are_corruption() {
    let (disk, writer, mut reader) = begin();
    writer.flush("a");
    let (manifest, table) = (&disk.paths_with("MANIFEST")[0], &disk.paths_with(".sst")[0]);
    let aside = directory().join("aside");
    disk.rename(table, &aside).unwrap();
    assert_corrupt(&disk, &mut reader, table);
    disk.rename(&aside, table).unwrap();
    assert_newest(&writer, &mut reader);
    writer.keyspace("another");
    flip(&disk, manifest, b"another");
    assert_corrupt(&disk, &mut reader, manifest);
}

#[test]
fn a_damaged_table_is_corrupt_also_in_an_old_view() {
    let (disk, writer, mut reader) = begin();
    writer.flush("a");
    reader.refresh().unwrap();
    writer.flush("b");
    flip(&disk, &disk.paths_with(".sst")[0], &key(1));
    let read = reader.view("a").unwrap().get(&key(1));
    assert!(matches!(read, Err(StorageError::Corruption(_))), "{read:?}");
}

#[test]
fn an_old_view_reads_removed_tables_or_says_that_it_is_outdated() {
    let disk = MemFs::new();
    let mut writer = Writer::new(disk.clone());
    writer.run(13);
    let expected = dump(&follow(disk.clone())).unwrap();
    let open = |open_tables_max| {
        let options = DatabaseOptions {
            open_tables_max,
            block_cache_bytes: 0,
            ..DatabaseOptions::default()
        };
        let seams = Stage::on(&disk).seams;
        ReadOnlyDatabase::follow_with(directory(), &options, &seams).unwrap()
    };
    let (with_files, mut without) = (open(512), open(1));
    let tables = disk.paths_with(".sst");
    writer.run(46);
    assert!(tables.iter().all(|path| !disk.exists(path).unwrap()));
    assert_eq!(dump(&with_files).unwrap(), expected);
    assert!(matches!(dump(&without), Err(StorageError::Outdated)));
    let mut reads = expected
        .keys()
        .map(|(name, key)| without.view(name).unwrap().get(key));
    assert!(reads.any(|read| matches!(read, Err(StorageError::Outdated))));
    assert_newest(&writer, &mut without);
    // A table that the newest manifest names is lost, and no refresh helps.
    for path in disk.paths_with(".sst") {
        disk.remove(&path).unwrap();
    }
    assert!(matches!(dump(&without), Err(StorageError::Io(_))));
}

#[test]
fn a_mismatch_in_a_file_that_changes_in_place_is_corruption_until_the_manifest_moves_on() {
    let (_, writer, reader) = begin();
    let (origin, _) = reader.contents.live.as_ref().unwrap();
    let read = || {
        explain(
            Some(origin),
            Corruption::new("/data/pages", 0, "mismatch").into(),
        )
    };
    writer.write(Durability::Always);
    assert!(matches!(read(), StorageError::Corruption(_)));
    writer.flush("a");
    assert!(matches!(read(), StorageError::Outdated));
}

#[test]
fn a_failed_read_leaves_the_state_and_the_next_refresh_goes_on() {
    for skip in 0.. {
        let disk = MemFs::new();
        let mut writer = Writer::new(disk.clone());
        writer.run(2);
        let faults = FaultFs::over(disk);
        let mut reader = follow(faults.clone());
        writer.run(9);
        faults.add(FaultRule::once(None, skip, Fault::Errno(24)));
        let refreshed = reader.refresh();
        faults.clear();
        match refreshed {
            Ok(_) => return assert!(skip > 20),
            Err(error) => assert!(matches!(error, OpenError::Io { .. }), "{error}"),
        }
        assert_eq!(writer.history.lock().unwrap().find(&reader, 0), 2);
        assert_newest(&writer, &mut reader);
    }
}

#[test]
fn a_flush_that_the_writer_withdraws_loses_no_write() {
    let disk = MemFs::new();
    let faults = FaultFs::over(disk.clone());
    let writer = Writer::with(faults.clone(), large_files());
    writer.write(Durability::Always);
    faults.fail_once(FaultOperation::Sync, "MANIFEST-*", 5);
    writer.flush("a");
    let mut reader = follow(disk);
    assert!(!reader.view("a").unwrap().is_cached_only());
    // The next edit starts a manifest without the flush.
    writer.keyspace("another");
    assert_newest(&writer, &mut reader);
    assert!(reader.view("a").unwrap().is_cached_only());
}

#[test]
fn a_reader_does_not_go_back_with_a_writer_that_lost_writes() {
    let disk = MemFs::new();
    let faults = FaultFs::over(disk.clone());
    let mut writer = Writer::with(faults.clone(), large_files());
    writer.write(Durability::Always);
    writer.write(Durability::Os);
    // A reader that cannot sync has no proof of what it sees.
    let read_only = FaultFs::over(disk.clone());
    read_only.fail_always(FaultOperation::Sync, "*", EROFS);
    let mut reader = follow(read_only);
    let seen = dump(&reader).unwrap();
    assert_eq!(seen.len(), 4);
    // The sync at the close fails, and the second batch leaves the page cache.
    let lost = Fault::LostSync { errno: 5 };
    faults.add(FaultRule::once(Some(FaultOperation::Sync), 0, lost));
    writer.database.close().unwrap_err();
    let path = &disk.paths_with(".wal")[0];
    let durable = disk.durable_bytes(path).unwrap();
    disk.corrupt(path, |bytes| *bytes = durable).unwrap();
    writer.reopen();
    for _ in 0..2 {
        assert!(matches!(reader.refresh(), Err(OpenError::Replaced { .. })));
    }
    assert_eq!(dump(&reader).unwrap(), seen);
    assert_eq!(dump(&follow(disk)).unwrap().len(), 2);
}

#[test]
fn a_power_cut_takes_back_nothing_that_a_reader_has_seen() {
    let disk = MemFs::new();
    let writer = Writer::with(disk.clone(), large_files());
    writer.write(Durability::Always);
    let mut reader = follow(disk.clone());
    writer.write(Durability::Os);
    assert!(reader.refresh().unwrap());
    // The first outcome loses all that was not synced.
    let after = disk.crash_before(u64::MAX, &mut crate::testing::EveryCrash::new());
    assert_eq!(dump(&follow(after)).unwrap(), dump(&reader).unwrap());
}

#[test]
fn another_database_in_the_directory_is_not_followed() {
    let (disk, mut writer, mut reader) = begin();
    writer.database.close().unwrap();
    for path in disk.paths_with("") {
        disk.remove(&path).unwrap();
    }
    writer.restart();
    writer.write(Durability::Always);
    assert!(matches!(reader.refresh(), Err(OpenError::Replaced { .. })));
}
