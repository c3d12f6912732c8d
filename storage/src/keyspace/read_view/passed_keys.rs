//! The deleted keys that a scan has passed over since its last entry.

use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::ReadView;
use crate::base::direction::Direction;
use crate::base::kind::KeyspaceKind;
use crate::base::sync::atomic::Ordering;
use crate::entries::internal_key::successor;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::DeletedRuns;

/// The run cache is consulted after this many deleted keys, and then at each doubling.
const STEPS_BEFORE_LOOKUP: usize = 8;

/// The shortest run worth caching. A scan passes a shorter one in microseconds.
const RUN_KEYS_MIN: usize = 64;

/// A long run is recorded at this interval, in case the scan is abandoned.
const PART_KEYS: usize = 4_096;

pub(super) struct PassedKeys {
    runs: Arc<DeletedRuns>,
    /// The state that is scanned.
    sequence: SequenceNumber,
    time: WallMillis,
    /// The scan does not see the writes up to this number, because they are in a hash store.
    unseen_through: u64,
    direction: Direction,
    /// Whether a key was passed. If so, the first and the last one, in the order of the scan.
    has_passed: bool,
    first: Vec<u8>,
    last: Vec<u8>,
    /// Keys passed since the last cache hit.
    steps: usize,
}

impl PassedKeys {
    pub(super) fn new(view: &ReadView, direction: Direction) -> Self {
        let version = view.sources.version();
        Self {
            runs: Arc::clone(view.sources.deleted_runs()),
            sequence: view.sequence,
            time: view.time,
            unseen_through: match version.options().kind() {
                KeyspaceKind::Hash => version.last_sequence().get(),
                KeyspaceKind::Lsm | KeyspaceKind::Tree => 0,
            },
            direction,
            has_passed: false,
            first: Vec::new(),
            last: Vec::new(),
            steps: 0,
        }
    }

    /// Records the deleted `key`. Returns a cached run around it that the scan can skip.
    pub(super) fn pass(&mut self, key: &[u8]) -> Option<(Bytes, Bytes)> {
        self.steps += 1;
        let is_lookup_due = self.steps >= STEPS_BEFORE_LOOKUP && self.steps.is_power_of_two();
        let known = if is_lookup_due {
            let run = self.runs.find(key, self.sequence, self.time);
            run.filter(|_| self.runs.unseen_through.load(Ordering::Acquire) <= self.unseen_through)
        } else {
            None
        };
        if !std::mem::replace(&mut self.has_passed, true) {
            key.clone_into(&mut self.first);
        }
        key.clone_into(&mut self.last);
        if known.is_some() {
            self.steps = 0;
        } else if self.steps.is_multiple_of(PART_KEYS) {
            self.record_run();
        }
        known
    }

    /// The key that was passed last.
    pub(super) fn last(&self) -> Bytes {
        Bytes::copy_from_slice(&self.last)
    }

    /// The scan has come to an entry, or to its end.
    #[inline]
    pub(super) fn end(&mut self) {
        if self.steps >= RUN_KEYS_MIN {
            self.record_run();
        }
        self.steps = 0;
        self.has_passed = false;
    }

    fn record_run(&self) {
        let (first, last) = (&self.first, &self.last);
        let (smallest, largest) = match self.direction {
            Direction::Forward => (first, last),
            Direction::Reverse => (last, first),
        };
        let (start, end) = (Bytes::copy_from_slice(smallest), successor(largest));
        self.runs
            .unseen_through
            .fetch_max(self.unseen_through, Ordering::AcqRel);
        self.runs.add(start, end, self.sequence, self.time);
    }
}
