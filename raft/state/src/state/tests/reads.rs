//! A view shows the unexpired records of one database, in order.

use std::ops::{Bound, RangeBounds};

use kelp_storage::Keyspace;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;

fn record(value: &[u8]) -> Record {
    Record {
        revision: Revision::new(65_536),
        expire_at: None,
        value: Bytes::copy_from_slice(value),
    }
}

fn write(keyspace: &Keyspace, entries: impl IntoIterator<Item = (StateKey, Bytes)>) {
    let mut batch = WriteBatch::new();
    for (key, value) in entries {
        batch.put(key.encode(), value);
    }
    keyspace.write(batch).unwrap();
}

fn record_key(database: u8, key: &[u8]) -> StateKey {
    StateKey::Record {
        database,
        key: Bytes::copy_from_slice(key),
    }
}

/// A view of records with their keys as values, between keys of other kinds.
fn view_of(keys: &[(u8, &[u8])]) -> StateView {
    let keyspace = keyspace();
    let records = keys
        .iter()
        .map(|(db, key)| (record_key(*db, key), record(key).encode()));
    write(&keyspace, records);
    let expiry = StateKey::Expiry {
        at: clock(0),
        database: 0,
        key: Bytes::new(),
    };
    let others = [StateKey::Meta(MetaKey::FeatureVersion), expiry];
    write(
        &keyspace,
        others.map(|key| (key, Bytes::from_static(b"another kind"))),
    );
    StateReader::new(keyspace).view()
}

fn keys_of(view: &StateView, range: ScanRange) -> Vec<Bytes> {
    view.scan(range).map(|found| found.unwrap().0).collect()
}

fn set_clock(keyspace: &Keyspace, clock: u64) {
    let (position, mut time) = (crate::testing::position(1, 1, 1), ReplicatedTime::default());
    time.clock = StampMillis::new(clock);
    let applied = AppliedRecord { position, time }.encode();
    write(keyspace, [(StateKey::Meta(MetaKey::Applied), applied)]);
}

#[test]
fn empty_state_has_nothing_and_says_so() {
    let view = StateReader::new(keyspace()).view();
    assert_eq!(view.get(0, b"key").unwrap(), None);
    assert_eq!(view.applied().unwrap(), None);
    assert_eq!(view.chain_hash().unwrap(), ChainHash::START);
    assert_eq!(view.clock().unwrap(), StampMillis::new(0));
    assert_eq!(view.limits().unwrap(), Limits::default());
    assert!(view.membership().unwrap().is_none());
    assert_eq!(view.scan(ScanRange::all(0)).count(), 0);
}

#[test]
fn a_scan_gives_back_control_while_it_passes_over_removed_and_expired_records() {
    let keyspace = keyspace();
    let key = |number: u32| Bytes::from(format!("{number:04}"));
    let expired = Record {
        expire_at: Some(clock(5)),
        ..record(b"late")
    };
    let records = (0..1_000).map(|number| {
        let record = if number < 500 {
            record(b"v")
        } else {
            expired.clone()
        };
        (record_key(7, &key(number)), record.encode())
    });
    write(&keyspace, records);
    write(
        &keyspace,
        [(record_key(7, &key(1_000)), record(b"last").encode())],
    );
    let mut removed = WriteBatch::new();
    for number in 1..500 {
        removed.delete(record_key(7, &key(number)).encode());
    }
    keyspace.write(removed).unwrap();
    set_clock(&keyspace, 10);
    let view = StateReader::new(keyspace).view();
    let (mut found, mut passed, mut last) = (Vec::new(), 0, Bytes::new());
    for step in view.scan(ScanRange::all(7)).steps(100) {
        match step.unwrap() {
            ScanStep::Record(key, _) => found.push(key),
            ScanStep::Passed(count, through) => {
                assert!(through > last, "{through:?}");
                passed += count;
                last = through;
            }
        }
    }
    assert_eq!(found, [key(0), key(1_000)]);
    assert_eq!(passed, 900, "of 499 removed and 500 expired ones");
    let behind = ScanRange {
        start: Bound::Excluded(last),
        ..ScanRange::all(7)
    };
    assert_eq!(keys_of(&view, behind), [key(1_000)]);
}

#[test]
fn count_stops_at_its_bound() {
    let view = view_of(&[(0, b"a"), (0, b"b"), (0, b"c"), (1, b"d")]);
    assert_eq!(view.count(ScanRange::all(0), 10).unwrap(), 3);
    assert_eq!(view.count(ScanRange::all(0), 2).unwrap(), 2);
}

#[test]
fn record_expires_once_the_replicated_clock_reaches_its_deadline() {
    let keyspace = keyspace();
    let mortal = Record {
        expire_at: Some(clock(100)),
        ..record(b"value")
    };
    write(&keyspace, [(record_key(0, b"key"), mortal.encode())]);
    let reader = StateReader::new(keyspace.clone());
    for (now, alive) in [(99, true), (100, false), (101, false)] {
        set_clock(&keyspace, now);
        let view = reader.view();
        assert_eq!(view.get(0, b"key").unwrap().is_some(), alive, "at {now}");
        assert_eq!(
            view.scan(ScanRange::all(0)).count(),
            usize::from(alive),
            "at {now}"
        );
    }
}

#[test]
fn corrupt_record_ends_a_scan_with_its_key() {
    let keyspace = keyspace();
    write(
        &keyspace,
        [
            (record_key(0, b"a"), Bytes::from_static(b"?")),
            (record_key(0, b"b"), record(b"b").encode()),
        ],
    );
    let mut scan = StateReader::new(keyspace).view().scan(ScanRange::all(0));
    match scan.next() {
        Some(Err(StateError::Corrupt { key, .. })) => assert_eq!(key, record_key(0, b"a").encode()),
        other => panic!("expected corruption, got {other:?}"),
    }
    assert!(scan.next().is_none());
}

/// Two neighbours, and the last one, which has no database after it.
fn databases() -> impl Strategy<Value = u8> {
    prop_oneof![Just(0_u8), Just(1), Just(255)]
}

fn short_key() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![Just(0_u8), Just(1), Just(0xFF)], 0..4)
}

fn bound() -> impl Strategy<Value = Bound<Bytes>> {
    prop_oneof![
        Just(Bound::Unbounded),
        short_key().prop_map(|key| Bound::Included(key.into())),
        short_key().prop_map(|key| Bound::Excluded(key.into())),
    ]
}

proptest! {
    #[test]
    fn scan_equals_a_filtered_map(
        records in btree_set((databases(), short_key()), 0..40),
        database in databases(),
        start in bound(),
        end in bound(),
        reverse: bool,
    ) {
        let keys: Vec<_> = records.iter().map(|(of, key)| (*of, &key[..])).collect();
        let view = view_of(&keys);
        let bounds = (start.clone(), end.clone());
        let inside = |key: &[u8]| bounds.contains(&Bytes::copy_from_slice(key));
        let mut expected: Vec<(Bytes, Bytes)> = records
            .iter()
            .filter(|(of, key)| *of == database && inside(key))
            .map(|(_, key)| (key.clone().into(), key.clone().into()))
            .collect();
        if reverse {
            expected.reverse();
        }
        let range = ScanRange { database, start, end, reverse };
        let all: Vec<_> = view
            .scan(range)
            .map(|found| found.unwrap())
            .map(|(key, record)| (key, record.value))
            .collect();
        prop_assert_eq!(all, expected);
    }
}
