//! Iterates over a memtable in either direction, yielding each key's newest visible version.
//!
//! The cursor holds no pointer into the list, so inserts cannot invalidate it. It copies a run of
//! entries ("stops") under one guard and seeks again for the next run. Runs grow from
//! [`RUN_STOPS_MIN`] to [`RUN_STOPS_MAX`], so that a short scan reads little ahead.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use crossbeam_epoch::Guard;
use crossbeam_skiplist::base::Entry;

use super::key::INLINE_BYTES_MAX;
use super::{Memtable, Probe};
use crate::base::direction::Direction;
use crate::entries::batch::Change;
use crate::entries::internal_key::Trailer;
use crate::entries::key_range::{Bounds, is_after_start, is_before_end};
use crate::entries::sequence_number::SequenceNumber;

/// The first run: about one screen of a paged scan, cheaper than the search that leads to it.
const RUN_STOPS_MIN: usize = 8;

/// The longest run: amortizes the seek, yet wastes little if the cursor is dropped.
const RUN_STOPS_MAX: usize = 64;

/// Versions of one key to step over before seeking instead; a seek costs about as much.
const VERSION_STEPS_MAX: usize = 8;

/// An owned position between two user keys of a memtable.
pub(crate) struct MemtableCursor {
    memtable: Arc<Memtable>,
    sequence: SequenceNumber,
    direction: Direction,
    /// The key range not yet read into `run`.
    rest: Bounds,
    run: VecDeque<Stop>,
    run_stops: usize,
    exhausted: bool,
    /// Shared buffer for the short keys of a run.
    keys: BytesMut,
}

/// The version of a user key at which the cursor stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stop {
    pub(crate) key: Bytes,
    pub(crate) change: Change,
}

type ListEntry<'a, 'g> = Entry<'a, 'g, super::MemKey, Bytes>;

/// The list has no backward links. Each step back is a search, so reading ahead saves little.
fn first_run(direction: Direction) -> usize {
    match direction {
        Direction::Forward => RUN_STOPS_MIN,
        Direction::Reverse => 1,
    }
}

impl MemtableCursor {
    /// A cursor over `bounds` as of `sequence`, positioned before the first entry.
    pub(crate) fn new(
        memtable: Arc<Memtable>,
        sequence: SequenceNumber,
        bounds: Bounds,
        direction: Direction,
    ) -> Self {
        Self {
            memtable,
            sequence,
            direction,
            rest: bounds,
            run: VecDeque::new(),
            run_stops: first_run(direction),
            exhausted: false,
            keys: BytesMut::new(),
        }
    }

    /// The range tombstone that covers `key` as of `sequence`. It applies to all older sources.
    pub(crate) fn covering_tombstone(
        &self,
        key: &[u8],
        sequence: SequenceNumber,
    ) -> Option<(Bytes, Bytes)> {
        let newest = self.memtable.ranges.newest(key, sequence);
        newest.map(|(_, range)| range)
    }

    /// Seeks to `bound`, which must not be before the current position in scan order.
    pub(crate) fn skip_to(&mut self, bound: Bound<Bytes>) {
        match self.direction {
            Direction::Forward => self.rest.0 = bound,
            Direction::Reverse => self.rest.1 = bound,
        }
        self.run.clear();
        self.exhausted = false;
    }

    /// The key of the next stop.
    pub(crate) fn peek(&mut self) -> Option<&Bytes> {
        if self.run.is_empty() && !self.exhausted {
            self.refill();
        }
        self.run.front().map(|stop| &stop.key)
    }

    /// Returns the next entry. Tombstones are included, because they hide older sources.
    pub(crate) fn next(&mut self) -> Option<Stop> {
        self.peek()?;
        self.run.pop_front()
    }

    fn refill(&mut self) {
        let memtable = Arc::clone(&self.memtable);
        if self.run_stops == first_run(self.direction) {
            memtable.prepare_scan(&self.rest);
        }
        let guard = crossbeam_epoch::pin();
        self.keys = BytesMut::with_capacity(self.run_stops * INLINE_BYTES_MAX);
        match self.direction {
            Direction::Forward => self.refill_forward(&memtable, &guard),
            Direction::Reverse => self.refill_reverse(&memtable, &guard),
        }
        self.exhausted = self.run.len() < self.run_stops;
        self.run_stops = (self.run_stops * 2).min(RUN_STOPS_MAX);
        if let Some(stop) = self.run.back() {
            let reached = Bound::Excluded(stop.key.clone());
            match self.direction {
                Direction::Forward => self.rest.0 = reached,
                Direction::Reverse => self.rest.1 = reached,
            }
        }
    }

    /// Copies an entry, as a tombstone if a later range tombstone covers it.
    fn stop_at(&mut self, memtable: &Memtable, entry: &ListEntry<'_, '_>) -> Stop {
        let key = entry.key().to_user_key(&mut self.keys);
        let sequence = entry.key().trailer().sequence();
        let deleted = memtable.ranges.newest(&key, self.sequence);
        let change = match deleted {
            Some((by, _)) if by > sequence => Change::Delete,
            _ => Change::from_stored(entry.key().trailer().kind(), entry.value().clone()),
        };
        Stop { key, change }
    }

    fn refill_forward(&mut self, memtable: &Memtable, guard: &Guard) {
        let mut position = match &self.rest.0 {
            Bound::Included(key) => seek_forward(memtable, key, Trailer::BEFORE_ALL, guard),
            Bound::Excluded(key) => seek_forward(memtable, key, Trailer::AFTER_ALL, guard),
            Bound::Unbounded => memtable.order.list.front(guard),
        };
        while let Some(first) = position {
            let key = first.key().user_key();
            if self.run.len() == self.run_stops || !is_before_end(key, &self.rest.1) {
                return;
            }
            let Some(candidate) = self.newest_visible(memtable, &first, guard) else {
                return;
            };
            if candidate.key().has_user_key(key) {
                let stop = self.stop_at(memtable, &candidate);
                self.run.push_back(stop);
                position = next_user_key(memtable, &candidate, guard);
            } else {
                position = Some(candidate);
            }
        }
    }

    /// The first entry from `entry` on that is visible or belongs to another key.
    fn newest_visible<'a: 'g, 'g>(
        &self,
        memtable: &'a Memtable,
        entry: &ListEntry<'a, 'g>,
        guard: &'g Guard,
    ) -> Option<ListEntry<'a, 'g>> {
        let key = entry.key().user_key();
        let mut candidate = entry.clone();
        for _ in 0..VERSION_STEPS_MAX {
            if candidate.key().trailer().sequence() <= self.sequence
                || !candidate.key().has_user_key(key)
            {
                return Some(candidate);
            }
            candidate = candidate.next()?;
        }
        seek_forward(memtable, key, Trailer::newest_at(self.sequence), guard)
    }

    fn refill_reverse(&mut self, memtable: &Memtable, guard: &Guard) {
        let mut position = match &self.rest.1 {
            Bound::Included(key) => seek_reverse(memtable, key, Trailer::AFTER_ALL, guard),
            Bound::Excluded(key) => seek_reverse(memtable, key, Trailer::BEFORE_ALL, guard),
            Bound::Unbounded => memtable.order.list.back(guard),
        };
        // Each position is the oldest version of its key: the last of the key in the order of the
        // list.
        while let Some(oldest) = position {
            let key = oldest.key().user_key();
            if self.run.len() == self.run_stops || !is_after_start(key, &self.rest.0) {
                return;
            }
            let before = oldest.prev();
            let single = before
                .as_ref()
                .is_none_or(|entry| !entry.key().has_user_key(key));
            let visible = oldest.key().trailer().sequence() <= self.sequence;
            if visible && single {
                let stop = self.stop_at(memtable, &oldest);
                self.run.push_back(stop);
            } else if visible {
                let newest = seek_forward(memtable, key, Trailer::newest_at(self.sequence), guard);
                let stop = newest.as_ref().map(|entry| self.stop_at(memtable, entry));
                self.run.extend(stop);
            }
            position = if single {
                before
            } else {
                seek_reverse(memtable, key, Trailer::BEFORE_ALL, guard)
            };
        }
    }
}

/// The first entry of the user key after that of `entry`.
fn next_user_key<'a: 'g, 'g>(
    memtable: &'a Memtable,
    entry: &ListEntry<'a, 'g>,
    guard: &'g Guard,
) -> Option<ListEntry<'a, 'g>> {
    let key = entry.key().user_key();
    let mut candidate = entry.clone();
    for _ in 0..VERSION_STEPS_MAX {
        candidate = candidate.next()?;
        if !candidate.key().has_user_key(key) {
            return Some(candidate);
        }
    }
    seek_forward(memtable, key, Trailer::AFTER_ALL, guard)
}

/// The first entry after (`key`, `trailer`).
fn seek_forward<'a: 'g, 'g>(
    memtable: &'a Memtable,
    key: &[u8],
    trailer: Trailer,
    guard: &'g Guard,
) -> Option<ListEntry<'a, 'g>> {
    let (list, probe) = (&memtable.order.list, Probe::new(key, trailer));
    list.lower_bound(Bound::Included(probe.as_dyn()), guard)
}

/// The last entry before (`key`, `trailer`).
fn seek_reverse<'a: 'g, 'g>(
    memtable: &'a Memtable,
    key: &[u8],
    trailer: Trailer,
    guard: &'g Guard,
) -> Option<ListEntry<'a, 'g>> {
    let (list, probe) = (&memtable.order.list, Probe::new(key, trailer));
    list.upper_bound(Bound::Included(probe.as_dyn()), guard)
}
