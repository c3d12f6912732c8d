mod damage;
mod probe;
mod races;
mod writer;

use std::sync::atomic::Ordering;
use std::time::Duration;

use self::probe::Probe;
use self::writer::{Writer, dump};
use super::*;
use crate::database::tests::stage::{Stage, directory};
use crate::disk::vfs::{Fault, FaultFs, FaultOperation, FaultRule, MemFs, Vfs};
use crate::{Durability, WallMillis, WriteBatch};

const EROFS: i32 = 30;

fn follow_on(vfs: impl Vfs) -> Result<ReadOnlyDatabase, OpenError> {
    let seams = Stage::new(Arc::new(vfs)).seams;
    ReadOnlyDatabase::follow_with(directory(), &DatabaseOptions::for_tests(), &seams)
}

fn follow(vfs: impl Vfs) -> ReadOnlyDatabase {
    follow_on(vfs).unwrap()
}

/// Options under which nothing is flushed or rotated by itself.
fn large_files() -> DatabaseOptions {
    DatabaseOptions {
        wal_file_bytes: 1 << 20,
        scrub_interval: None,
        ..DatabaseOptions::default()
    }
}

fn assert_newest(writer: &Writer, reader: &mut ReadOnlyDatabase) {
    reader.refresh().unwrap();
    let history = writer.history.lock().unwrap();
    history.find(reader, history.acknowledged);
}

#[test]
fn readers_follow_every_kind_of_change_at_any_distance_and_write_nothing() {
    let disk = MemFs::new();
    let mut writer = Writer::new(disk.clone());
    let faults = FaultFs::over(disk);
    for operation in [
        FaultOperation::Create,
        FaultOperation::Write,
        FaultOperation::Sync,
        FaultOperation::Resize,
    ] {
        faults.fail_always(operation, "*", EROFS);
    }
    let mut readers = [1, 2, 5, 31].map(|distance| (distance, follow(faults.clone())));
    for step in 1..=100 {
        writer.run(1);
        for (distance, reader) in &mut readers {
            if step % *distance == 0 {
                assert_newest(&writer, reader);
                assert!(!reader.refresh().unwrap());
            }
        }
    }
}

#[test]
fn a_dropped_keyspace_leaves_the_list_and_its_old_view_stays() {
    let disk = MemFs::new();
    let writer = Writer::new(disk.clone());
    writer.write(Durability::Os);
    let mut reader = follow(disk);
    let old = reader.view("b").unwrap();
    assert!(writer.database.drop_keyspace("b").unwrap());
    assert!(reader.refresh().unwrap());
    assert_eq!(reader.keyspaces().collect::<Vec<_>>(), ["a"]);
    assert!(old.get(&writer::key(1)).unwrap().is_some());
}

#[test]
fn a_clone_keeps_its_state_until_it_is_refreshed() {
    let disk = MemFs::new();
    let mut writer = Writer::new(disk.clone());
    writer.run(1);
    let mut reader = follow(disk);
    let (mut old, before) = (reader.clone(), dump(&reader).unwrap());
    for _ in 0..10 {
        writer.run(1);
        assert!(reader.refresh().unwrap());
        assert_eq!(dump(&old).unwrap(), before);
    }
    assert!(old.refresh().unwrap());
    assert_eq!(dump(&old).unwrap(), dump(&reader).unwrap());
}

#[test]
fn a_database_that_was_opened_closed_can_follow_its_next_writer() {
    let disk = MemFs::new();
    let mut writer = Writer::new(disk.clone());
    writer.run(5);
    let seams = Stage::new(Arc::new(disk)).seams;
    let open = || ReadOnlyDatabase::open(directory(), &DatabaseOptions::default(), &seams);
    assert!(matches!(open(), Err(OpenError::Locked { .. })));
    writer.database.close().unwrap();
    let mut reader = open().unwrap();
    writer.restart();
    writer.run(5);
    assert_newest(&writer, &mut reader);
}

#[test]
fn a_refresh_reads_only_what_is_new() {
    let disk = MemFs::new();
    let writer = Writer::with(disk.clone(), large_files());
    for batch in 0..600 {
        writer.write(Durability::Os);
        if batch == 100 {
            writer.flush("a");
        }
    }
    let hooked = Probe::on(disk);
    let mut reader = follow(hooked.clone());
    let mut cost = || {
        reader.refresh().unwrap();
        let probe = hooked.hook();
        [&probe.bytes_read, &probe.tables_opened].map(|count| count.swap(0, Ordering::Relaxed))
    };
    assert!(matches!(cost(), [(200_000..), 1]));
    assert!(matches!(cost(), [0..32_000, 0]));
    writer.write(Durability::Os);
    assert!(matches!(cost(), [0..32_000, 0]));
    writer.flush("a");
    assert!(matches!(cost(), [0..64_000, 1]));
}

#[test]
fn a_frame_that_overwrites_a_witness_is_read() {
    let disk = MemFs::new();
    let writer = Writer::with(disk.clone(), large_files());
    let (keyspace, mut reader) = (writer.keyspace("a"), follow(disk));
    let write = |bytes: usize| {
        let batch = WriteBatch::of_put("key", vec![1; bytes]);
        let options = crate::WriteOptions::new(Durability::Always);
        keyspace.write_with(batch, options).unwrap();
        writer.stage.run();
    };
    // With frames of 88 bytes, 8 times 11, the log ends at a multiple of 4,096 within 512 frames.
    for count in 1..=513 {
        write(8);
        reader.refresh().unwrap();
        assert_eq!(reader.view("a").unwrap().sequence().get(), count);
    }
}

#[test]
fn a_batch_in_pieces_appears_when_its_last_piece_is_written() {
    let disk = MemFs::new();
    let writer = Writer::with(disk.clone(), large_files());
    let (keyspace, mut reader) = (writer.keyspace("a"), follow(disk.clone()));
    let value = vec![1; (16 << 20) + 8_192];
    keyspace.insert("key", &value).unwrap();
    // The log as it was while the last piece was written.
    let path = directory().join("000001.wal");
    let mut rest = Vec::new();
    disk.corrupt(&path, |bytes| rest = bytes.split_off((16 << 20) + 4_096))
        .unwrap();
    reader.refresh().unwrap();
    assert_eq!(reader.view("a").unwrap().get(b"key").unwrap(), None);
    disk.corrupt(&path, |bytes| bytes.extend(rest)).unwrap();
    reader.refresh().unwrap();
    assert!(reader.view("a").unwrap().get(b"key").unwrap().unwrap() == value);
}

#[test]
fn values_expire_without_a_refresh_and_unlogged_writes_appear_with_their_flush() {
    let writer = Writer::new(MemFs::new());
    let unlogged = writer.database.unlogged_keyspace("unlogged").unwrap();
    let mut batch = WriteBatch::new();
    let expiry = WallMillis::new(writer.database.now().get() + 500);
    batch.put_until("key", b"value", expiry);
    writer.keyspace("a").write(batch.clone()).unwrap();
    unlogged.write(batch).unwrap();
    let (options, seams) = (DatabaseOptions::default(), &writer.stage.seams);
    let mut reader = ReadOnlyDatabase::follow_with(directory(), &options, seams).unwrap();
    let has_key = |reader: &ReadOnlyDatabase| {
        ["a", "unlogged"].map(|name| reader.view(name).unwrap().get(b"key").unwrap().is_some())
    };
    assert_eq!(has_key(&reader), [true, false]);
    writer.stage.clock.advance(Duration::from_millis(500));
    assert_eq!(has_key(&reader), [false, false]);
    unlogged.flush();
    writer.stage.run();
    reader.refresh().unwrap();
    assert_eq!(has_key(&reader), [false, true]);
}

#[test]
fn a_reader_follows_a_jump_of_the_clock_once_the_writer_has_confirmed_it() {
    let writer = Writer::new(MemFs::new());
    let (now, day) = (writer.database.now().get(), Duration::from_hours(24));
    let keyspace = writer.keyspace("a");
    keyspace.insert_with_ttl("key", "value", day).unwrap();
    let (options, seams) = (DatabaseOptions::default(), &writer.stage.seams);
    let mut reader = ReadOnlyDatabase::follow_with(directory(), &options, seams).unwrap();
    let mut has_key = || {
        reader.refresh().unwrap();
        reader.view("a").unwrap().get(b"key").unwrap().is_some()
    };
    let in_two_days = WallMillis::new(now + 2 * 24 * 60 * 60 * 1_000);
    writer.stage.clock.set_wall(in_two_days);
    assert!(has_key());
    writer.database.confirm_clock();
    // The manifest gets the time with its next edit.
    writer.keyspace("b");
    assert!(!has_key());
}

#[test]
fn a_refresher_refreshes_at_its_interval_and_reports_failures_until_it_is_dropped() {
    let disk = MemFs::new();
    let writer = Writer::new(disk.clone());
    let faults = FaultFs::over(disk);
    let stage = Stage::new(Arc::new(faults.clone()));
    let options = DatabaseOptions::default();
    let reader = ReadOnlyDatabase::follow_with(directory(), &options, &stage.seams).unwrap();
    let refresher = reader.refresh_every(Duration::from_millis(100));
    let after = |millis| {
        stage.pass(Duration::from_millis(millis));
        refresher
            .latest()
            .map(|reader| dump(&reader).unwrap().len())
            .ok()
    };
    assert_eq!(after(0), Some(0));
    writer.write(Durability::Os);
    assert_eq!((after(99), after(1)), (Some(0), Some(2)));
    faults.add(FaultRule::once(None, 0, Fault::Errno(24)));
    assert_eq!((after(100), after(100)), (None, Some(2)));
    drop(refresher);
    assert_eq!(stage.executor.next_timer(), None);
}
