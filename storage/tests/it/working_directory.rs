//! A database opened by a relative path keeps working after a change of the working directory. The
//! test is isolated, because that change affects the whole process.

use std::env::set_current_dir;
use std::path::Path;

use kelp_storage::raft::Reserve;
use kelp_storage::{Database, DatabaseOptions, ReadOnlyDatabase, Seams};

use crate::process::ran_isolated;

#[test]
fn a_relative_path_holds_after_a_change_of_the_working_directory() {
    if ran_isolated(
        "working_directory::a_relative_path_holds_after_a_change_of_the_working_directory",
    ) {
        return;
    }
    let (home, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    set_current_dir(home.path()).unwrap();
    let seams = Seams::system().unwrap();
    let options = DatabaseOptions {
        // Forces files to be reopened constantly.
        open_tables_max: 1,
        block_cache_bytes: 0,
        wal_file_bytes: 1 << 16,
        memtable_bytes: 1 << 14,
        table_bytes: 1 << 14,
        ..DatabaseOptions::default()
    };
    let relative = Path::new("data");
    let database = Database::open(relative, options.clone(), seams.clone()).unwrap();
    let keyspace = database.keyspace("test").unwrap();
    let reserve = Reserve::new(seams.vfs.clone(), relative, 4_096);
    for round in 0..4_u8 {
        set_current_dir(if round % 2 == 0 { &elsewhere } else { &home }).unwrap();
        for number in 0..200_u8 {
            keyspace.insert([round, number], [number; 1_000]).unwrap();
        }
        for number in 0..200_u8 {
            let found = keyspace.view().get(&[round / 2, number]).unwrap();
            assert_eq!(found.unwrap(), vec![number; 1_000]);
        }
    }
    set_current_dir(&elsewhere).unwrap();
    reserve.hold().unwrap();
    assert!(home.path().join("data/RESERVE").exists());
    assert!(database.directory().join("IDENTITY").exists());
    drop(keyspace);
    drop(database);
    assert_eq!(elsewhere.path().read_dir().unwrap().count(), 0);
    set_current_dir(&home).unwrap();
    let database = ReadOnlyDatabase::open(relative, &options, &seams).unwrap();
    set_current_dir(&elsewhere).unwrap();
    let view = database.view("test").unwrap();
    assert_eq!(view.get(&[3, 199]).unwrap().unwrap(), vec![199; 1_000]);
}
