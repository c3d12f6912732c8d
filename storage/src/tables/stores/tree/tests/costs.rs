//! How much space and how many calls to the disk the tree needs.

use super::extent::{PAGE, PAGE_BYTES};
use super::*;

fn loaded(count: usize) -> Fixture {
    let mut store = empty_tree(LARGE_CACHE);
    store.write(puts(0..count, 0, 128));
    store
}

/// Overwrites scattered keys, some with values of several pages.
fn overwrite(store: &mut Fixture, round: usize) {
    let mut changes = puts((round * 7 % 90..1000).step_by(90), round, 128);
    changes.extend(puts([1000 + round % 4], round, 4000 + round % 5 * 4000));
    store.write(changes);
}

#[test]
fn ascending_updates_fill_their_pages() {
    let mut store = empty_tree(LARGE_CACHE);
    for round in 0..60 {
        store.write(puts(round * 37..(round + 1) * 37, 0, 128));
    }
    store.verify();
    let nodes = store.nodes();
    let leaves = nodes.iter().filter(|(_, node)| node.is_leaf());
    assert_eq!(leaves.count(), (60 * 37_usize).div_ceil(26));
}

#[test]
fn separators_are_short_and_long_prefixes_are_omitted() {
    let mut store = empty_tree(0);
    let entry = |number| [&[b'p'; 100], &*key(number), &[b's'; 30]].concat().into();
    store.write((0..2000).map(|number| (entry(number), Change::Put(Bytes::new()))));
    assert!(store.root().file_bytes < 2000 * 146 / 2);
    let nodes = store.nodes();
    assert!(nodes.iter().all(|(subtree, _)| subtree.lower.len() <= 116));
    let is_whole = |(_, node): &(Subtree, Node)| !node.is_leaf() || node.omitted().is_empty();
    assert!(loaded(500).nodes().iter().all(is_whole));
}

#[test]
fn deletes_leave_no_nearly_empty_nodes() {
    let mut store = loaded(8000);
    for round in 0..40 {
        // Each delete empties most of a few leaves, and leaves their neighbours alone.
        let starts = (round * 50 % 400..8000).step_by(400);
        let numbers = starts.flat_map(|start| start + round / 8 * 10..start + round / 8 * 10 + 9);
        store.write(numbers.map(|number| (key(number), Change::Delete)));
    }
    store.verify();
    assert_eq!(store.model.len(), 800);
    for (subtree, node) in store.nodes() {
        assert!(subtree.upper.is_none() || node.bytes().len() > PAGE_BYTES / 4);
    }
    assert_eq!(store.detail().top.unwrap().level, 1);
    let all = RangeSet::new([(key(0), key(8000))]);
    store.commit(&all, Model::new());
    store.verify();
    assert_eq!(store.root().used_bytes, 2 * PAGE, "header and free list");
}

#[test]
fn the_file_stops_growing_under_overwrites_and_reopens() {
    let mut store = loaded(1000);
    (0..40).for_each(|round| overwrite(&mut store, round));
    let settled = store.root().file_bytes;
    for round in 40..160 {
        overwrite(&mut store, round);
        if round % 7 == 0 {
            store = store.reopened();
        }
    }
    store.verify();
    assert!(store.root().file_bytes <= settled + 10 * PAGE);
    assert!(store.root().file_bytes < 2 * store.root().used_bytes);
}

#[test]
fn an_old_view_holds_only_its_own_pages() {
    let mut store = loaded(1000);
    let (old, model) = (Arc::clone(&store.state), store.model.clone());
    (0..120).for_each(|round| overwrite(&mut store, round));
    verify(&old, &model);
    assert!(store.root().file_bytes < old.root().used_bytes + 2 * store.root().used_bytes);
    drop(old);
    let before = store.root().file_bytes;
    store.write(puts(0..1000, 1, 128));
    assert_eq!(store.root().file_bytes, before);
}

#[test]
fn dropped_updates_leave_no_trace_in_the_next_root() {
    let (mut plain, mut retried) = (loaded(500), loaded(500));
    for round in 0..5 {
        let other = puts(0..300, round, 5000);
        drop(retried.begin(&RangeSet::default(), &other).unwrap());
        drop(retried.prepare(&other).unwrap());
        overwrite(&mut plain, round);
        overwrite(&mut retried, round);
        assert_eq!(retried.root(), plain.root());
    }
    retried.verify();
}

#[test]
fn a_large_value_is_not_rewritten_with_its_neighbours() {
    let mut store = loaded(10);
    store.write(puts([5], 0, 100_000));
    let before = store.root().file_bytes;
    store.write(puts([4, 6], 1, 128));
    assert!(store.root().file_bytes <= before + 2 * PAGE);
    store.verify();
}

#[test]
fn loads_scans_and_range_deletes_need_few_calls() {
    let mut store = empty_tree(LARGE_CACHE);
    store.write(puts(0..10_000, 0, 128));
    assert!(store.root().file_bytes > 380 * PAGE);
    assert!(store.faults.operation_count() < 10);
    for direction in [Direction::Forward, Direction::Reverse] {
        let cold = store.reopened();
        assert!(cold.faults.operation_count() <= 3, "an open reads one node");
        let read_all = || assert_eq!(scan(&cold.state, direction).unwrap().len(), 10_000);
        assert!(cold.operations_of(read_all) < 30);
        assert_eq!(cold.operations_of(read_all), 0);
    }
    store = store.reopened();
    store.commit(&RangeSet::new([(key(30), key(9970))]), Model::new());
    assert!(store.faults.operation_count() < 18);
    store.verify();
}

#[test]
fn written_nodes_are_cached_until_no_state_needs_them() {
    let mut store = loaded(1000);
    let (old, nodes) = (Arc::clone(&store.state), store.nodes());
    store.write(puts([500], 1, 128));
    for (key, change) in &store.model {
        let known = CachedValue::Known(Some(change.clone()));
        assert_eq!(store.state.get_cached(HashedKey::new(key)), known);
    }
    let uncached = || {
        let children = nodes.iter().map(|(subtree, _)| subtree.child);
        children
            .filter(|child| child.cached(&store.file).is_none())
            .count()
    };
    assert_eq!(uncached(), 0);
    drop(old);
    assert_eq!(uncached(), 2, "a leaf and the root");
    let cold = store.reopened();
    let look = || {
        let found = cold.state.get_cached(HashedKey::new(&key(3)));
        assert_eq!(found, CachedValue::NeedsDisk);
    };
    assert_eq!(cold.operations_of(look), 0);
}

#[test]
fn a_long_append_is_cached_only_if_the_tree_is_being_read() {
    for is_read in [false, true] {
        let mut store = loaded(100);
        if is_read {
            store.state.get(HashedKey::new(&key(0))).unwrap();
        }
        store.write(puts(100..2_000, 0, 1_000));
        let is_cached =
            |number| store.state.get_cached(HashedKey::new(&key(number))) != CachedValue::NeedsDisk;
        assert_eq!([500, 1_900].map(is_cached), [true, is_read]);
        store.verify();
    }
}
