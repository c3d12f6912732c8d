//! A program at its limit of threads.

use std::os::unix::process::CommandExt as _;
use std::thread;
use std::time::Duration;

use kelp_storage::{Database, OpenError};
use rustix::process::{Resource, Rlimit, geteuid, getrlimit, setrlimit};

use crate::KINDS;
use crate::process::{NOBODY, passed, ran_isolated, test_command_of};

const TEST: &str = "thread_limit::an_open_database_works_without_further_threads";

fn allow_threads(is_allowed: bool) {
    let maximum = getrlimit(Resource::Nproc).maximum;
    let current = if is_allowed { maximum } else { Some(0) };
    setrlimit(Resource::Nproc, Rlimit { current, maximum }).unwrap();
    assert_eq!(thread::Builder::new().spawn(|| ()).is_ok(), is_allowed);
}

#[test]
fn an_open_database_works_without_further_threads() {
    if geteuid().is_root() {
        // The limit does not hold for root. This path needs no right to enter the program's folder.
        passed(
            test_command_of("/proc/self/exe".as_ref(), TEST)
                .uid(NOBODY)
                .env_remove("TMPDIR"),
        );
        return;
    }
    if ran_isolated(TEST) {
        return;
    }
    for (kind, is_limited_at_close) in KINDS.into_iter().zip([true, false, true]) {
        let directory = tempfile::tempdir().unwrap();
        let builder = || Database::builder(&directory).memtable_bytes(64 << 10);
        let database = builder().open().unwrap();
        let (keyspace, mut keys) = (
            database.keyspace_with("data", kind.into()).unwrap(),
            0_u32..,
        );
        for is_allowed in [false, !is_limited_at_close] {
            allow_threads(is_allowed);
            for key in keys.by_ref().take(500) {
                keyspace.insert(key.to_be_bytes(), [7; 1_000]).unwrap();
            }
            keyspace.compact().unwrap();
        }
        database.close().unwrap();

        allow_threads(false);
        let refused = builder().open().unwrap_err();
        assert!(refused.to_string().contains("start a thread"), "{refused}");
        let reader = builder().open_read_only().unwrap();
        let latest = reader.refresh_every(Duration::ZERO).latest();
        assert!(matches!(latest, Err(OpenError::Io { .. })));

        allow_threads(true);
        let keyspace = builder()
            .open()
            .unwrap()
            .keyspace_with("data", kind.into())
            .unwrap();
        assert_eq!(keyspace.len().unwrap(), 1_000);
    }
}
