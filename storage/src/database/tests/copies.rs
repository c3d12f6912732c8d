//! Checkpoints, read-only databases and repair.

use std::collections::HashSet;
use std::path::Path;

use super::stage::{Stage, directory};
use super::*;
use crate::base::direction::Direction;
use crate::base::event::Event;
use crate::crash_driver::Crashes;
use crate::database::inspect::Inspection;
use crate::disk::vfs::MemFs;
use crate::entries::batch::WriteBatch;

fn put(keyspace: &Keyspace, key: u32) {
    keyspace.put_one(key.to_be_bytes().to_vec(), vec![7; 100]);
}

fn count(view: &ReadView) -> usize {
    view.scan_all(Direction::Forward)
        .map(Result::unwrap)
        .count()
}

#[test]
fn a_checkpoint_is_a_point_in_time_copy() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let (flushed, fresh) = (
        database.keyspace("flushed").unwrap(),
        database.keyspace("fresh").unwrap(),
    );
    let log = database.log(LogNumber::new(1)).unwrap();
    log.append_one(0, "first");
    for key in 0..100 {
        put(&flushed, key);
        stage.executor.run_until_idle();
    }
    put(&fresh, 1);
    let target = Path::new("/checkpoint");
    database.checkpoint(target).unwrap();
    let again = database.checkpoint(target);
    assert!(
        matches!(again, Err(StorageError::Io(_))),
        "it is there already"
    );
    for key in 100..200 {
        put(&flushed, key);
        put(&fresh, key);
        stage.executor.run_until_idle();
    }
    database.close();
    let copy = Database::open(target, DatabaseOptions::for_tests(), stage.seams.clone()).unwrap();
    assert_eq!(count(&copy.keyspace("flushed").unwrap().view()), 100);
    assert_eq!(count(&copy.keyspace("fresh").unwrap().view()), 1);
    let log = copy.log(LogNumber::new(1)).unwrap();
    assert_eq!(log.last().unwrap().index.get(), 0);
    put(&copy.keyspace("fresh").unwrap(), 2);
    stage.executor.run_until_idle();
    let database = stage.open().unwrap();
    assert_eq!(count(&database.keyspace("flushed").unwrap().view()), 200);
}

#[test]
fn a_checkpoint_ends_also_when_a_file_of_the_log_has_just_begun() {
    let (stage, database) = Stage::opened();
    let keyspace = database.keyspace("test").unwrap();
    let mut files = HashSet::new();
    for key in 0..60 {
        put(&keyspace, key);
        stage.executor.run_until_idle();
        files.insert(database.metrics().wal_files);
        let target = PathBuf::from(format!("/checkpoint-{key}"));
        database.checkpoint(&target).unwrap();
    }
    assert!(files.len() > 1, "the log went through several files");
}

#[test]
fn listeners_receive_background_events() {
    let (stage, database) = Stage::opened();
    let keyspace = database.keyspace("test").unwrap();
    let heard = Arc::new(Mutex::new(Vec::new()));
    let (events, reader) = (Arc::clone(&heard), keyspace.clone());
    database.on_event(Arc::new(move |event| {
        assert!(reader.view().get(&0_u32.to_be_bytes()).unwrap().is_some());
        events.lock().unwrap().push(event.clone());
    }));
    for key in 0..200 {
        put(&keyspace, key);
        stage.executor.run_until_idle();
    }
    let mut ingest = database.ingest(&keyspace).unwrap();
    ingest.add(&1_000_u32.to_be_bytes(), b"value").unwrap();
    stage.flush(&keyspace);
    ingest.finish().unwrap();
    let (heard, metrics) = (heard.lock().unwrap(), database.metrics());
    let (mut flushed, mut merged, mut ingested) = (0, 0, 0);
    for event in &*heard {
        match event {
            Event::Flushed { bytes, .. } => flushed += bytes,
            Event::Compacted { written_bytes, .. } => merged += written_bytes,
            Event::Ingested { .. } => ingested += 1,
            Event::Stalled { .. } => panic!("nobody had to wait"),
        }
    }
    assert_eq!(flushed, metrics.flush_bytes);
    assert_eq!(merged, metrics.compaction_written_bytes);
    assert!(merged > 0 && ingested == 1);
}

#[test]
fn a_read_only_open_writes_nothing() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let (logged, own) = (
        database.keyspace("logged").unwrap(),
        database.unlogged_keyspace("own").unwrap(),
    );
    for key in 0..100 {
        put(&logged, key);
        put(&own, key);
        stage.executor.run_until_idle();
    }
    stage.flush(&own);
    let options = DatabaseOptions::for_tests();
    let open_read_only = || ReadOnlyDatabase::open(directory(), &options, &stage.seams);
    assert!(matches!(open_read_only(), Err(OpenError::Locked { .. })));
    let killed = disk.kill_clone();
    let killed_stage = Stage::new(Arc::new(killed.clone()));
    let before = killed.files();
    let found = ReadOnlyDatabase::open(directory(), &options, &killed_stage.seams).unwrap();
    assert_eq!(found.keyspaces().collect::<Vec<_>>(), ["logged", "own"]);
    for name in ["logged", "own"] {
        assert_eq!(count(&found.view(name).unwrap()), 100, "{name}");
    }
    assert!(found.view("other").is_none());
    assert!(killed.files() == before, "no file has changed");

    let mut lines = Vec::new();
    let mut say = |line: String| -> Result<(), OpenError> {
        lines.push(line);
        Ok(())
    };
    let inspection = Inspection::new(directory(), Arc::new(killed.clone())).unwrap();
    inspection.wal(&mut say).unwrap();
    inspection.manifest(&mut say).unwrap();
    let tables = killed.table_names();
    inspection.table(&tables[0], &mut say).unwrap();
    for expected in [
        "put \\x00\\x00\\x00c (100 bytes)",
        "is \"logged\"",
        "joins level 0",
        "Put number",
    ] {
        assert!(
            lines.iter().any(|line| line.contains(expected)),
            "{expected}"
        );
    }
    let verified = inspection.verify().unwrap();
    assert_eq!((verified.tables, verified.faults.len()), (tables.len(), 0));
    killed.flip(&directory().join(&tables[0]), 3);
    let verified = inspection.verify().unwrap();
    assert_eq!(
        (verified.tables, verified.faults.len()),
        (tables.len() - 1, 1)
    );
}

/// Jobs run on threads, since a repair writes more than fits in the memtables.
pub(super) fn repairing(disk: &MemFs) -> Seams {
    Stage::threaded(Arc::new(disk.clone())).seams
}

#[test]
fn a_repair_saves_intact_data_and_reports_losses() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let (tables, fresh) = (
        database.keyspace("tables").unwrap(),
        database.keyspace("fresh").unwrap(),
    );
    for key in 0..200 {
        put(&tables, key);
        stage.executor.run_until_idle();
    }
    stage.flush(&tables);
    put(&fresh, 1);
    put(&fresh, 2);
    database.close();
    drop((tables, fresh, database));
    let options = DatabaseOptions::for_tests();
    let whole = disk.kill_clone();
    let lost = Database::repair(directory(), options.clone(), &repairing(&whole)).unwrap();
    assert_eq!(lost, Vec::<String>::new());

    let table = &disk.table_names()[0];
    disk.flip(&directory().join(table), 20);
    // A repair that is interrupted at any point is finished by the next one.
    let before = disk.kill_clone();
    let repair = || Database::repair(directory(), options.clone(), &repairing(&disk)).unwrap();
    let (_, images) = Crashes::POWER_CUT_AND_KILL.during(&disk, 1, repair);
    assert!(images.len() > 10);
    for image in images.into_iter().chain([before, disk.kill_clone()]) {
        let check = |seams| {
            let database = Database::open(directory(), options.clone(), seams)?;
            assert_eq!(count(&database.keyspace("fresh").unwrap().view()), 2);
            Ok::<_, OpenError>(database)
        };
        // No intermediate state opens as an empty database.
        drop(check(repairing(&image.kill_clone())));
        let seams = repairing(&image);
        match Database::repair(directory(), options.clone(), &seams) {
            Ok(lost) => assert!(lost[0].starts_with(table.as_str()), "{lost:?}"),
            Err(RepairError::Earlier(_)) => {}
            Err(other) => panic!("{other:?}"),
        }
        let database = check(seams).unwrap();
        let left = count(&database.keyspace("tables").unwrap().view());
        assert!(left > 0 && left < 200, "{left} are left");
        assert!(image.exists(&directory().join("lost").join(table)).unwrap());
    }
}

#[test]
fn a_database_without_tables_is_not_taken_for_a_new_one_when_current_is_lost() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let keyspace = database.keyspace("test").unwrap();
    put(&keyspace, 1);
    database.close();
    drop((keyspace, database));
    disk.remove(&directory().join("CURRENT")).unwrap();
    let refused = stage.open().unwrap_err().to_string();
    assert!(refused.contains("CURRENT"), "{refused}");
    let options = DatabaseOptions::for_tests();
    let lost = Database::repair(directory(), options.clone(), &repairing(&disk)).unwrap();
    assert_eq!(lost.len(), 1, "{lost:?}");
    let database = Database::open(directory(), options, repairing(&disk)).unwrap();
    assert_eq!(count(&database.keyspace("test").unwrap().view()), 1);
}

/// A database whose one keyspace has one key in a table.
fn with_a_table(stage: &Stage) -> (Database, Keyspace) {
    let database = stage.open().unwrap();
    let keyspace = database.keyspace("test").unwrap();
    put(&keyspace, 1);
    stage.flush(&keyspace);
    (database, keyspace)
}

#[test]
fn without_current_a_repair_takes_the_newest_manifest() {
    for damage in ["lost", "damaged"] {
        let disk = MemFs::new();
        let stage = Stage::new(Arc::new(disk.clone()));
        let (database, keyspace) = with_a_table(&stage);
        put(&keyspace, 2);
        database.close();
        drop((keyspace, database));
        let current = directory().join("CURRENT");
        if damage == "lost" {
            disk.remove(&current).unwrap();
        } else {
            disk.flip(&current, 3);
        }
        let inspection = Inspection::new(directory(), Arc::new(disk.clone())).unwrap();
        let refused = inspection.verify().unwrap_err().to_string();
        assert!(refused.contains("CURRENT"), "{refused}");
        let options = DatabaseOptions::for_tests();
        let lost = Database::repair(directory(), options.clone(), &repairing(&disk)).unwrap();
        assert_eq!(lost.len(), 1, "{lost:?}");
        assert!(lost[0].contains("taken instead: MANIFEST"), "{lost:?}");
        let database = Database::open(directory(), options, repairing(&disk)).unwrap();
        assert_eq!(count(&database.keyspace("test").unwrap().view()), 2);
    }
}

#[test]
fn a_replica_is_not_repaired() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let log = database.log(LogNumber::new(1)).unwrap();
    log.append_one(0, "entry");
    stage.idle();
    database.close();
    drop((log, database));
    let options = DatabaseOptions::for_tests();
    let refused = Database::repair(directory(), options, &repairing(&disk));
    assert!(matches!(refused, Err(RepairError::Replica(_))));
    assert!(stage.open().is_ok(), "it is as it was");
}

#[test]
fn a_repair_goes_on_without_the_only_table_of_a_keyspace() {
    let disk = MemFs::new();
    let stage = Stage::new(Arc::new(disk.clone()));
    let (database, _keyspace) = with_a_table(&stage);
    // The manifest of a checkpoint names tables in edits of their own.
    let copy = PathBuf::from("/copy");
    database.checkpoint(&copy).unwrap();
    let names = disk.list(&copy).unwrap();
    let is_table =
        |name: &&String| crate::disk::file_number::FileNumber::from_sstable_name(name).is_some();
    let table = names.iter().find(is_table).unwrap();
    disk.flip(&copy.join(table), 20);
    let options = DatabaseOptions::for_tests();
    let lost = Database::repair(&copy, options.clone(), &repairing(&disk)).unwrap();
    assert!(lost[0].starts_with(table.as_str()), "{lost:?}");
    let database = Database::open(&copy, options, repairing(&disk)).unwrap();
    assert_eq!(count(&database.keyspace("test").unwrap().view()), 0);
}

#[test]
fn a_listener_that_writes_is_refused_before_it_waits_for_its_own_thread() {
    let (stage, database) = Stage::opened();
    let keyspace = database.keyspace("test").unwrap();
    let refused = Arc::new(Mutex::new(None));
    let (reported, writer) = (Arc::clone(&refused), keyspace.clone());
    database.on_event(Arc::new(move |_| {
        let mut refused = reported.lock().unwrap();
        for key in 0..100_000_u32 {
            if refused.is_some() {
                return;
            }
            let batch = WriteBatch::of_put(key.to_be_bytes().to_vec(), vec![7; 1_000]);
            *refused = writer.write(batch).err();
        }
    }));
    put(&keyspace, 1);
    stage.flush(&keyspace);
    let refused = refused.lock().unwrap();
    assert!(
        matches!(*refused, Some(StorageError::Stalled)),
        "{refused:?}"
    );
}

#[test]
fn readers_and_a_repair_say_that_there_is_no_database_and_leave_nothing() {
    let disk = MemFs::new();
    let (seams, options) = (repairing(&disk), DatabaseOptions::for_tests());
    disk.create_dir_all(Path::new("/empty")).unwrap();
    disk.create_dir_all(Path::new("/other")).unwrap();
    disk.create(Path::new("/other/letter")).unwrap();
    let files = disk.files();
    for (path, cause) in [
        ("/missing", "there is no database"),
        ("/empty", "there is no database"),
        ("/other", "holds letter but no IDENTITY"),
    ] {
        let path = Path::new(path);
        for text in [
            ReadOnlyDatabase::open(path, &options, &seams)
                .unwrap_err()
                .to_string(),
            ReadOnlyDatabase::follow_with(path, &options, &seams)
                .unwrap_err()
                .to_string(),
            Database::repair(path, options.clone(), &seams)
                .unwrap_err()
                .to_string(),
        ] {
            assert!(text.contains(cause), "{text}");
        }
    }
    assert_eq!(disk.files(), files);
}
