//! Locking, ownership and validation of a directory at open.

use super::*;

#[test]
fn a_second_open_of_one_real_directory_is_refused() {
    let real = tempfile::tempdir().unwrap();
    let stage = Stage::new(Arc::new(RealFs));
    let open =
        |path: &Path| Database::open(path, DatabaseOptions::for_tests(), stage.seams.clone());
    let database = open(real.path()).unwrap();
    let sideways = real
        .path()
        .join("..")
        .join(real.path().file_name().unwrap());
    assert!(matches!(open(&sideways), Err(OpenError::Locked { .. })));
    drop(database);
    open(&sideways).unwrap();
}

#[test]
#[expect(clippy::disallowed_methods, reason = "this is the operator's shell")]
fn a_directory_stays_locked_without_its_lock_file() {
    let real = tempfile::tempdir().unwrap();
    let (first, moved) = (real.path().join("first"), real.path().join("moved"));
    let (stage, options) = (Stage::new(Arc::new(RealFs)), DatabaseOptions::for_tests());
    let open = |path: &Path| Database::open(path, options.clone(), stage.seams.clone());
    let database = open(&first).unwrap();
    let folder = |name: &str| crate::BackupFolder::new(Arc::new(RealFs), &real.path().join(name));
    let backup_lock = folder("backup").prepare().unwrap();

    // Under another path, the process does not recognise its own locks.
    for (old, new) in [("first", "moved"), ("backup", "other")] {
        std::fs::remove_file(real.path().join(old).join("LOCK")).unwrap();
        std::fs::rename(real.path().join(old), real.path().join(new)).unwrap();
    }
    let read_only = ReadOnlyDatabase::open(&moved, &options, &stage.seams);
    assert!(matches!(read_only, Err(OpenError::Locked { .. })));
    assert!(matches!(open(&moved), Err(OpenError::Locked { .. })));
    let second = folder("other").prepare();
    assert!(matches!(second, Err(crate::BackupError::Busy(_))));

    std::fs::rename(&moved, &first).unwrap();
    drop((database, backup_lock));
    folder("other").prepare().unwrap();
    // As by `flock DIRECTORY COMMAND`.
    let wrapper = std::fs::File::open(&first).unwrap();
    wrapper.lock().unwrap();
    open(&first).unwrap();
}

#[test]
fn each_directory_that_an_open_makes_is_durable_in_the_one_above_it() {
    let disk = || {
        let disk = MemFs::new();
        disk.create_dir_all(Path::new("/there")).unwrap();
        FaultFs::over(disk)
    };
    let open = |faults: &FaultFs| {
        let stage = Stage::new(Arc::new(faults.clone()));
        let path = Path::new("/there/above/data");
        Database::open(path, DatabaseOptions::for_tests(), stage.seams).map(drop)
    };
    for above in ["/there", "/there/above"] {
        let faults = disk();
        let name = Path::new(above).file_name().unwrap();
        faults.fail_once(FaultOperation::Sync, &name.to_string_lossy(), 5);
        let refused = open(&faults).unwrap_err();
        assert!(matches!(refused, OpenError::Io { path, .. } if path == Path::new(above)));
    }
    open(&disk()).unwrap();
}

#[test]
fn a_directory_with_other_files_is_refused_and_not_changed() {
    let disk = MemFs::new();
    disk.create_dir_all(directory()).unwrap();
    for name in ["000001.wal", "notes.txt"] {
        let path = directory().join(name);
        disk.create(&path).unwrap();
        let refused = Stage::on(&disk).open().unwrap_err();
        assert!(matches!(refused, OpenError::NotADatabase { file, .. } if file == name));
        assert_eq!(disk.list(directory()).unwrap(), [name]);
        disk.remove(&path).unwrap();
    }
    Stage::new(Arc::new(disk)).open().unwrap();
}

#[test]
fn a_directory_of_before_the_catalog_gets_one() {
    let disk = MemFs::new();
    drop(Stage::on(&disk).open().unwrap());
    for name in ["CURRENT", "MANIFEST-000001"] {
        disk.remove(&directory().join(name)).unwrap();
    }
    drop(Stage::on(&disk).open().unwrap());
    let names = disk.list(directory()).unwrap();
    for name in ["CURRENT", "MANIFEST-000001"] {
        assert!(names.iter().any(|found| found == name), "{names:?}");
    }
}

#[test]
fn a_directory_with_a_damaged_manifest_is_refused_and_not_changed() {
    let disk = MemFs::new();
    drop(Stage::on(&disk).open().unwrap());
    let path = directory().join("MANIFEST-000001");
    disk.flip(&path, 70);
    let mut names = disk.list(directory()).unwrap();
    let refused = Stage::on(&disk).open().unwrap_err();
    assert!(matches!(&refused, OpenError::Corruption(found) if found.path == path));
    names.push("QUARANTINE".to_owned());
    assert_eq!(disk.list(directory()).unwrap(), names);
}

#[test]
fn a_directory_is_bound_to_one_owner_for_ever() {
    let (stage, database) = Stage::opened();
    assert_eq!(database.owner(), None);
    for refused in [database.bind(b""), database.bind(&[1; 1025])] {
        assert!(matches!(refused, Err(StorageError::TooLarge { .. })));
    }
    database.bind(b"node 1 of some cluster").unwrap();
    database.bind(b"node 1 of some cluster").unwrap();
    drop(database);
    let database = stage.open().unwrap();
    assert_eq!(database.owner().unwrap(), "node 1 of some cluster");
    let refused = database.bind(b"node 2").unwrap_err();
    assert!(
        matches!(refused, StorageError::OwnedByAnother { found } if found == "node 1 of some cluster")
    );
}

#[test]
fn limits_are_refused_before_anything_is_written() {
    let (_stage, database) = Stage::opened();
    for number in 0..48 {
        database.log_of(number);
    }
    database.log_of(47);
    assert!(matches!(
        database.log(LogNumber::new(48)),
        Err(StorageError::TooLarge { .. })
    ));
    let first = database.unlogged_keyspace("state").unwrap();
    assert_eq!(
        first.name(),
        database.unlogged_keyspace("state").unwrap().name()
    );
    assert!(database.admission_open());
    assert_eq!(database.directory(), directory());
}

#[test]
fn files_that_hold_nothing_are_removed_at_open() {
    let disk = MemFs::new();
    for _ in 0..5 {
        let (stage, database) = Stage::opened_on(&disk);
        stage.run();
        database.close().unwrap();
    }
    let database = Stage::on(&disk).open().unwrap();
    let names = disk.list(directory()).unwrap();
    assert_eq!(
        names,
        [
            "CURRENT",
            "HARDSTATE",
            "IDENTITY",
            "LOCK",
            "MANIFEST-000001"
        ],
        "nothing was ever appended"
    );
    drop(database);
}
