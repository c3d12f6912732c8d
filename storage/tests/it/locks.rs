//! The locks of a directory, in a program that starts processes.

use std::process::Command;

use kelp_storage::seams::{RealFs, Vfs};

#[test]
fn a_child_that_is_being_started_keeps_no_lock() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, file) = (directory.path(), directory.path().join("LOCK"));
    let starter = std::thread::spawn(|| {
        for _ in 0..100 {
            Command::new("true").status().unwrap();
        }
    });
    while !starter.is_finished() {
        drop((
            RealFs.lock(&file).unwrap(),
            RealFs.lock_directory(directory).unwrap(),
        ));
        assert!(!RealFs.is_locked(&file).unwrap());
    }
    starter.join().unwrap();
}
