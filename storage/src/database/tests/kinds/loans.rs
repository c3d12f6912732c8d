//! A tree borrows memtables from the block cache while its flushes are behind.

use super::*;

const MEMTABLE_BYTES: u64 = 8 << 10;
const KEY_COUNT: u32 = 2_000;

/// A store of about 30 memtables, which has three of its own. The sizes count memtables.
fn filled(kind: KeyspaceKind, cache_size: u64, log_size: u64) -> Modelled {
    let options = DatabaseOptions {
        memtable_bytes: usize::try_from(MEMTABLE_BYTES).unwrap(),
        memtables_max: 3,
        block_cache_bytes: cache_size * MEMTABLE_BYTES,
        wal_bytes_max: log_size * MEMTABLE_BYTES,
        ..options()
    };
    let mut fixture = Modelled::on(MemFs::new(), kind, options);
    fixture.put(0..KEY_COUNT, 0);
    fixture.flush();
    fixture
}

/// Writes all that fits between the steps of eight flushes. Returns the most memtables that were
/// frozen, and the most that one flush took.
fn outrun(fixture: &mut Modelled, number_of: impl Fn(u32) -> u32) -> (usize, usize) {
    let (end, mut count) = (fixture.metrics().flushes + 8, 0);
    let (mut frozen_max, mut flushed_max) = (0, 0);
    while fixture.metrics().flushes < end {
        let is_flushing = fixture.try_lock_updates().is_none();
        while fixture.has_room() && (is_flushing || fixture.frozen_memtables() == 0) {
            count += 1;
            let (key, value) = (key(number_of(count)), Bytes::from(format!("{count:100}")));
            fixture.put_one(key.clone(), value.clone());
            fixture.expected.insert(key, value);
        }
        let frozen = fixture.frozen_memtables();
        if !fixture.stage.executor.step_one() {
            fixture.stage.clock.advance(Duration::from_millis(10));
        }
        frozen_max = frozen_max.max(frozen);
        flushed_max = flushed_max.max(frozen.saturating_sub(fixture.frozen_memtables()));
    }
    fixture.check();
    (frozen_max, flushed_max)
}

fn scattered(count: u32) -> u32 {
    count * 731 % KEY_COUNT
}

#[test]
fn the_cache_the_log_and_the_own_count_each_limit_a_loan() {
    for (cache_size, log_size, counts) in [
        (3, 99, (3, 2)),
        (12, 99, (6, 3)),
        (99, 8, (8, 4)),
        (99, 99, (12, 6)),
    ] {
        let mut fixture = filled(KeyspaceKind::Tree, cache_size, log_size);
        assert_eq!(outrun(&mut fixture, scattered), counts);
        let _old_view = fixture.view();
        fixture.flush();
        fixture.check();
        let ascending = outrun(&mut fixture, |count| KEY_COUNT + count);
        assert_eq!(ascending, (3, 1), "the loan has ended, and they need none");
        fixture.flush();
        assert_eq!(outrun(&mut fixture, scattered), counts);
    }
}

#[test]
fn a_loan_grows_with_the_tree() {
    let mut fixture = filled(KeyspaceKind::Tree, 99, 99);
    fixture.change(200..KEY_COUNT, |_| None);
    fixture.flush();
    assert_eq!(outrun(&mut fixture, scattered), (12, 6));
}

#[test]
fn a_hash_keyspace_does_not_borrow() {
    let mut fixture = filled(KeyspaceKind::Hash, 99, 99);
    assert_eq!(outrun(&mut fixture, scattered), (3, 2));
}

#[test]
fn borrowed_memtables_are_replayed() {
    let mut fixture = filled(KeyspaceKind::Tree, 99, 99);
    outrun(&mut fixture, scattered);
    assert_eq!(fixture.frozen_memtables(), 6);
    fixture.fixture = fixture.fixture.reopened();
    fixture.check();
    fixture.flush();
    fixture.check();
}
