//! The tree against a `BTreeMap`.

use std::ops::{Bound, RangeBounds};

use kelp_seams::WallMillis;
use proptest::collection::vec;
use proptest::prelude::*;

use super::node::INLINE_BYTES_MAX;
use super::*;
use crate::base::limits::KEY_BYTES_MAX;
use crate::entries::expiring::Expiring;
use crate::tables::stores::testing::Entries;

const NUMBERS: usize = 1200;

/// How numbers become keys.
#[derive(Clone, Copy, Debug)]
enum Keys {
    /// Some are the start of others, or differ only in zeros at the end; one is empty.
    Short,
    /// Leaves omit a prefix.
    Prefixed,
    /// Separators are long, so the tree is high.
    Long,
    /// A few need a node of several pages.
    Mixed,
}

/// Changes `count` keys, `stride` apart: deletes them, or puts values of that length.
#[derive(Clone, Debug)]
struct Run {
    first: usize,
    count: usize,
    stride: usize,
    value_bytes: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
enum End {
    Commit,
    CommitAndKeep,
    CommitAndReopen,
    DropUpdate,
    DropResult,
}

#[derive(Clone, Debug)]
struct Round {
    deleted: Vec<(usize, usize)>,
    runs: Vec<Run>,
    end: End,
    bounds: (Bound<usize>, Bound<usize>),
    /// After so many entries, skip so many numbers ahead, to an included or an excluded bound.
    skips: Vec<(usize, usize, bool)>,
}

impl Keys {
    fn key(self, number: usize) -> Bytes {
        let padded = |bytes: usize| [&vec![b'p'; bytes], &key(number)[12..]].concat().into();
        match self {
            Self::Short if number < 8 => vec![0; number].into(),
            Self::Short => [(number / 4).to_string().as_bytes(), &[0; 3][..number % 4]]
                .concat()
                .into(),
            Self::Prefixed => padded(60),
            Self::Long => padded(1100),
            Self::Mixed if number.is_multiple_of(300) => padded(KEY_BYTES_MAX - 4),
            Self::Mixed if number.is_multiple_of(23) => padded(number * 7),
            Self::Mixed => key(number),
        }
    }
}

impl Round {
    fn changes(&self, keys: Keys, seed: usize) -> Model {
        let mut changes = Model::new();
        for run in &self.runs {
            for number in (run.first..NUMBERS).step_by(run.stride).take(run.count) {
                let change = match run.value_bytes.map(|bytes| value(number + seed, bytes)) {
                    None => Change::Delete,
                    Some(value) if (number + seed).is_multiple_of(5) => {
                        Change::PutUntil(Expiring::new(WallMillis::new(9), &value))
                    }
                    Some(value) => Change::Put(value),
                };
                changes.insert(keys.key(number), change);
            }
        }
        changes
    }

    fn verify_scan(&self, store: &Fixture, keys: Keys, direction: Direction) {
        let (lower, upper) = self.bounds;
        let bounds = (lower.map(|at| keys.key(at)), upper.map(|at| keys.key(at)));
        let within = store.model.iter().filter(|(key, _)| bounds.contains(*key));
        let mut rest: Entries = within.map(|(k, v)| (k.clone(), v.clone())).collect();
        let is_forward = direction == Direction::Forward;
        if is_forward {
            rest.reverse();
        }
        let mut cursor = Arc::clone(&store.state).cursor(bounds, direction);
        let mut number = if is_forward { 0 } else { NUMBERS };
        for &(count, distance, is_included) in &self.skips {
            for _ in 0..count {
                assert!(cursor.next().unwrap() == rest.pop());
            }
            number = if is_forward {
                number + distance
            } else {
                number.saturating_sub(distance)
            };
            let target = keys.key(number);
            rest.retain(|(key, _)| match key.cmp(&target) {
                std::cmp::Ordering::Equal => is_included,
                order => order.is_gt() == is_forward,
            });
            cursor.skip_to(if is_included {
                Bound::Included(target)
            } else {
                Bound::Excluded(target)
            });
        }
        while let Some(entry) = rest.pop() {
            assert!(cursor.next().unwrap() == Some(entry));
        }
        assert!(cursor.next().unwrap().is_none());
        assert!(cursor.next().unwrap().is_none());
    }
}

fn run() -> impl Strategy<Value = Run> {
    let large = INLINE_BYTES_MAX - 9..INLINE_BYTES_MAX + 2;
    let contents = prop_oneof![
        4 => (1..400_usize, (0..200_usize).prop_map(Some)),
        2 => (1..4_usize, (0..2500_usize).prop_map(Some)),
        1 => (1..20_usize, large.prop_map(Some)),
        1 => (1..6_usize, (4000..20_000_usize).prop_map(Some)),
        3 => (1..500_usize, Just(None)),
    ];
    let stride = prop_oneof![3 => Just(1), 1 => 2..100_usize];
    (0..NUMBERS, stride, contents).prop_map(|(first, stride, (count, value_bytes))| Run {
        first: first.saturating_sub(100),
        count,
        stride,
        value_bytes,
    })
}

fn round() -> impl Strategy<Value = Round> {
    let deleted = prop_oneof![2 => Just(vec![]), 1 => vec((0..NUMBERS, 0..NUMBERS), 1..4)];
    let end = prop_oneof![
        4 => Just(End::Commit),
        2 => Just(End::CommitAndKeep),
        1 => Just(End::CommitAndReopen),
        1 => Just(End::DropUpdate),
        1 => Just(End::DropResult),
    ];
    let bound = || {
        prop_oneof![
            Just(Bound::Unbounded),
            (0..NUMBERS).prop_map(Bound::Included),
            (0..NUMBERS).prop_map(Bound::Excluded),
        ]
    };
    let skips = vec((0..20_usize, 0..300_usize, any::<bool>()), 0..6);
    (deleted, vec(run(), 0..4), end, (bound(), bound()), skips).prop_map(
        |(deleted, runs, end, bounds, skips)| Round {
            deleted,
            runs,
            end,
            bounds,
            skips,
        },
    )
}

fn play(keys: Keys, cache_bytes: u64, rounds: &[Round]) {
    let (mut store, mut kept) = (empty_tree(cache_bytes), Vec::new());
    for (seed, round) in rounds.iter().enumerate() {
        let ranges = round.deleted.iter();
        let deleted = RangeSet::new(ranges.map(|&(start, end)| (keys.key(start), keys.key(end))));
        let changes = round.changes(keys, seed);
        match round.end {
            End::DropUpdate => drop(store.begin(&deleted, &changes).unwrap()),
            End::DropResult => drop(store.begin(&deleted, &changes).unwrap().finish().unwrap()),
            _ => store.commit(&deleted, changes),
        }
        match round.end {
            End::CommitAndKeep => kept.push((Arc::clone(&store.state), store.model.clone())),
            End::CommitAndReopen => {
                kept.drain(..).for_each(|(old, model)| verify(&old, &model));
                store = store.reopened();
            }
            _ => {}
        }
        if kept.len() > 2 {
            let (old, model) = kept.remove(seed % 2);
            verify(&old, &model);
        }
        for key in (seed..NUMBERS).step_by(19).map(|number| keys.key(number)) {
            let (expected, key) = (store.model.get(&key), HashedKey::new(&key));
            if let CachedValue::Known(found) = store.state.get_cached(key) {
                assert!(found.as_ref() == expected);
            }
            assert!(store.state.get(key).unwrap().as_ref() == expected);
        }
        round.verify_scan(&store, keys, Direction::Forward);
        round.verify_scan(&store, keys, Direction::Reverse);
        store.verify();
        for (subtree, node) in store.nodes() {
            assert!(node.is_leaf() || node.count() > 1 || subtree.upper.is_none());
        }
    }
    for (old, model) in &kept {
        verify(old, model);
    }
    assert!(store.salvaged() == (store.model, 0));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_tree_has_the_entries_of_its_model(
        keys in prop::sample::select(&[Keys::Short, Keys::Prefixed, Keys::Long, Keys::Mixed][..]),
        cache_bytes in prop::sample::select(&[0, 64 << 10, LARGE_CACHE][..]),
        rounds in vec(round(), 1..20),
    ) {
        play(keys, cache_bytes, &rounds);
    }
}

#[test]
fn the_longest_keys_and_values_of_several_chunks_are_stored() {
    let long_key = |number| Bytes::from([&vec![7; KEY_BYTES_MAX - 16], &*key(number)].concat());
    let mut store = empty_tree(LARGE_CACHE);
    let lengths = [0, INLINE_BYTES_MAX, 1 << 20, (2 << 20) + 1, 3 << 20];
    let length = |number: usize| lengths.get(number).copied().unwrap_or(INLINE_BYTES_MAX);
    store.write((0..20).map(|at| (long_key(at), Change::Put(value(at, length(at))))));
    store.write([(Bytes::new(), Change::Put(Bytes::new()))]);
    assert!(store.detail().top.unwrap().level >= 2);
    store = store.reopened();
    store.verify();
    store.write((0..20).step_by(2).map(|at| (long_key(at), Change::Delete)));
    store.verify();
    for (key, change) in &store.model {
        assert!(store.state.get(HashedKey::new(key)).unwrap().as_ref() == Some(change));
    }
}

#[test]
fn lookups_go_on_when_no_more_inner_nodes_may_be_resident() {
    let mut store = empty_tree(LARGE_CACHE);
    store.write((0..300).map(|number| (Keys::Long.key(number), Change::Put(key(number)))));
    let (file, detail) = (Arc::clone(&store.file), store.detail());
    let top = detail.top.unwrap().read(&file, detail.page_count).unwrap();
    assert!(top.level() >= 2);
    let tree = Tree::new(file, store.root(), detail, Some(top), None);
    let resident = &tree.resident_bytes;
    resident.store(RESIDENT_BYTES_MAX - 1, Ordering::Relaxed);
    for (key, change) in &store.model {
        let found = tree.get(HashedKey::new(key)).unwrap();
        assert_eq!(found.as_ref(), Some(change));
    }
    let slots = tree.top.as_ref().unwrap().children.iter();
    assert_eq!(slots.filter(|slot| slot.get().is_some()).count(), 1);
}
