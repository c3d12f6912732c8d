//! Compares random histories with a model that replays all operations for each query.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeBounds;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::crash_driver::scaled_count;
use crate::entries::key_range::{copied, prefix_bounds};
use crate::keyspace::read_view::RangeIterator;

type Bounds = (Bound<Bytes>, Bound<Bytes>);

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<(Bytes, Option<u8>)>),
    /// Deletes a half-open range, then puts some keys.
    DeleteRange(Bytes, Bytes, Vec<(Bytes, Option<u8>)>),
    /// Puts one key of each first byte, so that scans enter many buckets.
    Fill(u8),
    /// Overwrites a key until the memtable is mostly old versions.
    Overwrite(Bytes, u8),
    Freeze,
    /// Asks for a flush.
    Flush,
    /// Lets the jobs do some steps.
    Work(usize),
    /// Closes and opens the database: what was not flushed is lost.
    Reopen,
    Get {
        at: Index,
        key: Bytes,
    },
    Scan(Query),
    OpenIterator(Query),
    AdvanceIterators(usize),
}

#[derive(Clone, Debug)]
struct Query {
    at: Index,
    bounds: Bounds,
    direction: Direction,
}

/// All operations in order: the state at sequence number `n` is the effect of the first `n`.
#[derive(Default)]
struct Model {
    operations: Vec<Applied>,
}

#[derive(Clone)]
enum Applied {
    Point(Bytes, Option<Bytes>),
    DeleteRange(Bytes, Bytes),
}

impl Model {
    fn state_at(&self, sequence: usize) -> BTreeMap<Bytes, Bytes> {
        let mut state = BTreeMap::new();
        for operation in &self.operations[..sequence] {
            match operation {
                Applied::Point(key, Some(value)) => drop(state.insert(key.clone(), value.clone())),
                Applied::Point(key, None) => drop(state.remove(key)),
                Applied::DeleteRange(start, end) => {
                    state.retain(|key, _| key < start || end <= key);
                }
            }
        }
        state
    }

    fn scan(
        &self,
        sequence: usize,
        bounds: &Bounds,
        direction: Direction,
    ) -> VecDeque<(Bytes, Bytes)> {
        let state = self.state_at(sequence).into_iter();
        let entries = state.filter(|(key, _)| bounds.contains(key));
        match direction {
            Direction::Forward => entries.collect(),
            Direction::Reverse => entries.rev().collect(),
        }
    }
}

/// The keyspace, its model, and the open iterators with their expected remaining entries.
struct Comparison {
    keyspace: Fixture,
    model: Model,
    /// The state before the first write, or after the last open.
    first: ReadView,
    /// Every batch since that was not empty, in order.
    written: Vec<Written>,
    iterators: Vec<(RangeIterator, VecDeque<(Bytes, Bytes)>)>,
}

impl Comparison {
    fn new(options: DatabaseOptions) -> Self {
        let keyspace = Fixture::with(options, KeyspaceOptions::unlogged());
        keyspace.group_keys_by(group_of);
        Self {
            first: keyspace.view(),
            keyspace,
            model: Model::default(),
            written: Vec::new(),
            iterators: Vec::new(),
        }
    }

    fn run(&mut self, step: Step) {
        match step {
            Step::Write(operations) => self.write(WriteBatch::new(), operations),
            Step::DeleteRange(start, end, operations) => {
                let mut batch = WriteBatch::new();
                batch.delete_range(start.clone(), end.clone());
                let operation = Applied::DeleteRange(start, end);
                self.model.operations.push(operation);
                self.write(batch, operations);
            }
            Step::Fill(value) => {
                let puts = (0..=255).map(|byte| (Bytes::from(vec![byte]), Some(value)));
                self.write(WriteBatch::new(), puts.collect());
            }
            Step::Overwrite(key, count) => {
                for value in 0..count {
                    self.write(WriteBatch::new(), vec![(key.clone(), Some(value)); 3]);
                }
            }
            Step::Freeze => self.keyspace.freeze_active(),
            Step::Flush => flush_all(&self.keyspace),
            Step::Work(steps) => {
                for _ in 0..steps {
                    self.keyspace.stage.executor.step_one();
                }
            }
            Step::Reopen => self.reopen(),
            Step::Get { at, key } => {
                let (sequence, view) = self.view(at);
                let expected = self.model.state_at(sequence).remove(&key);
                assert_eq!(view.get(&key).unwrap(), expected);
            }
            Step::Scan(query) => {
                let (iterator, expected) = self.open_iterator(query);
                let entries: VecDeque<_> = iterator.map(Result::unwrap).collect();
                assert_eq!(entries, expected);
            }
            Step::OpenIterator(query) => {
                let opened = self.open_iterator(query);
                self.iterators.push(opened);
            }
            Step::AdvanceIterators(count) => {
                for (iterator, expected) in &mut self.iterators {
                    for number in 0..count {
                        let found = if number % 2 == 0 {
                            iterator.next().map(Result::unwrap)
                        } else {
                            let lent = iterator.next_borrowed().map(Result::unwrap);
                            lent.map(|(key, value)| (copied(key), copied(value)))
                        };
                        assert_eq!(found, expected.pop_front());
                    }
                }
            }
        }
    }

    /// An iterator, and the entries that it must yield.
    fn open_iterator(&self, query: Query) -> (RangeIterator, VecDeque<(Bytes, Bytes)>) {
        let (sequence, view) = self.view(query.at);
        let expected = self.model.scan(sequence, &query.bounds, query.direction);
        (view.range(query.bounds, query.direction), expected)
    }

    fn write(&mut self, mut batch: WriteBatch, operations: Vec<(Bytes, Option<u8>)>) {
        for (key, value) in operations {
            let value = value.map(|value| Bytes::from(vec![value]));
            match value.clone() {
                Some(value) => batch.put(key.clone(), value),
                None => batch.delete(key.clone()),
            }
            self.model.operations.push(Applied::Point(key, value));
        }
        let written = self.keyspace.write(batch).unwrap();
        assert_eq!(
            written.last.get(),
            u64::try_from(self.model.operations.len()).unwrap()
        );
        assert_eq!(self.keyspace.view().sequence(), written.last);
        self.written.push(written);
    }

    fn reopen(&mut self) {
        self.keyspace = self.keyspace.reopened();
        self.keyspace.group_keys_by(group_of);
        let before = std::mem::replace(&mut self.first, self.keyspace.view());
        let last = self.first.sequence();
        let mut batches = self.written.iter();
        let whole = last == before.sequence() || batches.any(|written| written.last == last);
        assert!(whole, "part of a batch was flushed");
        let flushed = usize::try_from(last.get()).unwrap();
        self.model.operations.truncate(flushed);
        self.written.clear();
    }

    /// The state after one of the operations since the last open, or before all of them.
    fn view(&self, at: Index) -> (usize, ReadView) {
        let first = usize::try_from(self.first.sequence().get()).unwrap();
        let sequence = first + at.index(self.model.operations.len() + 1 - first);
        let number = SequenceNumber::new(u64::try_from(sequence).unwrap());
        let batch = self
            .written
            .partition_point(|written| written.last < number);
        let view = match self.written.get(batch) {
            Some(written) if sequence > first => written.view_at(number),
            _ => self.first.clone(),
        };
        assert_eq!(view.sequence(), number);
        (sequence, view)
    }
}

/// Keys that begin with `a` are grouped by their second byte.
fn group_of(key: &[u8]) -> Option<usize> {
    matches!(key, [b'a', _, ..]).then_some(2)
}

/// Few keys, so that they are met again; with the extremes, ties in the first eight bytes,
/// prefixes of each other, and keys too long to be inline.
fn key() -> impl Strategy<Value = Bytes> {
    let ties = vec(prop_oneof![Just(0_u8), Just(0xFF), Just(b'a')], 6..10);
    let short = vec(prop_oneof![Just(0_u8), Just(0xFF), Just(b'a')], 0..3);
    let long =
        vec(prop_oneof![Just(0_u8), Just(0xFF)], 2).prop_map(|end| [vec![b'a'; 40], end].concat());
    prop_oneof![4 => short, 1 => ties, 1 => long].prop_map(Bytes::from)
}

fn bound() -> impl Strategy<Value = Bound<Bytes>> {
    prop_oneof![
        2 => key().prop_map(Bound::Included),
        2 => key().prop_map(Bound::Excluded),
        1 => Just(Bound::Unbounded),
    ]
}

fn direction() -> impl Strategy<Value = Direction> {
    prop_oneof![Just(Direction::Forward), Just(Direction::Reverse)]
}

fn step() -> impl Strategy<Value = Step> {
    let query = || {
        let prefix = key().prop_map(|key| prefix_bounds(&key[..key.len().min(2)]));
        let bounds = prop_oneof![3 => (bound(), bound()), 1 => prefix];
        let parts = (any::<Index>(), bounds, direction());
        parts.prop_map(|(at, bounds, direction)| Query {
            at,
            bounds,
            direction,
        })
    };
    prop_oneof![
        8 => vec((key(), any::<Option<u8>>()), 0..30).prop_map(Step::Write),
        2 => (key(), key(), vec((key(), any::<Option<u8>>()), 0..6)).prop_map(
            |(start, end, after)| Step::DeleteRange(start, end, after)
        ),
        1 => any::<u8>().prop_map(Step::Fill),
        1 => Just(Step::Freeze),
        4 => (any::<Index>(), key()).prop_map(|(at, key)| Step::Get { at, key }),
        4 => query().prop_map(Step::Scan),
        2 => query().prop_map(Step::OpenIterator),
        4 => (0..40_usize).prop_map(Step::AdvanceIterators),
    ]
}

/// Adds the steps that involve tables.
fn step_with_tables() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => step(),
        1 => Just(Step::Flush),
        4 => (1..12_usize).prop_map(Step::Work),
        1 => Just(Step::Reopen),
    ]
}

fn step_with_overwrites() -> impl Strategy<Value = Step> {
    let overwrite = (key(), 1..60_u8).prop_map(|(key, count)| Step::Overwrite(key, count));
    prop_oneof![4 => step_with_tables(), 1 => overwrite]
}

fn compare(options: DatabaseOptions, steps: Vec<Step>) {
    let mut comparison = Comparison::new(options);
    for step in steps {
        comparison.run(step);
    }
    comparison.run(Step::AdvanceIterators(300));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled_count(128).try_into().unwrap()))]

    #[test]
    fn every_view_reads_like_a_list_of_operations(steps in vec(step(), 1..60)) {
        compare(DatabaseOptions::default(), steps);
    }

    #[test]
    fn every_view_reads_the_same_while_memtables_are_rebuilt(
        steps in vec(step_with_overwrites(), 1..60),
    ) {
        let options = DatabaseOptions { memtables_max: 6, ..DatabaseOptions::for_tests() };
        let mut comparison = Comparison::new(options);
        comparison.run(Step::Overwrite(Bytes::new(), 40));
        prop_assert_eq!(comparison.keyspace.metrics().memtable_rebuilds, 1);
        for step in steps {
            comparison.run(step);
            comparison.keyspace.self_check().unwrap();
        }
        comparison.run(Step::AdvanceIterators(300));
    }

    #[test]
    fn every_view_reads_the_same_while_tables_are_made_and_merged(
        steps in vec(step_with_tables(), 1..80),
    ) {
        compare(DatabaseOptions::for_tests(), steps);
    }
}
