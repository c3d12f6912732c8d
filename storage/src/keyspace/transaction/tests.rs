use std::collections::BTreeMap;
use std::ops::Bound;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::base::direction::Direction;
use crate::database::tests::stage::Stage;
use crate::entries::batch::WriteBatch;

fn all() -> Bounds {
    (Bound::Unbounded, Bound::Unbounded)
}

#[test]
fn the_first_committer_wins() {
    let (_stage, database) = Stage::opened();
    let users = database.keyspace("users").unwrap();
    users.put_one("ann", "1");
    let begin = || database.begin(Isolation::Snapshot, &[&users]).unwrap();
    let (mut first, mut second, mut third) = (begin(), begin(), begin());
    for transaction in [&mut first, &mut second] {
        let value = transaction.get(&users, b"ann").unwrap();
        assert_eq!(value, Some("1".into()));
        transaction.insert(&users, "ann", "2").unwrap();
    }
    third.insert(&users, "bob", "3").unwrap();
    first.commit(WriteOptions::default()).unwrap();
    let refused = second.commit(WriteOptions::default());
    assert!(matches!(refused, Err(StorageError::Conflict)));
    third.commit(WriteOptions::default()).unwrap();
    let mut late = begin();
    late.remove(&users, "bob").unwrap();
    let mut batch = WriteBatch::new();
    batch.delete_range("b", "c");
    users.write(batch).unwrap();
    assert!(matches!(
        late.commit(WriteOptions::default()),
        Err(StorageError::Conflict)
    ));
    assert_eq!(users.view().get(b"ann").unwrap(), Some("2".into()));
}

#[test]
fn a_transaction_reads_what_it_has_written_and_nothing_newer() {
    let (_stage, database) = Stage::opened();
    let [users, mails] = ["users", "mails"].map(|name| database.keyspace(name).unwrap());
    for key in ["a", "b", "c"] {
        users.put_one(key, "old");
    }
    let mut transaction = database
        .begin(Isolation::Snapshot, &[&users, &mails])
        .unwrap();
    users.put_one("bb", "newer");
    transaction.remove(&users, "b").unwrap();
    transaction.insert(&users, "c", "own").unwrap();
    transaction.insert(&users, "d", "own").unwrap();
    transaction.insert(&mails, "a", "mail").unwrap();
    let mut keys = || {
        transaction
            .iter(&users)
            .unwrap()
            .map(|entry| entry.unwrap().0)
    };
    assert_eq!(keys().collect::<Vec<_>>(), ["a", "c", "d"]);
    assert_eq!(keys().rev().collect::<Vec<_>>(), ["d", "c", "a"]);
    assert_eq!(transaction.get(&users, b"bb").unwrap(), None);
    let others = database.keyspace("others").unwrap();
    assert!(matches!(
        transaction.get(&others, b"a"),
        Err(StorageError::NotInTransaction)
    ));
    transaction.commit(WriteOptions::default()).unwrap();
    assert_eq!(mails.view().get(b"a").unwrap(), Some("mail".into()));
    let entries = users.view().range(all(), Direction::Forward);
    assert_eq!(entries.count(), 4);
}

#[test]
fn a_swap_needs_the_value_that_is_expected() {
    let (_stage, database) = Stage::opened();
    let counters = database.keyspace("counters").unwrap();
    let swap = |expected: Option<&str>, new: Option<&str>| {
        let (expected, new) = (expected.map(str::as_bytes), new.map(str::as_bytes));
        let options = WriteOptions::default();
        match counters
            .compare_and_set(b"key", expected, new, options)
            .unwrap()
        {
            Swap::Done(_) => None,
            Swap::Differs(found) => Some(found),
        }
    };
    assert_eq!(swap(Some("1"), Some("2")), Some(None));
    assert_eq!(swap(None, Some("1")), None);
    assert_eq!(swap(None, Some("2")), Some(Some("1".into())));
    assert_eq!(swap(Some("1"), None), None);
    assert_eq!(counters.view().get(b"key").unwrap(), None);
}

/// A random transaction reads two keys, or all, and writes the result to a third key.
#[derive(Clone, Debug)]
enum Step {
    Begin,
    Work {
        at: usize,
        reads: [u8; 2],
        writes: u8,
    },
    Scan {
        at: usize,
        writes: u8,
    },
    Commit {
        at: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let (at, key) = (0..4_usize, 0..5_u8);
    prop_oneof![
        3 => Just(Step::Begin),
        4 => (at.clone(), [key.clone(), key.clone()], key.clone())
            .prop_map(|(at, reads, writes)| Step::Work { at, reads, writes }),
        1 => (at.clone(), key).prop_map(|(at, writes)| Step::Scan { at, writes }),
        3 => at.prop_map(|at| Step::Commit { at }),
    ]
}

/// The reads and writes of a transaction.
#[derive(Default)]
struct Accesses {
    reads: Vec<(Option<u8>, Vec<Option<Bytes>>)>,
    writes: BTreeMap<u8, Bytes>,
}

proptest! {
    #[test]
    fn serializable_transactions_could_have_run_one_after_the_other(steps in vec(step(), 1..60)) {
        let (_stage, database) = Stage::opened();
        let keyspace = database.keyspace("test").unwrap();
        let mut open: Vec<(Transaction, Accesses)> = Vec::new();
        let mut committed: Vec<Accesses> = Vec::new();
        for (number, step) in steps.into_iter().enumerate() {
            match step {
                Step::Begin if open.len() < 4 => {
                    let transaction = database.begin(Isolation::Serializable, &[&keyspace]);
                    open.push((transaction.unwrap(), Accesses::default()));
                }
                Step::Work { at, reads, writes } if at < open.len() => {
                    let (transaction, accesses) = &mut open[at];
                    for key in reads {
                        if !accesses.writes.contains_key(&key) {
                            let value = transaction.get(&keyspace, &[key]).unwrap();
                            accesses.reads.push((Some(key), vec![value]));
                        }
                    }
                    let value = Bytes::from(number.to_string());
                    transaction.insert(&keyspace, vec![writes], value.clone()).unwrap();
                    accesses.writes.insert(writes, value);
                }
                Step::Scan { at, writes } if at < open.len() => {
                    let (transaction, accesses) = &mut open[at];
                    if accesses.writes.is_empty() {
                        let entries = transaction.iter(&keyspace).unwrap();
                        let mut found = vec![None; 5];
                        for entry in entries {
                            let (key, value) = entry.unwrap();
                            found[usize::from(key[0])] = Some(value);
                        }
                        accesses.reads.push((None, found));
                    }
                    let value = Bytes::from(number.to_string());
                    transaction.insert(&keyspace, vec![writes], value.clone()).unwrap();
                    accesses.writes.insert(writes, value);
                }
                Step::Commit { at } if at < open.len() => {
                    let (transaction, accesses) = open.remove(at);
                    match transaction.commit(WriteOptions::default()) {
                        Ok(_) if !accesses.writes.is_empty() => committed.push(accesses),
                        Ok(_) | Err(StorageError::Conflict) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
                _ => {}
            }
        }
        let mut state = vec![None; 5];
        for accesses in committed {
            for (key, found) in accesses.reads {
                if let Some(key) = key {
                    prop_assert_eq!(&found[0], &state[usize::from(key)]);
                } else {
                    prop_assert_eq!(&found, &state);
                }
            }
            for (key, value) in accesses.writes {
                state[usize::from(key)] = Some(value);
            }
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "turns are between threads")]
fn a_long_transaction_gets_its_turn_beside_a_steady_writer() {
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::time::Duration;

    let (stage, database) = Stage::opened();
    let counts = database.keyspace("counts").unwrap();
    let ((ask, asked), (tell, told)) = (channel(), channel());
    let mut attempts = 0;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for () in asked {
                counts.put_one("key", "steady");
                tell.send(()).unwrap();
            }
        });
        let long = database.transaction(&[&counts], |transaction| {
            attempts += 1;
            stage.clock.advance(Duration::from_mins(1));
            transaction.get(&counts, "key")?;
            ask.send(()).unwrap();
            if attempts <= 3 {
                told.recv().unwrap();
            } else {
                let waited = told.recv_timeout(Duration::from_millis(10));
                assert_eq!(waited, Err(RecvTimeoutError::Timeout));
                // Its own thread does not wait.
                counts.put_one("other", "own");
            }
            transaction.insert(&counts, "key", "long")
        });
        long.unwrap();
        drop(ask);
    });
    assert_eq!(attempts, 4);
    assert_eq!(counts.get("key").unwrap().unwrap(), "steady");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "turns are between threads")]
fn a_transaction_that_waits_for_a_writer_does_not_block_it_for_ever() {
    let (_stage, database) = Stage::opened();
    let counts = database.keyspace("counts").unwrap();
    let options = TransactionOptions::default().attempts_max(5);
    let lost = database.transaction_with(&[&counts], options, |transaction| {
        std::thread::scope(|scope| drop(scope.spawn(|| counts.put_one("key", "other"))));
        transaction.insert(&counts, "key", "own")
    });
    assert!(matches!(lost, Err(StorageError::Conflict)));
}
