//! Reads beside a real writing process, which is killed and started again.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::Stdio;

use kelp_storage::{
    AtomicBatch, Database, DatabaseOptions, Direction, Durability, ReadOnlyDatabase, ReadView,
    Seams, WriteOptions,
};

use crate::process::test_command;

const TEST: &str = "follow::a_reader_sees_every_acknowledged_batch_of_another_process";

/// The variable with the child's data directory; unset in the parent.
const DIRECTORY: &str = "KELP_FOLLOW_TEST_DIRECTORY";

/// Batch `n` stores `n` in both keyspaces, under "last" and under the key `n` modulo this.
const KEYS: u64 = 50;

/// The batches that the reader waits for before each kill.
const BATCHES: u64 = 1_500;

fn number(value: &[u8]) -> u64 {
    u64::from_be_bytes(*value.first_chunk().unwrap())
}

fn last(view: &ReadView) -> u64 {
    view.get(b"last").unwrap().map_or(0, |value| number(&value))
}

/// Writes as long as the parent sends permits, and prints how far it is after every hundred.
fn write(directory: &Path) {
    // Small enough for flushes, compactions, new log files and new manifests all the time.
    let options = DatabaseOptions {
        memtable_bytes: 64 << 10,
        wal_file_bytes: 64 << 10,
        manifest_bytes: 4 << 10,
        ..DatabaseOptions::default()
    };
    let database = Database::open(directory, options, Seams::system().unwrap()).unwrap();
    let keyspaces = ["a", "b"].map(|name| database.keyspace(name).unwrap());
    let mut out = std::io::stdout().lock();
    let mut next = last(&keyspaces[0].view()) + 1;
    for _permit in std::io::stdin().lock().bytes() {
        for _ in 0..100 {
            let mut batch = AtomicBatch::new();
            for keyspace in &keyspaces {
                let value = next.to_be_bytes().repeat(8);
                batch.put(keyspace, format!("key {}", next % KEYS), value.clone());
                batch.put(keyspace, "last", value);
            }
            let is_synced = next.is_multiple_of(70);
            let durability = if is_synced {
                Durability::Always
            } else {
                Durability::Os
            };
            database
                .write(batch, WriteOptions::new(durability))
                .unwrap();
            next += 1;
        }
        writeln!(out, "safe {}", next - 1).unwrap();
    }
}

/// Checks that the reader has exactly the batches up to some number, and returns that number.
fn check(reader: &ReadOnlyDatabase) -> u64 {
    let views = ["a", "b"].map(|name| reader.view(name).unwrap());
    let newest = last(&views[0]);
    let expected: Vec<_> = (newest + 1 - KEYS..=newest).collect();
    for view in views {
        assert_eq!(last(&view), newest);
        let entries = view.prefix(b"key", Direction::Forward);
        let mut found: Vec<_> = entries.map(|entry| number(&entry.unwrap().1)).collect();
        found.sort_unstable();
        assert_eq!(found, expected);
    }
    newest
}

#[test]
fn a_reader_sees_every_acknowledged_batch_of_another_process() {
    if let Some(directory) = std::env::var_os(DIRECTORY) {
        return write(Path::new(&directory));
    }
    let directory = tempfile::tempdir().unwrap();
    let (mut reader, mut seen) = (None, 0);
    for run in 1..=3 {
        let mut child = test_command(TEST)
            .env(DIRECTORY, directory.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // The writer is at most two permits ahead, so it cannot starve a slow reader.
        let mut permits = child.stdin.take().unwrap();
        permits.write_all(b"..").unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        while seen < run * BATCHES {
            let line = lines.next().unwrap().unwrap();
            let Some((_, safe)) = line.split_once("safe ") else {
                continue;
            };
            permits.write_all(b".").unwrap();
            let fresh = ReadOnlyDatabase::follow(directory.path()).unwrap();
            seen = seen.max(safe.parse().unwrap());
            assert!(check(&fresh) >= seen);
            let reader = reader.get_or_insert(fresh);
            for _ in 0..10 {
                reader.refresh().unwrap();
                let newest = check(reader);
                assert!(newest >= seen, "{newest} is older than {seen}");
                seen = newest;
            }
        }
        child.kill().unwrap();
        child.wait().unwrap();
    }
    assert!(!reader.unwrap().view("a").unwrap().is_cached_only());
}
