//! Real threads and real files: logs that are written, cut and read at the same time.

use std::sync::mpsc;

use kelp_seams::blocking;

use super::stage::real_seams;
use super::*;

const ROUNDS: u64 = 400;

/// Appends, votes, discards, truncates and reads back. Returns the log's final state.
fn work(log: &Log) -> Snapshot {
    let (sender, receiver) = mpsc::channel();
    let mut submitted = 0_u64;
    let mut callback = || -> Durable {
        let (sender, number) = (sender.clone(), submitted);
        submitted += 1;
        Box::new(move |result| sender.send(result.map(|()| number)).unwrap())
    };
    for index in 0..ROUNDS {
        let appended = || vec![entry(index, index.to_le_bytes().to_vec())];
        log.append(appended(), callback()).unwrap();
        match index % 16 {
            3 => log.put_committed(position(index)).unwrap(),
            7 => log.put_vote(&index.to_le_bytes(), callback()).unwrap(),
            11 => {
                log.truncate_suffix(LogIndex::new(index)).unwrap();
                log.append(appended(), callback()).unwrap();
            }
            15 if index > 100 => log.discard_prefix(position(index - 100)).unwrap(),
            _ => {}
        }
        let first = log.first().unwrap().index;
        let oldest = log.read(first..first.next(), usize::MAX).unwrap();
        assert_eq!(*oldest[0].payload, first.get().to_le_bytes());
    }
    for number in 0..submitted {
        let outcome = receiver.recv_timeout(Duration::from_mins(1)).unwrap();
        assert_eq!(outcome.unwrap(), number, "callbacks come in order");
    }
    Snapshot::of(log)
}

#[test]
fn logs_of_one_database_do_not_disturb_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let seams = real_seams();
    let executor = Arc::clone(&seams.executor);
    let open = || {
        let options = DatabaseOptions {
            wal_file_bytes: 8_192,
            hot_tail_bytes: 512,
            ..DatabaseOptions::default()
        };
        Database::open(directory.path(), options, seams.clone())
            .unwrap()
            .unsynced()
    };
    let database = open();
    let (sender, receiver) = mpsc::channel();
    for number in 0..3 {
        let log = database.log_of(number);
        let sender = sender.clone();
        drop(blocking(&*executor, move || {
            let snapshot = work(&log);
            // The handle must be gone before the database is opened again.
            drop(log);
            sender.send((number, snapshot)).unwrap();
        }));
    }
    drop(sender);
    let expected: BTreeMap<_, _> = receiver.iter().collect();
    assert_eq!(expected.len(), 3);
    assert!(database.metrics().wal_files < 40, "files are given back");
    drop(database);
    let database = open();
    for (number, expected) in expected {
        let log = database.log_of(number);
        assert_eq!(Snapshot::of(&log), expected);
    }
}
