//! Scans that lend their entries, compared with a map.

use kelp_seams::WallMillis;

use super::*;
use crate::keyspace::iter::Iter;

type Entry = (Bytes, Bytes);

fn owned((key, value): (&[u8], &[u8])) -> Entry {
    (key.to_vec().into(), value.to_vec().into())
}

/// Flushed entries of each form. Those from 600 on are so short that leaves omit their prefix.
fn mixed(kind: KeyspaceKind, options: DatabaseOptions) -> Modelled {
    let mut fixture = Modelled::on(MemFs::new(), kind, options);
    fixture.put(0..600, 0);
    fixture.change(600..1_500, |_| Some("v".into()));
    fixture.change((3..1_500).step_by(97), |at| {
        Some(key(at).repeat(500).into())
    });
    let mut batch = WriteBatch::new();
    for number in (5..1_500).step_by(49) {
        let value = &fixture.expected[&key(number)];
        batch.put_until(key(number), value, WallMillis::new(u64::MAX));
        batch.put_until(key(number + 2), b"expired", WallMillis::new(0));
        fixture.expected.remove(&key(number + 2));
    }
    fixture.keyspace.write(batch).unwrap();
    fixture.flush();
    fixture
}

/// Takes some entries from each end, lent and owned in turn, and then all others.
fn read(mut iter: Iter, front_count: usize, back_count: usize) -> Vec<Entry> {
    let (mut front, mut back) = (Vec::new(), Vec::new());
    for _ in 0..front_count {
        front.extend(iter.next_borrowed().transpose().unwrap().map(owned));
        front.extend(iter.next().transpose().unwrap());
    }
    for _ in 0..back_count {
        back.extend(iter.next_back_borrowed().transpose().unwrap().map(owned));
        back.extend(iter.next_back().transpose().unwrap());
    }
    iter.for_each_borrowed(|key, value| front.push(owned((key, value))))
        .unwrap();
    front.extend(back.into_iter().rev());
    front
}

fn check_scans(fixture: &Modelled) {
    let (keyspace, mut walk) = (&fixture.keyspace, fixture.keyspace.walk());
    let mut walked = vec![owned(walk.next_borrowed().unwrap().unwrap())];
    walk.for_each_borrowed(|key, value| walked.push(owned((key, value))))
        .unwrap();
    walked.sort();
    assert!(walked.into_iter().eq(fixture.expected.clone()));
    assert_eq!(keyspace.len().unwrap(), fixture.expected.len());
    if keyspace.kind() == KeyspaceKind::Hash {
        assert!(keyspace.iter().for_each_borrowed(|_, _| ()).is_err());
        return;
    }
    let mut transaction = fixture
        .database
        .begin(Isolation::Snapshot, &[keyspace])
        .unwrap();
    for range in [key(0)..key(2_000), key(50)..key(777), key(40)..key(43)] {
        let expected = fixture.expected.range(range.clone());
        let expected: Vec<_> = expected.map(|(key, value)| owned((key, value))).collect();
        for (front, back) in [(0, 0), (20, 0), (0, 1), (30, 30), (999, 0), (1, 999)] {
            assert!(read(keyspace.range(&range), front, back) == expected);
        }
        assert!(read(transaction.scan(keyspace, &range).unwrap(), 1, 1) == expected);
    }
}

#[test]
fn lent_entries_are_those_of_the_map_with_and_without_newer_writes() {
    for (kind, options) in [
        (
            KeyspaceKind::Tree,
            DatabaseOptions {
                block_cache_bytes: 4 << 20,
                ..options()
            },
        ),
        (KeyspaceKind::Tree, uncached()),
        (KeyspaceKind::Hash, options()),
        (KeyspaceKind::Lsm, options()),
    ] {
        let mut fixture = mixed(kind, options);
        check_scans(&fixture);
        fixture.change((0..1_000).step_by(23), |at| (at % 2 == 0).then(|| key(at)));
        fixture.change(300..450, |_| None);
        check_scans(&fixture);
        if kind != KeyspaceKind::Hash {
            let removed = key(1_100)..key(1_400);
            fixture.keyspace.remove_range(&removed).unwrap();
            fixture.expected.retain(|key, _| !removed.contains(key));
            check_scans(&fixture);
        }
    }
}
