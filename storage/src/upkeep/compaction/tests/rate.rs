//! Compaction obeys its rate limit for all value and table sizes.

use std::time::Duration;

use kelp_seams::Clock;

use crate::database::DatabaseOptions;
use crate::database::tests::stage::Fixture;
use crate::tables::catalog::KeyspaceOptions;

const BYTES_PER_SECOND: u64 = 2 << 20;

/// Writes and merges `rounds` tables with the same keys. Returns the merged bytes and the time.
fn merge(rounds: u32, keys: u32, value_bytes: usize) -> (u64, Duration) {
    let options = DatabaseOptions {
        memtable_bytes: 64 << 20,
        table_bytes: 64 << 20,
        level_base_bytes: 1 << 30,
        level_0_compaction_tables: 4,
        compaction_bytes_per_second: Some(BYTES_PER_SECOND),
        ..DatabaseOptions::for_tests()
    };
    let keyspace = Fixture::with(options, KeyspaceOptions::unlogged().uncompressed());
    let (stage, database) = (&keyspace.stage, &keyspace.database);
    let mut now = stage.clock.monotonic();
    let begun = now;
    for round in 0..rounds {
        for key in 0..keys {
            let value = vec![u8::try_from(round).unwrap(); value_bytes];
            keyspace.put_one(key.to_be_bytes().to_vec(), value);
        }
        stage.flush(&keyspace);
    }
    let mut last = begun;
    let mut merged = 0;
    while let Some(next) = stage.executor.next_timer() {
        stage.clock.advance(next.saturating_duration_since(now));
        now = next;
        stage.run();
        let before = std::mem::replace(&mut merged, database.metrics().compaction_read_bytes);
        if before < merged {
            last = now;
        }
        assert!(now < begun + Duration::from_hours(1), "it never ends");
    }
    assert_eq!(database.metrics().compaction_debt_bytes, 0);
    assert!(merged > 0);
    (merged, last.saturating_duration_since(begun))
}

/// Allows for one 1 MiB step, since the delay comes after each step.
fn check(rounds: u32, keys: u32, value_bytes: usize) {
    let (merged, elapsed) = merge(rounds, keys, value_bytes);
    let due = merged.saturating_sub(1 << 20) * 1_000 / BYTES_PER_SECOND;
    let due = Duration::from_millis(due);
    let range = due * 9 / 10..due * 11 / 10 + Duration::from_secs(1);
    assert!(
        range.contains(&elapsed),
        "{merged} bytes are merged in {elapsed:?} instead of {due:?}"
    );
}

#[test]
fn large_tables_large_values_and_many_small_tables_are_merged_at_the_rate() {
    check(4, 64, 64 << 10);
    check(4, 2, 4 << 20);
    check(40, 20, 8 << 10);
}
