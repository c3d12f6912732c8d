//! Deletes free disk space in the background, without further writes.

use kelp_seams::Rng;

use super::*;

/// More than the usual time after which memtables are flushed.
const WAIT: Duration = Duration::from_mins(2);

/// The disk usage of an empty open database: a manifest and one log file.
const EMPTY_BYTES_MAX: u64 = 6 << 20;

fn open(options: DatabaseOptions) -> Fixture {
    Fixture::with(options, KeyspaceOptions::default())
}

/// Writes values that cannot be compressed.
fn put(fixture: &Fixture, keys: std::ops::Range<u32>, value_bytes: usize) {
    let mut random = vec![0; 1 << 20];
    SeededRng::new(1).fill(&mut random);
    for key in keys {
        let value = &random[usize::try_from(key).unwrap() % 1_000..][..value_bytes];
        fixture.insert(key.to_be_bytes(), value).unwrap();
        fixture.run();
    }
}

fn delete(fixture: &Fixture, keys: impl Iterator<Item = u32>) {
    for key in keys {
        fixture.remove(key.to_be_bytes()).unwrap();
        fixture.run();
    }
}

/// Entries of all tables, tombstones included.
fn stored(keyspace: &Keyspace) -> u64 {
    let sources = keyspace.sources();
    let tables = sources.version().tables();
    tables.map(|(_, table)| table.meta().entries).sum()
}

#[test]
fn large_values_that_are_all_deleted_leave_nothing() {
    for reopens in [false, true] {
        let mut fixture = open(DatabaseOptions::default());
        put(&fixture, 0..400, 200_000);
        delete(&fixture, 0..400);
        if reopens {
            fixture = fixture.reopened();
        }
        fixture.stage.wait(WAIT);
        assert_eq!((fixture.len().unwrap(), stored(&fixture)), (0, 0));
        let used = fixture.disk.used_bytes();
        assert!(used < EMPTY_BYTES_MAX, "{used} bytes, reopened: {reopens}");
    }
}

#[test]
fn a_tenth_that_is_left_takes_about_a_tenth_of_the_space() {
    let fixture = open(DatabaseOptions::for_tests());
    put(&fixture, 0..3_000, 100);
    fixture.stage.wait(WAIT);
    let before = stored(&fixture);
    assert!(before >= 3_000);
    for first in 0..9 {
        delete(&fixture, (0..3_000).filter(|key| key % 10 == first));
    }
    fixture.stage.wait(WAIT);
    assert_eq!(fixture.len().unwrap(), 300);
    let stored = stored(&fixture);
    assert!(stored < 400, "{stored} entries for 300 records");
    assert_eq!(fixture.metrics().compaction_debt_bytes, 0);
}

#[test]
fn a_deleted_range_of_one_table_gives_its_space_back() {
    let fixture = open(DatabaseOptions::default());
    put(&fixture, 0..2_000, 1_000);
    fixture.stage.wait(WAIT);
    let range = 100_u32.to_be_bytes()..1_900_u32.to_be_bytes();
    fixture.remove_range(range).unwrap();
    fixture.stage.wait(WAIT);
    assert_eq!((fixture.len().unwrap(), stored(&fixture)), (200, 200));
}
