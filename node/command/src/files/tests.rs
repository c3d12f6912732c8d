//! The command line's files: bounded reads, atomic replacement, exclusive locks.

use super::*;

#[test]
fn a_file_over_the_limit_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    write_atomically(&path, b"12345").unwrap();
    assert_eq!(read(&path, 5).unwrap(), b"12345");
    assert_eq!(
        read(&path, 4).unwrap_err().kind(),
        io::ErrorKind::FileTooLarge
    );
}

#[test]
fn an_atomic_write_leaves_nothing_beside_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    write_atomically(&path, b"old").unwrap();
    write_atomically(&path, b"new").unwrap();
    assert_eq!(read(&path, 10).unwrap(), b"new");
    assert_eq!(list(directory.path()).unwrap(), ["file"]);
}

#[test]
fn a_lock_is_held_by_one_until_it_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("LOCK");
    let held = lock(&path).unwrap();
    assert!(held.is_some());
    assert!(lock(&path).unwrap().is_none());
    drop(held);
    // A child that another test is starting holds a copy of the file until its `exec`.
    let start = std::time::Instant::now();
    while lock(&path).unwrap().is_none() {
        assert!(start.elapsed().as_secs() < 60, "the file stays locked");
        std::thread::yield_now();
    }
}

#[test]
fn the_tail_of_a_long_file_is_its_end() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log");
    write_atomically(&path, b"first\nlast\n").unwrap();
    assert_eq!(read_tail(&path, 5).unwrap(), b"last\n");
    assert_eq!(read_tail(&path, 100).unwrap(), b"first\nlast\n");
}

#[test]
fn an_empty_directory_is_as_good_as_a_new_one() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("out");
    create_empty_directory(&path).unwrap();
    create_empty_directory(&path).unwrap();
    write_atomically(&path.join("file"), b"1").unwrap();
    let error = create_empty_directory(&path).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
}
