//! Concurrent readers and writers. Threads stop on an observed state, never on a timer.

use std::sync::Barrier;
use std::thread;

use super::*;

const KEYS: u64 = 20;
const BATCHES: u64 = 400;

/// Every key gets the same value; the last operation on each key wins over a delete before it.
fn batch_of(value: u64) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for key in (0..KEYS).rev() {
        batch.delete(key.to_be_bytes().to_vec());
        batch.put(key.to_be_bytes().to_vec(), value.to_be_bytes().to_vec());
    }
    batch
}

/// The one value that all keys have in a state between two batches.
fn uniform_value(view: &ReadView, direction: Direction) -> Bytes {
    let entries = scan(view, direction);
    assert_eq!(entries.len(), 20, "at {}", view.sequence());
    let value = entries[0].1.clone();
    for (key, other) in &entries {
        assert_eq!(other, &value, "at {}", view.sequence());
        assert_eq!(
            view.get(key).unwrap().as_ref(),
            Some(&value),
            "at {}",
            view.sequence()
        );
    }
    value
}

#[test]
fn readers_never_see_part_of_a_batch() {
    let keyspace = usual();
    keyspace.write(batch_of(0)).unwrap();
    let last = Bytes::copy_from_slice(&BATCHES.to_be_bytes());
    thread::scope(|scope| {
        scope.spawn(|| {
            for value in 1..=BATCHES {
                keyspace.write(batch_of(value)).unwrap();
                if value % 50 == 0 {
                    keyspace.freeze_active();
                }
                if value % 120 == 0 {
                    flush_all(&keyspace);
                }
            }
        });
        for direction in [Direction::Forward, Direction::Reverse] {
            let (keyspace, last) = (&keyspace, &last);
            scope.spawn(move || {
                let mut newest = SequenceNumber::ZERO;
                loop {
                    let view = keyspace.view();
                    assert!(view.sequence() >= newest, "a later view is never older");
                    assert_eq!(view.sequence().get() % (2 * KEYS), 0);
                    newest = view.sequence();
                    if uniform_value(&view, direction) == last {
                        break;
                    }
                }
            });
        }
    });
}

#[test]
fn readers_see_whole_batches_while_memtables_are_rebuilt() {
    let options = DatabaseOptions {
        memtable_bytes: 32 << 10,
        ..DatabaseOptions::default()
    };
    let keyspace = Fixture::with(options, KeyspaceOptions::unlogged());
    keyspace.write(batch_of(0)).unwrap();
    let last = Bytes::copy_from_slice(&BATCHES.to_be_bytes());
    thread::scope(|scope| {
        for direction in [Direction::Forward, Direction::Reverse] {
            let (keyspace, last) = (&keyspace, &last);
            scope.spawn(move || while uniform_value(&keyspace.view(), direction) != last {});
        }
        for value in 1..=BATCHES {
            keyspace.write(batch_of(value)).unwrap();
        }
    });
    assert!(keyspace.metrics().memtable_rebuilds > 30);
}

#[test]
fn a_view_and_its_iterators_stay_as_they_are_while_writers_go_on() {
    let keyspace = usual();
    for key in 0..1_000_u64 {
        keyspace.put_one(key.to_be_bytes().to_vec(), "old");
    }
    let view = keyspace.view();
    let expected = scan(&view, Direction::Forward);
    thread::scope(|scope| {
        scope.spawn(|| {
            for key in (0..1_000_u64).rev() {
                let mut batch = WriteBatch::new();
                batch.put(key.to_be_bytes().to_vec(), "new");
                batch.put([&key.to_be_bytes()[..], b"between"].concat(), "new");
                batch.delete((999 - key).to_be_bytes().to_vec());
                keyspace.write(batch).unwrap();
            }
        });
        for direction in [Direction::Forward, Direction::Reverse] {
            let (view, expected) = (&view, &expected);
            scope.spawn(move || {
                for _ in 0..10 {
                    let mut entries = scan(view, direction);
                    if direction == Direction::Reverse {
                        entries.reverse();
                    }
                    assert!(&entries == expected, "the view changed");
                }
            });
        }
    });
}

#[test]
fn writers_take_turns() {
    const WRITES: u16 = 3_000;
    let keyspace = usual();
    let start = Barrier::new(2);
    let write_all = |writer: u8| {
        let (keyspace, start) = (&keyspace, &start);
        move || {
            start.wait();
            let write = |number: u16| {
                let mut batch = WriteBatch::new();
                batch.put("last writer", vec![writer]);
                batch.put([&[writer], &number.to_be_bytes()[..]].concat(), "value");
                keyspace.write(batch).unwrap()
            };
            (0..WRITES).map(write).collect::<Vec<_>>()
        }
    };
    let mut written = thread::scope(|scope| {
        let first = scope.spawn(write_all(1));
        let second = scope.spawn(write_all(2));
        [first.join().unwrap(), second.join().unwrap()].concat()
    });
    written.sort_by_key(|written| written.first);
    let mut next = 1;
    for batch in written {
        assert_eq!((batch.first.get(), batch.last.get()), (next, next + 1));
        next += 2;
    }
    let keys = scan(&keyspace.view(), Direction::Forward).len();
    assert_eq!(keys, 1 + 2 * usize::from(WRITES));
}
