//! Checkpoints, read-only databases and repair.

use std::assert_matches;
use std::collections::HashSet;

use super::shorthand::scan;
use super::*;
use crate::base::event::Event;
use crate::crash_driver::Crashes;
use crate::database::inspect::Inspection;
use crate::disk::file_number::FileNumber;
use crate::keyspace::read_view::ReadView;

fn put(keyspace: &Keyspace, key: u32) {
    keyspace.put_one(key.to_be_bytes().to_vec(), vec![7; 100]);
}

#[track_caller]
pub(super) fn assert_has_line(lines: &[String], expected: &str) {
    let has = |line: &String| line.contains(expected);
    assert!(lines.iter().any(has), "{expected} in {lines:#?}");
}

fn count(view: &ReadView) -> usize {
    scan(view, Direction::Forward).len()
}

#[test]
fn a_checkpoint_is_a_point_in_time_copy() {
    let (stage, database) = Stage::opened();
    let [flushed, fresh] = ["flushed", "fresh"].map(|name| database.keyspace(name).unwrap());
    let log = database.log_of(1);
    log.append_one(0, "first");
    for key in 0..100 {
        put(&flushed, key);
        stage.run();
    }
    put(&fresh, 1);
    let target = Path::new("/checkpoint");
    database.checkpoint_to(target).unwrap();
    let again = database.checkpoint_to(target);
    assert_matches!(again, Err(StorageError::Io(_)), "it is there already");
    for key in 100..200 {
        put(&flushed, key);
        put(&fresh, key);
        stage.run();
    }
    database.close().unwrap();
    let copy = Database::open(target, DatabaseOptions::for_tests(), stage.seams.clone()).unwrap();
    assert_eq!(count(&copy.keyspace("flushed").unwrap().view()), 100);
    assert_eq!(count(&copy.keyspace("fresh").unwrap().view()), 1);
    let log = copy.log_of(1);
    assert_eq!(log.last().unwrap().index.get(), 0);
    put(&copy.keyspace("fresh").unwrap(), 2);
    stage.run();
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
        stage.run();
        files.insert(database.metrics().wal_files);
        let target = PathBuf::from(format!("/checkpoint-{key}"));
        database.checkpoint_to(&target).unwrap();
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
        stage.run();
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
    let logged = database.keyspace("logged").unwrap();
    let own = database.unlogged_keyspace("own").unwrap();
    for key in 0..100 {
        put(&logged, key);
        put(&own, key);
        stage.run();
    }
    stage.flush(&own);
    let options = DatabaseOptions::for_tests();
    let open_read_only = || ReadOnlyDatabase::open(directory(), &options, &stage.seams);
    assert_matches!(open_read_only(), Err(OpenError::Locked { .. }));
    let killed = disk.kill_clone();
    let killed_stage = Stage::on(&killed);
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
        assert_has_line(&lines, expected);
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

fn repair(disk: &MemFs, path: &Path) -> Result<Vec<String>, RepairError> {
    Database::repair(path, DatabaseOptions::for_tests(), &repairing(disk))
}

/// Repairs the database at `path`. Returns the losses, and the count of keys in its keyspace.
fn repair_and_count(disk: &MemFs, path: &Path) -> (Vec<String>, usize) {
    let lost = repair(disk, path).unwrap();
    let database = Database::open(path, DatabaseOptions::for_tests(), repairing(disk)).unwrap();
    (lost, count(&database.keyspace("test").unwrap().view()))
}

#[test]
fn a_repair_saves_intact_data_and_reports_losses() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let [tables, fresh] = ["tables", "fresh"].map(|name| database.keyspace(name).unwrap());
    for key in 0..200 {
        put(&tables, key);
        stage.run();
    }
    stage.flush(&tables);
    put(&fresh, 1);
    put(&fresh, 2);
    database.close().unwrap();
    drop((tables, fresh, database));
    let options = DatabaseOptions::for_tests();
    let lost = repair(&disk.kill_clone(), directory()).unwrap();
    assert_eq!(lost, Vec::<String>::new());

    let table = &disk.table_names()[0];
    disk.flip(&directory().join(table), 20);
    // A repair that is interrupted at any point is finished by the next one.
    let before = disk.kill_clone();
    let work = || repair(&disk, directory()).unwrap();
    let (_, images) = Crashes::POWER_CUT_AND_KILL.during(&disk, 1, work);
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
    database.close().unwrap();
    drop((keyspace, database));
    disk.remove(&directory().join("CURRENT")).unwrap();
    let refused = stage.open().unwrap_err().to_string();
    assert!(refused.contains("CURRENT"), "{refused}");
    let (lost, left) = repair_and_count(&disk, directory());
    assert_eq!(lost.len(), 1, "{lost:?}");
    assert_eq!(left, 1);
}

/// A database whose one keyspace has one key in a table.
fn with_a_table() -> Fixture {
    let fixture = Fixture::with(DatabaseOptions::for_tests(), KeyspaceOptions::default());
    put(&fixture, 1);
    fixture.settle();
    fixture
}

#[test]
fn without_current_a_repair_takes_the_newest_manifest() {
    for damage in ["lost", "damaged"] {
        let fixture = with_a_table();
        put(&fixture, 2);
        fixture.database.close().unwrap();
        let disk = fixture.disk.clone();
        drop(fixture);
        let current = directory().join("CURRENT");
        if damage == "lost" {
            disk.remove(&current).unwrap();
        } else {
            disk.flip(&current, 3);
        }
        let inspection = Inspection::new(directory(), Arc::new(disk.clone())).unwrap();
        let refused = inspection.verify().unwrap_err().to_string();
        assert!(refused.contains("CURRENT"), "{refused}");
        let (lost, left) = repair_and_count(&disk, directory());
        assert_eq!(lost.len(), 1, "{lost:?}");
        assert!(lost[0].contains("taken instead: MANIFEST"), "{lost:?}");
        assert_eq!(left, 2);
    }
}

#[test]
fn a_replica_is_not_repaired() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let log = database.log_of(1);
    log.append_one(0, "entry");
    stage.idle();
    database.close().unwrap();
    drop((log, database));
    let refused = repair(&disk, directory());
    assert_matches!(refused, Err(RepairError::Replica(_)));
    assert!(stage.open().is_ok(), "it is as it was");
}

#[test]
fn a_repair_goes_on_without_the_only_table_of_a_keyspace() {
    let Fixture { disk, database, .. } = with_a_table();
    // The manifest of a checkpoint names tables in edits of their own.
    let copy = PathBuf::from("/copy");
    database.checkpoint_to(&copy).unwrap();
    let names = disk.list(&copy).unwrap();
    let is_table = |name: &&String| FileNumber::from_sstable_name(name).is_some();
    let table = names.iter().find(is_table).unwrap();
    disk.flip(&copy.join(table), 20);
    let (lost, left) = repair_and_count(&disk, &copy);
    assert!(lost[0].starts_with(table.as_str()), "{lost:?}");
    assert_eq!(left, 0);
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
    assert_matches!(*refused, Some(StorageError::Stalled));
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
        let opened = ReadOnlyDatabase::open(path, &options, &seams).unwrap_err();
        let followed = ReadOnlyDatabase::follow_with(path, &options, &seams).unwrap_err();
        let repaired = repair(&disk, path).unwrap_err().to_string();
        for text in [opened.to_string(), followed.to_string(), repaired] {
            assert!(text.contains(cause), "{text}");
        }
    }
    assert_eq!(disk.files(), files);
}
