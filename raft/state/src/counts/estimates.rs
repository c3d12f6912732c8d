//! Estimates of the keys and bytes, which cost the same at any size.
//!
//! Each write updates the [`Samples`]. They lack rows after a start, after a snapshot, and when most
//! of their rows were deleted. A *walk* then puts all present rows into them. Each of its steps
//! reads the newest view, and leaves out the rows that the applier writes meanwhile.

use std::collections::HashSet;

use bytes::Bytes;
use kelp_redis::eviction::is_counted;
use kelp_redis::layout::{ELEMENT, prefix_span};
use kelp_storage::{IndexedBatch, ReadView};

use super::deleted_ranges::DeletedRanges;
use super::replaced::Replaced;
use super::sample::ByHash;
use super::samples::{
    DatabaseCounts, IndexSample, Samples, SlotCounts, UsageSample, expiry_index_spans, hash_of,
};
use super::spans::Spans;
use super::{StateCounts, lock};
use crate::model::{Deadline, ReplicatedTime, StampMillis};
use crate::state::{EXPIRY, EXPIRY_DATE, RECORD, REDIS, StateError, StateView};

/// A step of a walk is repeated if more rows are written while it reads. They take 2 MiB.
const WRITTEN_COUNT_MAX: usize = 100_000;

/// The size of a replica's state. A figure that is not exact has a standard error below 3%.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// The databases that have keys, in order.
    pub databases: Vec<DatabaseCounts>,
    /// The keys and values of all records, of the rows of collections, and of scripts.
    pub bytes: u64,
    /// Whether the state was read after the last start or snapshot. Until then the figures are too low.
    pub is_complete: bool,
    /// The number of a walk that is about to improve the figures.
    pub awaited_walk: Option<u64>,
}

pub(super) struct Estimates {
    samples: Samples,
    is_complete: bool,
    /// Whether a reader has found that a walk is needed.
    is_walk_wanted: bool,
    walk: Option<Spans>,
    finished_walk_count: u64,
    /// What was written since the running step of the walk took its view.
    written: Option<Written>,
    /// Present on a leader. It is here to share the pass over each batch, and its hashes.
    pub(super) replaced: Option<Replaced>,
}

#[derive(Default)]
struct Written {
    hashes: HashSet<u64, ByHash>,
    ranges: DeletedRanges,
}

/// A step of a walk that has its view.
pub(super) struct WalkStep {
    view: ReadView,
    spans: Spans,
}

impl Estimates {
    pub(super) fn new(is_empty: bool) -> Self {
        Self {
            samples: Samples::default(),
            is_complete: is_empty,
            is_walk_wanted: false,
            walk: None,
            finished_walk_count: 0,
            written: None,
            replaced: None,
        }
    }

    pub(super) fn restart(&mut self) {
        *self = Self {
            finished_walk_count: self.finished_walk_count + 1,
            ..Self::new(false)
        };
    }

    pub(super) fn needs_upkeep(&self) -> bool {
        self.is_walk_wanted || self.walk.is_some()
    }

    /// The sample, and whether the state was read.
    pub(super) fn sample_usage(&mut self) -> (UsageSample, bool) {
        (self.samples.usage(), self.is_complete)
    }

    /// Notes a batch, and returns how many expired keys it removes or replaces.
    ///
    /// The sweep deletes a record and then its row of the expiry index. Nothing else deletes a due row.
    /// Expired keys that a put replaces before the sweep are estimated.
    pub(super) fn add(&mut self, batch: &IndexedBatch, now: ReplicatedTime) -> u64 {
        let mut ranges = batch.deleted_ranges().iter().peekable();
        let (mut expired_count, mut deleted_record) = (0_u128, None);
        for (position, (key, value)) in batch.operations().enumerate() {
            if let Some((_, range)) = ranges.next_if(|(at, _)| *at == position) {
                if let Some(written) = &mut self.written {
                    written.ranges.add(range);
                }
                self.written.take_if(|written| written.ranges.is_overfull());
                if !self.samples.delete_range(range) {
                    self.restart();
                }
            } else if is_counted(key) {
                let hash = hash_of(key);
                if let (RECORD, Some(replaced)) = (key[0], &mut self.replaced) {
                    replaced.write(hash, key, value);
                }
                self.note_written(hash);
                match (self.samples.write(hash, key, value), value) {
                    (Some((old, weight)), Some(_)) if now.has_reached(old) => {
                        expired_count += weight;
                    }
                    (_, None) if key[0] == RECORD => deleted_record = Some(&key[1..]),
                    _ => {}
                }
            } else if let [EXPIRY | EXPIRY_DATE, ..] = key[..] {
                let hash = hash_of(key);
                self.note_written(hash);
                self.samples.write(hash, key, value);
                if value.is_none()
                    && let Some(indexed) = key_if_due(key, now)
                {
                    expired_count += u128::from(deleted_record.take() == Some(indexed));
                }
            }
        }
        u64::try_from(expired_count).unwrap_or(u64::MAX)
    }

    #[inline]
    fn note_written(&mut self, hash: u64) {
        if let Some(written) = &mut self.written {
            written.hashes.insert(hash);
            (self.written).take_if(|written| written.hashes.len() > WRITTEN_COUNT_MAX);
        }
    }

    /// The rest of the running walk, or of a new one if it is wanted.
    fn spans_to_walk(&mut self) -> Option<Spans> {
        if std::mem::take(&mut self.is_walk_wanted) && self.walk.is_none() {
            let all = || {
                let live = [RECORD, REDIS, ELEMENT].map(|first| prefix_span(vec![first].into()));
                live.into_iter().chain(expiry_index_spans()).collect()
            };
            let depleted = self.samples.begin_refill().filter(|_| self.is_complete);
            self.walk = Some(Spans::new(depleted.unwrap_or_else(all)));
        }
        self.walk.clone()
    }
}

impl StateCounts {
    /// The present figures, from memory. If they need a walk, the background work starts one.
    pub fn estimate(&self, now: ReplicatedTime) -> Estimate {
        let mut estimates = lock(&self.estimates);
        let bytes = estimates.samples.bytes();
        let is_complete = estimates.is_complete;
        let needs_walk = !is_complete || estimates.samples.is_depleted();
        estimates.is_walk_wanted |= needs_walk && estimates.walk.is_none();
        let mut databases = estimates.samples.databases(now);
        for counts in &mut databases {
            counts.is_exact &= is_complete;
        }
        Estimate {
            databases,
            bytes,
            is_complete,
            awaited_walk: estimates
                .needs_upkeep()
                .then_some(estimates.finished_walk_count),
        }
    }

    /// Returns whether a walk is about to improve [`StateCounts::measure_usage`], and starts it.
    pub fn awaits_walk_for_usage(&self) -> bool {
        let mut estimates = lock(&self.estimates);
        if estimates.walk.is_none() {
            let lacks_largest = estimates.samples.want_largest();
            estimates.is_walk_wanted |=
                lacks_largest || !estimates.is_complete || estimates.samples.is_depleted();
        }
        estimates.needs_upkeep()
    }

    /// The keys of the sampled rows with the bytes that each stands for, and a view that has them.
    /// It waits for a write in progress.
    pub fn sampled_rows(&self) -> (Vec<(Bytes, u64)>, StateView) {
        let _writing = lock(&self.writing);
        let rows = lock(&self.estimates).samples.rows();
        (rows, StateView::new(self.keyspace.view()))
    }

    /// A sample of up to `count_max` rows, from memory. If it needs a walk, the background work starts one.
    pub fn sample_expiry_index(&self, count_max: usize) -> IndexSample {
        let mut estimates = lock(&self.estimates);
        let sample = estimates.samples.expiry_index(count_max);
        estimates.is_walk_wanted |=
            estimates.samples.is_index_depleted() && estimates.walk.is_none();
        sample
    }

    /// The keys of one database, as in [`StateCounts::estimate`].
    pub fn estimate_keys(&self, database: u8) -> u64 {
        lock(&self.estimates).samples.key_count(database)
    }

    /// The figures of [`StateCounts::estimate`] by slot. It reads only the samples.
    pub fn estimate_slots(&self) -> SlotCounts {
        lock(&self.estimates).samples.slots()
    }

    /// The keys of all databases, if the state was read. It starts no walk.
    pub fn known_key_count(&self) -> Option<u64> {
        let estimates = lock(&self.estimates);
        let counts = (0..=u8::MAX).map(|database| estimates.samples.key_count(database));
        estimates.is_complete.then(|| counts.sum())
    }

    /// Lets the background work read the state, if that was not done since the last start or snapshot.
    pub fn complete_estimates(&self) {
        let mut estimates = lock(&self.estimates);
        estimates.is_walk_wanted |= !estimates.is_complete && estimates.walk.is_none();
    }

    pub(super) fn begin_walk_step(&self) -> Option<WalkStep> {
        lock(&self.estimates).needs_upkeep().then_some(())?;
        // With this lock, each batch is either in the view or noted as written.
        let _writing = lock(&self.writing);
        let mut estimates = lock(&self.estimates);
        let spans = estimates.spans_to_walk()?;
        estimates.written = Some(Written::default());
        let view = self.keyspace.view();
        Some(WalkStep { view, spans })
    }

    /// Returns whether the walk has more steps.
    pub(super) fn finish_walk_step(&self, step: WalkStep) -> Result<bool, StateError> {
        let WalkStep { view, mut spans } = step;
        let mut rows: Vec<(u64, Bytes, Bytes)> = Vec::new();
        let read = spans.step(&view, &mut |key, value| {
            rows.push((hash_of(key), key.clone(), value));
            Ok(())
        });
        let mut estimates = lock(&self.estimates);
        let written = estimates.written.take();
        read?;
        let Some(written) = written else {
            return Ok(estimates.walk.is_some());
        };
        for (hash, key, value) in &rows {
            if !written.hashes.contains(hash) && written.ranges.last_of(key) == 0 {
                estimates.samples.write(*hash, key, Some(value));
            }
        }
        estimates.walk = Some(spans).filter(|spans| !spans.is_empty());
        if estimates.walk.is_none() {
            estimates.samples.end_refill();
            estimates.is_complete = true;
            estimates.finished_walk_count += 1;
        }
        Ok(estimates.walk.is_some())
    }
}

/// The database and the user key of a row of the expiry index, if its time has come.
fn key_if_due(row: &[u8], now: ReplicatedTime) -> Option<&[u8]> {
    let (millis, key) = row[1..].split_first_chunk()?;
    let time = match (row[0], u64::from_be_bytes(*millis)) {
        (EXPIRY, millis) => Deadline::Clock(StampMillis::new(millis)),
        (_, millis) => Deadline::Date(millis),
    };
    now.has_reached(time).then_some(key)
}
