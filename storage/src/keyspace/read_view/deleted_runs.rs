//! A cache of runs of deleted keys, which lets scans skip them.
//!
//! A queue-like workload piles up tombstones before the first live key. A scan that passes many
//! consecutive deleted keys records the run here, and later scans seek past it. A run is valid for
//! the state in which it was found and all later ones, because a writer splits it at each put
//! before the value becomes visible.
//!
//! Tracking is off, and costs writers nothing, until a scan finds such a run.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::walk_start::WalkStart;
use crate::base::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::entries::batch::Operations;
use crate::entries::internal_key::successor;
use crate::entries::sequence_number::SequenceNumber;

/// The limit on cached runs (one per queue). The cache is cleared when it is exceeded.
const RUNS_MAX: usize = 4_096;

/// Runs between longer keys are not remembered.
const KEY_BYTES_MAX: usize = 1_024;

/// The number of recent puts tracked: more than arrive while a scan passes over a run.
const PUTS_MAX: usize = 1_024;

/// Tracking stops after this many puts without a cache hit.
const UNUSED_PUTS_MAX: usize = 100_000;

/// The known runs of one keyspace.
#[derive(Default)]
pub(crate) struct DeletedRuns {
    /// Whether writers track their puts.
    is_wanted: AtomicBool,
    state: Mutex<State>,
    /// The runs of a hash keyspace are those of its memtables. They say nothing of the writes up to
    /// this number, which were flushed when a run was found. It is raised before the run is added.
    pub(super) unseen_through: AtomicU64,
    pub(super) walk_start: WalkStart,
}

/// Invariants:
/// - Runs do not overlap.
/// - Every put after `noted_from` is in `puts`.
#[derive(Default)]
struct State {
    /// By their first keys.
    runs: BTreeMap<Bytes, Run>,
    /// The keys of recent puts, oldest first.
    puts: VecDeque<(SequenceNumber, Vec<u8>)>,
    /// `None` until the first tracked write.
    noted_from: Option<SequenceNumber>,
    /// Puts since the last cache hit.
    unused_puts: usize,
}

/// A range without live keys, from its key in the map up to `end` (exclusive).
#[derive(Clone, Debug)]
struct Run {
    end: Bytes,
    /// Valid from this sequence number on.
    since: SequenceNumber,
    /// Valid from this time on, since it may cover expired values.
    time: WallMillis,
}

impl DeletedRuns {
    /// The half-open run that contains `key` and is valid at `sequence` and `time`.
    pub(crate) fn find(
        &self,
        key: &[u8],
        sequence: SequenceNumber,
        time: WallMillis,
    ) -> Option<(Bytes, Bytes)> {
        if !self.is_wanted.load(Ordering::Acquire) {
            return None;
        }
        let mut state = lock(&self.state);
        let (start, run) = state.run_of(key)?;
        let holds = run.since <= sequence && run.time <= time;
        let found = holds.then(|| (start.clone(), run.end.clone()))?;
        state.unused_puts = 0;
        Some(found)
    }

    /// Records that a scan at `sequence` and `time` found no live key in `start..end`.
    pub(crate) fn add(&self, start: Bytes, end: Bytes, sequence: SequenceNumber, time: WallMillis) {
        if start.len().max(end.len()) > KEY_BYTES_MAX {
            return;
        }
        let mut state = lock(&self.state);
        let Some(noted_from) = state.noted_from else {
            // Puts since `sequence` were not tracked. Enable tracking for the next scan.
            self.is_wanted.store(true, Ordering::Release);
            return;
        };
        if sequence < noted_from {
            return;
        }
        let run = Run {
            end,
            since: sequence,
            time,
        };
        state.insert(start, run);
        let later = state.puts.iter().rev();
        let later = later.take_while(|(at, _)| *at > sequence);
        let later: Vec<_> = later.map(|(_, key)| key.clone()).collect();
        for key in later {
            state.cut(&key);
        }
    }

    /// Tracks a batch that starts at `first`. Call it under the writer lock, before publishing.
    #[inline]
    pub(crate) fn note(&self, operations: &impl Operations, first: SequenceNumber) {
        if !self.is_wanted.load(Ordering::Acquire) {
            return;
        }
        let mut state = lock(&self.state);
        let before = SequenceNumber::new(first.get().saturating_sub(1));
        state.noted_from.get_or_insert(before);
        // Most puts lie outside all runs, and a cut only shrinks those.
        let extent = state.extent();
        for (sequence, operation) in (first.get()..).zip(operations.lend()) {
            if operation.is_put() {
                if extent
                    .as_ref()
                    .is_some_and(|(start, end)| **start <= *operation.key && *operation.key < **end)
                {
                    state.cut(operation.key);
                }
                state.note_put(SequenceNumber::new(sequence), operation.key);
            }
        }
        if state.unused_puts > UNUSED_PUTS_MAX {
            *state = State::default();
            self.is_wanted.store(false, Ordering::Release);
        }
    }
}

impl State {
    /// From the start of the first run to the end of the last.
    fn extent(&self) -> Option<(Bytes, Bytes)> {
        let (first, last) = (self.runs.first_key_value()?, self.runs.last_key_value()?);
        Some((first.0.clone(), last.1.end.clone()))
    }

    /// The run that contains `key`.
    fn run_of(&self, key: &[u8]) -> Option<(&Bytes, &Run)> {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let before = self.runs.range::<[u8], _>(up_to).next_back();
        before.filter(|(_, run)| *key < *run.end)
    }

    fn note_put(&mut self, sequence: SequenceNumber, key: &[u8]) {
        self.unused_puts += 1;
        if key.len() > KEY_BYTES_MAX {
            self.puts.clear();
            self.noted_from = Some(sequence);
            return;
        }
        let mut copy = Vec::new();
        if self.puts.len() == PUTS_MAX
            && let Some((oldest, buffer)) = self.puts.pop_front()
        {
            (self.noted_from, copy) = (Some(oldest), buffer);
        }
        key.clone_into(&mut copy);
        self.puts.push_back((sequence, copy));
    }

    /// Splits the run that contains `key`, leaving the key out.
    fn cut(&mut self, key: &[u8]) {
        let Some((start, run)) = self.run_of(key) else {
            return;
        };
        let (start, run) = (start.clone(), run.clone());
        self.runs.remove(&start);
        let after = successor(key);
        if after < run.end {
            self.runs.insert(after, run.clone());
        }
        if *start < *key {
            let end = Bytes::copy_from_slice(key);
            self.runs.insert(start, Run { end, ..run });
        }
    }

    /// Adds a run, merging it with overlapping and adjacent ones.
    fn insert(&mut self, mut start: Bytes, mut run: Run) {
        loop {
            let up_to = (Bound::Unbounded, Bound::Included(&run.end));
            let before = self.runs.range::<Bytes, _>(up_to).next_back();
            let Some((met, _)) = before.filter(|(_, other)| other.end >= start) else {
                break;
            };
            let met = met.clone();
            if let Some(other) = self.runs.remove(&met) {
                start = start.min(met);
                run.end = run.end.max(other.end);
                run.since = run.since.max(other.since);
                run.time = run.time.max(other.time);
            }
        }
        if self.runs.len() >= RUNS_MAX {
            self.runs.clear();
        }
        self.runs.insert(start, run);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entries::batch::{Change, Operation};

    fn puts(keys: &[&'static str]) -> Vec<Operation> {
        let put = |key: &&'static str| Operation::Point {
            key: Bytes::from(*key),
            change: Change::Put(Bytes::new()),
        };
        keys.iter().map(put).collect()
    }

    fn at(sequence: u64) -> SequenceNumber {
        SequenceNumber::new(sequence)
    }

    fn run(start: &'static str, end: &'static str) -> (Bytes, Bytes) {
        (Bytes::from(start), Bytes::from(end))
    }

    const NOW: WallMillis = WallMillis::new(5);

    /// A cache that tracks puts from operation 10 on.
    fn wanted() -> DeletedRuns {
        let runs = DeletedRuns::default();
        runs.add("a".into(), "z".into(), at(1), NOW);
        assert_eq!(runs.find(b"b", at(1), NOW), None, "nobody took note");
        runs.note(&puts(&["0"]), at(10));
        runs
    }

    #[test]
    fn a_run_holds_from_the_state_on_in_which_it_was_found() {
        let runs = wanted();
        runs.add("b".into(), "d".into(), at(8), NOW);
        assert_eq!(runs.find(b"c", at(20), NOW), None, "too old to be known");
        runs.add("b".into(), "d".into(), at(12), NOW);
        assert_eq!(runs.find(b"b", at(12), NOW), Some(run("b", "d")));
        assert_eq!(runs.find(b"c", at(30), NOW), Some(run("b", "d")));
        assert_eq!(runs.find(b"c", at(11), NOW), None);
        assert_eq!(runs.find(b"c", at(12), WallMillis::new(4)), None);
        assert_eq!(
            (runs.find(b"a", at(12), NOW), runs.find(b"d", at(12), NOW)),
            (None, None)
        );
    }

    #[test]
    fn a_value_cuts_a_run_also_when_it_was_put_before_the_run_was_known() {
        let runs = wanted();
        runs.add("b".into(), "g".into(), at(12), NOW);
        runs.note(&puts(&["c"]), at(13));
        for (key, expected) in [
            ("b", Some(run("b", "c"))),
            ("c", None),
            ("d", Some(run("c\0", "g"))),
        ] {
            assert_eq!(runs.find(key.as_bytes(), at(13), NOW), expected, "{key}");
        }
        runs.note(&puts(&["m"]), at(14));
        runs.add("k".into(), "p".into(), at(13), NOW);
        assert_eq!(runs.find(b"l", at(14), NOW), Some(run("k", "m")));
        assert_eq!(runs.find(b"m", at(14), NOW), None);
        // A later scan that saw the key deleted restores the run.
        runs.add("k".into(), "p".into(), at(15), NOW);
        assert_eq!(runs.find(b"m", at(15), NOW), Some(run("k", "p")));
    }

    #[test]
    fn runs_that_meet_become_one() {
        let runs = wanted();
        for ((start, end), sequence) in [
            (run("b", "d"), 12),
            (run("f", "h"), 13),
            (run("x", "y"), 13),
            (run("d", "g"), 14),
        ] {
            runs.add(start, end, at(sequence), NOW);
        }
        assert_eq!(runs.find(b"b", at(14), NOW), Some(run("b", "h")));
        assert_eq!(runs.find(b"x", at(13), NOW), Some(run("x", "y")));
    }

    #[test]
    fn writers_stop_tracking_when_no_scan_benefits() {
        let runs = wanted();
        runs.add("b".into(), "d".into(), at(12), NOW);
        for sequence in (13..).take(UNUSED_PUTS_MAX + 1) {
            runs.note(&puts(&["0"]), at(sequence));
        }
        assert!(!runs.is_wanted.load(Ordering::Acquire));
        assert_eq!(runs.find(b"b", at(1 << 40), NOW), None);
    }
}
