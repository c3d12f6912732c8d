//! Calls that need no values, or only one entry, read little.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kelp_seams::{Rng, SeededRng};

use super::readers::Reads;
use super::*;
use crate::disk::vfs::HookedFs;

const HOUR: Duration = Duration::from_hours(1);

/// A keyspace without a cache, on a disk that counts the bytes that are read.
struct Counted {
    disk: HookedFs<Reads>,
    stage: Stage,
    database: Database,
    keyspace: Keyspace,
}

impl Counted {
    fn new(kind: KeyspaceKind) -> Self {
        let disk = HookedFs::new(MemFs::new(), Reads::default());
        Self::open(Stage::new(Arc::new(disk.clone())), disk, kind)
    }

    fn open(stage: Stage, disk: HookedFs<Reads>, kind: KeyspaceKind) -> Self {
        let database = stage.open_with(uncached()).unwrap();
        let keyspace = database
            .keyspace_with("data", KeyspaceOptions::from(kind))
            .unwrap();
        Self {
            disk,
            stage,
            database,
            keyspace,
        }
    }

    fn insert(&self, number: u32, value: &[u8], ttl: Option<Duration>) {
        match ttl {
            Some(ttl) => self.keyspace.insert_with_ttl(key(number), value, ttl),
            None => self.keyspace.insert(key(number), value),
        }
        .unwrap();
        self.stage.run();
    }

    fn remove(&self, key: Bytes) {
        self.keyspace.remove(key).unwrap();
        self.stage.run();
    }

    fn flush(&self) {
        self.keyspace.flush();
        self.stage.idle();
        assert_eq!(self.keyspace.memtable_usage().entries, 0);
    }

    /// The bytes that were read since the last call.
    fn take_bytes(&self) -> usize {
        self.disk.hook().0.swap(0, Ordering::Relaxed)
    }
}

#[test]
fn keys_are_listed_counted_and_found_without_their_large_values() {
    let mut value = vec![0; 200_000];
    SeededRng::new(1).fill(&mut value);
    for kind in [KeyspaceKind::Lsm, KeyspaceKind::Hash] {
        let written = Counted::new(kind);
        let ttls = [None, Some(HOUR), Some(Duration::from_millis(1))];
        for (number, ttl) in (0..12).zip(ttls.into_iter().cycle()) {
            written.insert(number, &value, ttl);
        }
        written.flush();
        written.database.close().unwrap();
        let counted = Counted::open(written.stage, written.disk, kind);
        counted.take_bytes();
        let keyspace = &counted.keyspace;
        let live: Vec<_> = (0..12).filter(|number| number % 3 != 2).map(key).collect();
        assert_eq!(keyspace.len().unwrap(), live.len());
        let mut keys: Vec<_> = keyspace.walk().keys().map(Result::unwrap).collect();
        keys.sort();
        assert_eq!(keys, live);
        if kind == KeyspaceKind::Lsm {
            let reversed = keyspace.keys().rev().map(Result::unwrap);
            assert!(reversed.eq(keys.into_iter().rev()));
        }
        for number in 0..13 {
            let key = key(number);
            assert_eq!(keyspace.contains_key(&key).unwrap(), live.contains(&key));
            assert_eq!(keyspace.ttl(&key).unwrap().is_some(), number % 3 == 1);
        }
        let bytes = counted.take_bytes();
        assert!(bytes < 40_000, "{kind:?}: {bytes}");
        assert!(
            live.iter()
                .all(|key| keyspace.get(key).unwrap().unwrap() == value)
        );
    }
}

#[test]
fn a_hash_finds_its_first_entry_at_once_while_it_is_emptied() {
    let counted = Counted::new(KeyspaceKind::Hash);
    (0..2_000).for_each(|number| counted.insert(number, &[7; 100], None));
    counted.flush();
    let (keyspace, full) = (&counted.keyspace, counted.keyspace.view());
    for _ in 0..2_000 {
        counted.take_bytes();
        assert!(!keyspace.is_empty().unwrap());
        assert!(counted.take_bytes() <= 512 + 1_024);
        counted.remove(keyspace.walk().next().unwrap().unwrap().0);
    }
    assert!(keyspace.is_empty().unwrap());
    let (sources, view) = (keyspace.sources(), keyspace.view());
    let run = sources
        .deleted_runs()
        .find(&key(0), view.sequence(), view.time());
    assert!(
        run.unwrap().1 > key(1_900),
        "the tombstones are skipped too"
    );
    assert_eq!(full.len().unwrap(), 2_000);
    counted.insert(500, b"again", None);
    assert_eq!(keyspace.len().unwrap(), 1);
    counted.flush();
    assert_eq!(keyspace.len().unwrap(), 1);
}

#[test]
fn a_hash_passes_its_expired_entries_once() {
    let counted = Counted::new(KeyspaceKind::Hash);
    (0..500).for_each(|number| counted.insert(number, &[7; 100], Some(HOUR)));
    counted.flush();
    let now = counted.keyspace.view();
    let later = now.clone().at_time(WallMillis::new(u64::MAX));
    assert!(later.is_empty().unwrap() && counted.take_bytes() > 50_000);
    assert!(later.is_empty().unwrap() && counted.take_bytes() == 0);
    assert_eq!(now.len().unwrap(), 500);
}

#[test]
fn tombstones_around_a_flushed_key_do_not_hide_it_from_a_view_that_has_its_memtable() {
    let counted = Counted::new(KeyspaceKind::Hash);
    let keyspace = &counted.keyspace;
    counted.insert(100, b"kept", None);
    keyspace.freeze_active();
    for number in (0..200).filter(|number| *number != 100) {
        keyspace.remove(key(number)).unwrap();
        assert!(!keyspace.is_empty().unwrap());
    }
    let before = keyspace.view();
    counted.stage.idle();
    assert_eq!(keyspace.memtable_usage().entries, 199);
    assert_eq!(keyspace.len().unwrap(), 1);
    assert_eq!(before.len().unwrap(), 1);
}
