//! Kills a writing process repeatedly and checks that every acknowledged write survives.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;

use kelp_storage::{Database, DatabaseOptions, Durability, Keyspace, Seams};

use crate::process::test_command;

const TEST: &str = "kill::a_killed_process_loses_no_acknowledged_write";

/// The variable with the child's data directory; unset in the parent.
const DIRECTORY: &str = "KELP_KILL_TEST_DIRECTORY";

const KILLS: usize = 12;

/// Acknowledged writes between two kills, more each time.
const WRITES: usize = 700;

fn open(directory: &Path) -> (Database, Keyspace) {
    // Small enough for flushes, compactions and new log files between two kills.
    let options = DatabaseOptions {
        memtable_bytes: 64 << 10,
        table_bytes: 32 << 10,
        wal_file_bytes: 64 << 10,
        level_base_bytes: 64 << 10,
        ..DatabaseOptions::default()
    };
    let database = Database::open(directory, options, Seams::system().unwrap()).unwrap();
    let keyspace = database.keyspace("numbers").unwrap();
    (database, keyspace)
}

/// Counts the stored numbers; each is written once, in order.
fn count(keyspace: &Keyspace) -> u64 {
    let mut next = 0_u64;
    for entry in keyspace {
        let (key, value) = entry.unwrap();
        assert_eq!(*key, next.to_be_bytes(), "there is no hole");
        assert!(value.len() == 100 && value.iter().all(|byte| *byte == key[7]));
        next += 1;
    }
    next
}

/// Writes numbers and prints each one once it is safe from a kill.
fn write_until_killed(directory: &Path) {
    let (_database, keyspace) = open(directory);
    let mut number = count(&keyspace);
    let mut out = std::io::stdout().lock();
    writeln!(out, "begin {number}").unwrap();
    loop {
        let key = number.to_be_bytes();
        let durability = if number.is_multiple_of(50) {
            Durability::Always
        } else {
            Durability::Os
        };
        let handle = keyspace.with_durability(durability);
        handle.insert(key, [key[7]; 100]).unwrap();
        writeln!(out, "safe {number}").unwrap();
        out.flush().unwrap();
        number += 1;
    }
}

#[test]
fn a_killed_process_loses_no_acknowledged_write() {
    if let Some(directory) = std::env::var_os(DIRECTORY) {
        return write_until_killed(Path::new(&directory));
    }
    let directory = tempfile::tempdir().unwrap();
    let mut safe = 0;
    for kill in 1..=KILLS {
        let mut child = test_command(TEST)
            .env(DIRECTORY, directory.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        for line in lines.map(Result::unwrap) {
            if let Some(begin) = line.split("begin ").nth(1) {
                let begin: u64 = begin.parse().unwrap();
                assert!(begin >= safe, "{safe} were safe, {begin} are there");
            }
            if let Some(number) = line.strip_prefix("safe ") {
                safe = number.parse::<u64>().unwrap() + 1;
                if usize::try_from(safe).unwrap() >= kill * WRITES {
                    break;
                }
            }
        }
        child.kill().unwrap();
        child.wait().unwrap();
    }
    let (database, keyspace) = open(directory.path());
    assert!(count(&keyspace) >= safe);
    assert!(database.metrics().level_tables.iter().sum::<u64>() > 0);
}
