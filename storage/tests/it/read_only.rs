//! Reading a database without write permission, as on a read-only mount.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;

use kelp_storage::{Database, DatabaseOptions, Inspection, OpenError, ReadOnlyDatabase, Seams};

use crate::process::{NOBODY, passed, ran_isolated, test_command_of};

const TEST: &str = "read_only::data_can_be_read_by_those_who_cannot_write";

/// The variable with the directory that the child reads; unset in the parent.
const DIRECTORY: &str = "KELP_READ_ONLY_TEST_DIRECTORY";

/// Reads the database as a user without write permission.
fn read_database(directory: &Path) -> String {
    let written = fs::write(directory.join("new"), "");
    assert_eq!(written.unwrap_err().kind(), ErrorKind::PermissionDenied);
    let seams = Seams::system().unwrap();
    let found = match ReadOnlyDatabase::open(directory, &DatabaseOptions::default(), &seams) {
        Err(OpenError::Locked { .. }) => return "it is open".to_owned(),
        found => found.unwrap(),
    };
    let view = found.view("test").unwrap();
    let values = [b"table", b"fresh"].map(|key| view.get(key).unwrap().unwrap());
    let inspection = Inspection::new(directory, seams.vfs).unwrap();
    let verified = inspection.verify().unwrap();
    assert_eq!(verified.faults, [""; 0]);
    format!("{values:?} and {} table", verified.tables)
}

/// Reads the database in a child process that does not run as root.
fn read_in_child(program: &Path, directory: &Path) -> String {
    let mut command = test_command_of(program, TEST);
    command.env(DIRECTORY, directory);
    if rustix::process::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    passed(&mut command)
}

fn allow(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[test]
fn data_can_be_read_by_those_who_cannot_write() {
    if let Some(directory) = std::env::var_os(DIRECTORY) {
        return println!("{}", read_database(Path::new(&directory)));
    }
    if ran_isolated(TEST) {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    allow(home.path(), 0o755);
    let (program, directory) = (home.path().join("program"), home.path().join("data"));
    fs::copy(std::env::current_exe().unwrap(), &program).unwrap();
    let seams = Seams::system().unwrap();
    let database = Database::open(&directory, DatabaseOptions::default(), seams).unwrap();
    let keyspace = database.keyspace("test").unwrap();
    let mut ingest = database.ingest(&keyspace).unwrap();
    ingest.add(b"table", b"1").unwrap();
    ingest.finish().unwrap();
    keyspace.insert("fresh", "2").unwrap();
    for file in fs::read_dir(&directory).unwrap() {
        allow(&file.unwrap().path(), 0o444);
    }
    allow(&directory, 0o555);

    assert!(read_in_child(&program, &directory).contains("it is open"));
    database.close().unwrap();
    drop((keyspace, database));
    let seen = read_in_child(&program, &directory);
    assert!(seen.contains("[b\"1\", b\"2\"] and 1 table"), "{seen}");
    allow(&directory, 0o755);
}
