//! Space, memory and file operations.

use kelp_seams::{Rng, SeededRng};

use super::*;
use crate::tables::stores::DATA_START;
use crate::tables::stores::hash::extent::Address;

#[test]
fn a_small_store_stays_small() {
    let mut store = empty_store();
    store.write(puts(0..3, 0, 5));
    assert_eq!(store.root().file_bytes, 5 * 4096);
    assert_eq!(store.root().used_bytes, 5 * 4096);
    for version in 1..100 {
        store.write(puts([version % 3], version, 5));
    }
    assert_eq!(store.root().file_bytes, 9 * 4096);
    store.write(deletes(0..3));
    assert_eq!(store.root().used_bytes, DATA_START);
}

/// The length of the file after many random overwrites, in percent of that after the load.
fn percent_after_overwrites(keeps_view: bool) -> u64 {
    let (mut store, rng) = (empty_store(), SeededRng::new(1));
    store.write(puts(0..2000, 0, 1000));
    let loaded = store.root().file_bytes;
    let view = keeps_view.then(|| (Arc::clone(&store.state), store.model.clone()));
    for version in 1..150 {
        let numbers = (0..200).map(|_| rng.next_u64() % 2000);
        store.write(puts(numbers, version, 1000));
    }
    store.assert_holds_model();
    assert!(store.root().used_bytes.abs_diff(loaded) < loaded / 50);
    if let Some((state, model)) = view {
        assert_holds(&state, &model);
    }
    store.root().file_bytes * 100 / loaded
}

#[test]
fn the_file_stops_growing_under_overwrites() {
    let percent = percent_after_overwrites(false);
    assert!(percent < 200, "{percent}");
}

#[test]
fn an_old_view_keeps_only_its_own_pages() {
    let percent = percent_after_overwrites(true);
    assert!(percent < 300, "{percent}");
}

#[test]
fn small_updates_of_mixed_sizes_do_not_fragment_the_file_without_bound() {
    let (mut store, rng) = (empty_store(), SeededRng::new(3));
    let mut file_bytes = Vec::new();
    for version in 0..1200 {
        let put = |_| {
            let bytes = 1000 + rng.next_u64() % (1000 << (rng.next_u64() % 8));
            let bytes = usize::try_from(bytes).unwrap();
            (key(rng.next_u64() % 300), value(version, bytes))
        };
        store.write((0..5).map(put));
        file_bytes.push(store.root().file_bytes);
    }
    store.assert_holds_model();
    let (halfway, root) = (file_bytes[600], store.root());
    assert!(
        root.file_bytes < halfway + halfway / 5,
        "{halfway} {root:?}"
    );
    assert!(root.file_bytes < 2 * root.used_bytes, "{root:?}");
}

#[test]
fn space_of_one_size_class_serves_others() {
    let mut store = empty_store();
    store.write(puts(0..1100, 0, 1000));
    let loaded = store.root().file_bytes;
    for (count, bytes) in [(20, 40_000), (200, 5000), (2000, 400)] {
        store.write(deletes(0..2000));
        store.write(puts(0..count, 1, bytes));
        assert_eq!(store.root().file_bytes, loaded);
    }
}

#[test]
fn dropped_updates_leak_nothing() {
    let run = |dropped_count| {
        let mut store = empty_store();
        for version in 0..4 {
            for _ in 0..dropped_count {
                store.prepare(&puts(0..150, 9, 3000)).unwrap();
            }
            store.write(puts(0..100, version, 1000));
        }
        store.root()
    };
    assert_eq!(run(0), run(2));
}

#[test]
fn a_lookup_needs_one_read_and_none_if_absent_or_freshly_written() {
    for (cache_bytes, reads) in [(0, 100), (8 << 20, 0)] {
        let mut store = store_with(cache_bytes, u64::MAX);
        store.write(puts(0..1000, 0, 128));
        check(&store.state).unwrap();
        let get = |number| store.state.get(HashedKey::new(&key(number))).unwrap();
        let present = || (0..100).for_each(|at| assert!(get(at * 10).is_some()));
        assert_eq!(store.operations_of(present), reads);
        let absent = || (1000..2000).for_each(|at| assert!(get(at).is_none()));
        assert_eq!(store.operations_of(absent), 0);
        let cached = |number| store.state.get_cached(HashedKey::new(&key(number)));
        assert_eq!(cached(5) == CachedValue::NeedsDisk, cache_bytes == 0);
        assert_eq!(cached(1000), CachedValue::Known(None));
    }
}

#[test]
fn scattered_overwrites_share_their_reads_and_writes() {
    let (mut store, rng) = (empty_store(), SeededRng::new(2));
    store.write(puts(0..5000, 0, 128));
    for version in 1..12 {
        let changes = puts((0..1000).map(|_| rng.next_u64() % 5000), version, 128);
        let mut next = None;
        let operations = store.operations_of(|| next = store.prepare(&changes).ok());
        assert!(operations < 50, "{operations}");
        store.install(next.unwrap(), changes);
    }
}

#[test]
fn the_index_takes_at_most_12_bytes_for_each_key() {
    let (index, rng) = (Index::new(), SeededRng::new(1));
    for count in 1..=50_000_usize {
        index.insert(rng.next_u64(), Address::unpack(count as u64 * 100));
        assert!(index.size().1 <= 12 * count + (16 << 10));
    }
}

fn index_of(store: &Fixture) -> Arc<Index> {
    let state: &HashState = (&*store.state as &dyn Any).downcast_ref().unwrap();
    Arc::clone(state.index().unwrap())
}

#[test]
fn updates_copy_the_index_only_for_an_old_view_and_leave_no_entries_behind() {
    let mut store = empty_store();
    store.write(puts(0..5_000, 0, 8));
    let overwrite = |store: &mut Fixture| {
        for version in 1..30 {
            store.write(puts((0..200).map(|at| at * 20 + version % 3), version, 8));
        }
        store.assert_holds_model();
        assert_eq!(index_of(store).size().0, 5_200);
    };
    let first = index_of(&store);
    overwrite(&mut store);
    assert!(Arc::ptr_eq(&first, &index_of(&store)));
    let (view, model) = (Arc::clone(&store.state), store.model.clone());
    store.write(deletes([1]));
    overwrite(&mut store);
    assert_holds(&view, &model);
    store.prepare(&puts(4_900..6_000, 99, 8)).unwrap();
    overwrite(&mut store);
    store.write(deletes(0..5_000));
    assert_eq!(index_of(&store).size(), (0, 0));
}
