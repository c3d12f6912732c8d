//! A clear or drop during flushes, compactions, checkpoints, transactions and write stalls.

use std::path::PathBuf;

use super::*;
use crate::database::tests::stage::real_seams;
use crate::database::{ReadOnlyDatabase, Seams};
use crate::keyspace::transaction::Isolation;

#[test]
fn a_removal_after_any_step_of_a_flush_or_compaction_leaves_no_data_and_no_file() {
    for removal in Removal::BOTH {
        for step_count in 0.. {
            let site = Site::new();
            let keyspace = site.keyspace("a");
            keyspace.write(puts(0..20)).unwrap();
            site.stage.flush(&keyspace);
            keyspace.write(puts(10..30)).unwrap();
            keyspace.flush();
            let is_busy = (0..step_count).all(|_| site.stage.executor.step_one());
            let compactions = site.database.metrics().compactions;
            removal.apply(&site.database).unwrap();
            site.keyspace("a").write(puts(99..100)).unwrap();
            site.run();
            let used = site.keyspace("a").disk_bytes();
            assert_eq!(site.table_bytes(), used, "after {step_count} steps");
            assert_eq!(keys(&site.keyspace("a")), [99]);
            assert_eq!(keys(&site.restarted().keyspace("a")), [99]);
            if !is_busy {
                assert_eq!(compactions, 1);
                break;
            }
        }
    }
}

#[test]
fn a_removal_frees_the_files_of_a_compaction_that_waits_for_its_rate_limit() {
    for removal in Removal::BOTH {
        let options = DatabaseOptions {
            compaction_bytes_per_second: Some(1),
            ..DatabaseOptions::default()
        };
        let site = Site::with(MemFs::new(), options);
        let keyspace = site.keyspace("a");
        for round in 0..4 {
            let mut batch = puts(0..1);
            batch.put(key(round + 1), vec![7; 400 << 10]);
            keyspace.write(batch).unwrap();
            site.stage.flush(&keyspace);
        }
        assert_eq!(site.database.metrics().level_tables[0], 4);
        let tables = site.disk.table_names();
        assert_eq!(tables.len(), 5, "the compaction has begun its output");
        removal.apply(&site.database).unwrap();
        site.run();
        assert_eq!(site.table_bytes(), 0);
    }
}

#[test]
fn a_removal_ends_the_wait_of_a_stalled_writer_and_of_a_flush() {
    for removal in Removal::BOTH {
        let site = Site::new();
        let keyspace = site.keyspace("a");
        while keyspace.has_room() {
            keyspace.write(puts(0..10)).unwrap();
        }
        assert!(!site.database.admission_open());
        let (written, flushed) = std::thread::scope(|scope| {
            let writer = scope.spawn(|| keyspace.write(puts(99..100)).map(drop));
            while !keyspace.has_waiters() {
                std::thread::yield_now();
            }
            let flusher = scope.spawn(|| keyspace.flush_and_wait());
            while !keyspace.has_flush_waiters() {
                std::thread::yield_now();
            }
            removal.apply(&site.database).unwrap();
            (writer.join().unwrap(), flusher.join().unwrap())
        });
        assert!(site.database.admission_open());
        let is_drop = removal == Removal::Drop;
        for result in [written, flushed] {
            match result {
                Ok(()) => assert!(!is_drop && keys(&keyspace) == [99]),
                Err(error) => assert!(is_drop && matches!(error, StorageError::KeyspaceDropped)),
            }
        }
    }
}

/// Appends the next number to `a` and to `b` in one transaction.
fn append(database: &Database, number: u32) -> Result<(), StorageError> {
    let both = [&database.keyspace("a")?, &database.keyspace("b")?];
    let mut transaction = database.begin(Isolation::Serializable, &both)?;
    for keyspace in both {
        transaction.insert(keyspace, key(number), vec![7; 500])?;
    }
    transaction.commit(WriteOptions::default()).map(drop)
}

/// `b` has every number, and `a` those since its last removal.
fn check(first: Option<&ReadView>, second: &ReadView) {
    let (first, second) = (first.map(keys_in), keys_in(second));
    assert!(second.iter().zip(0..).all(|(found, next)| *found == next));
    assert!(second.ends_with(&first.unwrap_or_default()));
}

#[test]
fn removals_on_threads_keep_transactions_and_checkpoints_consistent() {
    let seams = Seams {
        vfs: Arc::new(MemFs::new()),
        ..real_seams()
    };
    let options = DatabaseOptions::for_tests();
    let database = Database::open(directory(), options.clone(), seams.clone())
        .unwrap()
        .unsynced();
    let [_, second] = ["a", "b"].map(|name| database.keyspace(name).unwrap());
    let check_copy = |path: &std::path::Path| {
        let copy = ReadOnlyDatabase::open(path, &options, &seams).unwrap();
        check(copy.view("a").as_ref(), &copy.view("b").unwrap());
    };
    let (appended, wait) = std::sync::mpsc::sync_channel(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut number = 0;
            while number < 300 {
                match append(&database, number) {
                    Ok(()) => number += 1,
                    Err(StorageError::Conflict | StorageError::KeyspaceDropped) => continue,
                    Err(error) => panic!("{error}"),
                }
                if number % 20 == 0 {
                    appended.send(()).unwrap();
                }
            }
            drop(appended);
        });
        for (round, ()) in wait.iter().enumerate() {
            let target = PathBuf::from(format!("/copy{round}"));
            let first = database.keyspace("a").unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| database.checkpoint_to(&target).unwrap());
                scope.spawn(|| match first.compact() {
                    Ok(()) | Err(StorageError::KeyspaceDropped) => {}
                    Err(error) => panic!("{error}"),
                });
                Removal::BOTH[round % 2].apply(&database).unwrap();
            });
            check_copy(&target);
        }
    });
    assert_eq!(keys(&second).len(), 300);
    database.close().unwrap();
    check_copy(directory());
}
