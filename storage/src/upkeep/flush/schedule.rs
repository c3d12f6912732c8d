//! Decides when memtables are frozen, and which keyspace is flushed next.
//!
//! The schedule knows only the keyspaces that have unflushed data. One decision looks at those that
//! changed and at a fixed number of others, so its cost does not grow with their count.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kelp_seams::Monotonic;

use super::FlushParts;
use super::run::FLUSH_MEMTABLES_MAX;
use crate::base::ids::Lsn;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::notices::HandleId;
use crate::keyspace::update_lock::UpdateGuard;
use crate::keyspace::{Keyspace, Sources};
use crate::upkeep::rotation::{REVISITS_MAX, Rotation};

/// A memtable that deletes much table data is flushed after 1/N of the interval, to free space.
const EARLY_DIVISOR: u32 = 10;

/// The divisor for all memtables while disk space is too short for puts.
const SHORT_DIVISOR: u32 = 60;

/// The minimum of hidden bytes for an early flush.
const EARLY_BYTES_MIN: u64 = 4 << 20;

/// The least pause between checks of a memtable that cannot be frozen yet.
const RECHECK_MIN: Duration = Duration::from_millis(100);

/// Invariant: `by_due` and `by_log` are indexes of `waiting`.
#[derive(Default)]
pub(super) struct Schedule {
    waiting: BTreeMap<HandleId, Waiting>,
    by_due: BTreeSet<(Monotonic, HandleId)>,
    by_log: BTreeSet<(Lsn, HandleId)>,
    /// Deletes and a shortage of disk space bring a flush forward, and send no notice.
    revisits: Rotation,
    /// The keyspaces that have frozen memtables.
    ready: BTreeMap<HandleId, Keyspace>,
    flushes: Rotation,
}

/// An active memtable that is not empty.
struct Waiting {
    keyspace: Keyspace,
    /// Identifies the memtable.
    start: SequenceNumber,
    since: Monotonic,
    /// When to check it again or freeze it.
    due: Monotonic,
    logged_from: Option<Lsn>,
}

impl Schedule {
    /// Freezes the memtables that are due.
    pub(super) fn update(&mut self, parts: &FlushParts, control: &FlushControl) {
        for keyspace in control.notices().memtables.take() {
            self.check(&keyspace, parts);
        }
        if let Some(largest) = control.budget().largest_to_flush()
            && let Some(waiting) = self.waiting.get(&largest)
        {
            waiting.keyspace.want_flush();
            self.check_waiting(largest, parts);
        }
        let earliest = self.by_due.first().map(|(_, id)| *id);
        let oldest = self.by_log.first().map(|(_, id)| *id);
        let mut others: BTreeSet<_> = earliest.into_iter().chain(oldest).collect();
        // Freezing far ahead of the flushes would only make more and smaller tables.
        if self.ready.len() < REVISITS_MAX {
            others.extend(self.revisits.next_few(&self.waiting));
        }
        for id in others {
            self.check_waiting(id, parts);
        }
    }

    pub(super) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Locks the next keyspace in turn that has frozen memtables and can be flushed now.
    pub(super) fn next_ready(&mut self) -> Option<(Keyspace, UpdateGuard)> {
        (0..self.ready.len()).find_map(|_| {
            let keyspace = self.ready.get(&self.flushes.next(&self.ready)?)?;
            Some((keyspace.clone(), keyspace.try_lock_updates()?))
        })
    }

    /// When the next active memtable is due.
    pub(super) fn next_due(&self) -> Option<Monotonic> {
        self.by_due.first().map(|(due, _)| *due)
    }

    fn check_waiting(&mut self, id: HandleId, parts: &FlushParts) {
        if let Some(waiting) = self.waiting.get(&id) {
            self.check(&waiting.keyspace.clone(), parts);
        }
    }

    fn check(&mut self, keyspace: &Keyspace, parts: &FlushParts) {
        self.freeze_if_due(keyspace, parts);
        if keyspace.frozen_memtables() > 0 {
            self.ready.insert(keyspace.handle_id(), keyspace.clone());
        } else {
            self.ready.remove(&keyspace.handle_id());
        }
    }

    /// Freezes the active memtable if requested or due, unless a full flush is already queued.
    fn freeze_if_due(&mut self, keyspace: &Keyspace, parts: &FlushParts) {
        // Read the flag before the sources, so that they include all writes it refers to.
        let wanted = keyspace.take_flush_wanted();
        let sources = keyspace.sources();
        let active = sources.active();
        let known = self.forget(keyspace.handle_id());
        if active.is_empty() {
            return;
        }
        let (now, start) = (parts.clock.monotonic(), active.start());
        let known = known.filter(|waiting| waiting.start == start);
        let since = known.map_or(now, |waiting| waiting.since);
        let due = due(&sources, since, now, parts);
        let logged_from = active.logged_from();
        let holds_up_log = logged_from.is_some_and(|from| {
            parts.wal.files.written().0.saturating_sub(from.0) > parts.wal_bytes_max
        });
        let is_due = wanted || holds_up_log || now >= due;
        if is_due && sources.frozen_count() < FLUSH_MEMTABLES_MAX {
            return keyspace.freeze_active();
        }
        if wanted {
            keyspace.want_flush();
        }
        self.remember(Waiting {
            keyspace: keyspace.clone(),
            start,
            since,
            // The end of the queued flush sends a notice. A time in the past would make a job spin.
            due: if is_due {
                now + parts.interval.max(RECHECK_MIN)
            } else {
                due
            },
            logged_from,
        });
    }

    fn remember(&mut self, waiting: Waiting) {
        let id = waiting.keyspace.handle_id();
        self.by_due.insert((waiting.due, id));
        self.by_log
            .extend(waiting.logged_from.map(|from| (from, id)));
        self.waiting.insert(id, waiting);
    }

    fn forget(&mut self, id: HandleId) -> Option<Waiting> {
        let waiting = self.waiting.remove(&id)?;
        self.by_due.remove(&(waiting.due, id));
        if let Some(from) = waiting.logged_from {
            self.by_log.remove(&(from, id));
        }
        Some(waiting)
    }
}

/// When to freeze the active memtable of `sources`, or check it again.
fn due(sources: &Sources, since: Monotonic, now: Monotonic, parts: &FlushParts) -> Monotonic {
    let active = sources.active();
    let is_short = parts.catalog.space().is_short();
    let divisor = if is_short {
        SHORT_DIVISOR
    } else {
        EARLY_DIVISOR
    };
    let early = since + parts.interval / divisor;
    let deletes = active.tombstones() > 0 || !active.ranges().is_empty();
    let hides_much = || {
        let hidden = sources.hidden_by_active();
        is_short || (hidden.bytes >= EARLY_BYTES_MIN && hidden.is_worth_merging(0))
    };
    if (deletes || is_short) && (now < early || hides_much()) {
        early
    } else {
        since + parts.interval
    }
}
