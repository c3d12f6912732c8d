//! The exact number of keys in a view, at the cost of the writes since the last count.
//!
//! ```text
//! stored(view) = stored(last view) + written keys that it has - written keys that the last one has
//! live(view)   = stored(view) - records that the expiry index names as due, and that have expired
//! ```

use std::collections::BTreeSet;
use std::ops::Bound;

use kelp_redis::layout::record_key;
use kelp_storage::Direction;

use super::journal::{JOURNAL_BYTES_MAX, Journal, Position};
use super::spans::Spans;
use super::{KeyScope, StateCounts, lock};
use crate::model::Deadline;
use crate::state::{Record, StateError, StateKey, StateView, expiry_start};

/// All databases for a few kinds of user. The least recently counted scope gives way.
pub(super) const SCOPE_COUNT_MAX: usize = 64;

/// A count is dropped when half as many keys as it has were looked up since it was last asked for,
/// because a scan is then cheaper. It lasts for at least this many lookups, which take milliseconds.
pub(super) const LOOKUP_COUNT_MIN: u64 = 10_000;

/// The memory of a key in a set, besides its bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

/// A scope that a client has asked for.
pub(super) struct Tracked {
    scope: KeyScope,
    state: State,
}

enum State {
    /// A client's request scans it.
    Scanning,
    /// The background work is to scan it.
    Wanted,
    Counted(Count),
}

/// The records of a scope in one view.
#[derive(Clone)]
struct Count {
    view: StateView,
    position: Position,
    /// With those that have expired and are not removed yet.
    stored: u64,
    /// The view's expiry index has no row before these times on the scales of [`Deadline::FIRST`].
    indexed_from: [u64; 2],
    /// The keys that were looked up for it since a client last asked.
    lookups: u64,
}

/// A count by reading all records of a scope.
pub(super) struct KeyScan {
    scope: KeyScope,
    spans: Spans,
    count: Count,
    dead: Dead,
}

/// The records of a count whose deadlines have passed at the time of the request.
#[derive(Clone, Copy, Default)]
struct Dead {
    count: u64,
    /// Whether one has not expired by the clock of the view.
    has_overdue: bool,
}

impl StateCounts {
    /// The number of live keys of `scope` in `view`, which may be any view of this state. It may read
    /// the disk.
    ///
    /// Returns `None` if that needs a scan, and `may_scan` denies one of its steps. The scope is then
    /// counted in the background, for later calls.
    ///
    /// # Errors
    /// The state cannot be read, or a key is [overdue](StateView::asked_at).
    pub fn count(
        &self,
        view: &StateView,
        scope: &KeyScope,
        may_scan: &dyn Fn() -> bool,
    ) -> Result<Option<u64>, StateError> {
        if let Some(last) = self.track(scope)
            && let Some(mut count) = self.correct(&last, scope, view)?
            && let Some(dead) = count.dead(scope)?
        {
            let live = dead.rest_of(count.stored);
            count.lookups = 0;
            self.keep(scope, Some(count));
            return live.map(Some);
        }
        let scan = self.scan(view, scope, may_scan);
        let complete = scan.as_ref().ok().filter(|scan| scan.spans.is_empty());
        self.keep(scope, complete.map(|scan| scan.count.clone()));
        let live = complete.map(|scan| scan.dead.rest_of(scan.count.stored));
        scan.and_then(|_| live.transpose())
    }

    /// Whether a scan of `scope` runs, or is left to the background work.
    pub fn is_scanning(&self, scope: &KeyScope) -> bool {
        let is_scanned = |own: &Tracked| !matches!(own.state, State::Counted(_));
        (lock(&self.tracked).iter()).any(|own| own.scope == *scope && is_scanned(own))
    }

    /// Moves all counts to the newest view, and drops those that are not worth it.
    pub(super) fn advance_counts(&self) -> Result<(), StateError> {
        let mut counts = Vec::new();
        for tracked in &*lock(&self.tracked) {
            if let State::Counted(count) = &tracked.state {
                counts.push((tracked.scope.clone(), count.clone()));
            }
        }
        let view = self.view();
        for (scope, last) in counts {
            let corrected = self.correct(&last, &scope, &view);
            let next = corrected.clone().ok().flatten();
            lock(&self.tracked).retain_mut(|tracked| {
                // A client may have stored a newer count meanwhile.
                let is_last = matches!(&tracked.state, State::Counted(count)
                    if tracked.scope == scope && count.position == last.position);
                if is_last && let Some(next) = &next {
                    tracked.state = State::Counted(next.clone());
                }
                !is_last || next.is_some()
            });
            corrected?;
        }
        let tracked = lock(&self.tracked);
        if tracked.is_empty() {
            *lock(&self.journal) = Journal::default();
        }
        Ok(())
    }

    /// Does a step of `scan`, or of a new one if a scope is wanted. Returns it if it is unfinished.
    pub(super) fn continue_scan(
        &self,
        scan: Option<KeyScan>,
    ) -> Result<Option<KeyScan>, StateError> {
        let is_wanted = |tracked: &&Tracked| matches!(tracked.state, State::Wanted);
        let wanted = (lock(&self.tracked).iter().find(is_wanted)).map(|own| own.scope.clone());
        let Some(scope) = wanted else {
            return Ok(None);
        };
        let mut scan = if let Some(scan) = scan {
            scan
        } else {
            self.start_journal()?;
            KeyScan::new(&self.view(), scope)?
        };
        let stepped = scan.step();
        if stepped.is_err() || !lock(&self.journal).covers(scan.count.position) {
            // Another try would end in the same way, so it waits for the next client.
            lock(&self.tracked).retain(|own| own.scope != scan.scope || !is_wanted(&own));
            return stepped.map(|()| None);
        }
        if !scan.spans.is_empty() {
            return Ok(Some(scan));
        }
        self.keep(&scan.scope, Some(scan.count));
        Ok(None)
    }

    /// Notes that a client asks for `scope`, and returns its last count.
    fn track(&self, scope: &KeyScope) -> Option<Count> {
        let mut all = lock(&self.tracked);
        let known = all.iter().position(|tracked| tracked.scope == *scope);
        let new = || Tracked {
            scope: scope.clone(),
            state: State::Scanning,
        };
        let mut tracked = known.map_or_else(new, |at| all.remove(at));
        if all.len() == SCOPE_COUNT_MAX {
            all.remove(0);
        }
        let last = match &mut tracked.state {
            State::Counted(count) => {
                count.lookups = 0;
                Some(count.clone())
            }
            State::Scanning | State::Wanted => None,
        };
        all.push(tracked);
        last
    }

    /// Stores a count unless there is a newer one. Without one that can be corrected later, it leaves
    /// the scope to the background work.
    fn keep(&self, scope: &KeyScope, count: Option<Count>) {
        let mut all = lock(&self.tracked);
        let Some(tracked) = all.iter_mut().find(|tracked| tracked.scope == *scope) else {
            return;
        };
        let count = count.filter(|count| lock(&self.journal).covers(count.position));
        match (&tracked.state, count) {
            (State::Counted(kept), Some(count)) if kept.position > count.position => {}
            (_, Some(count)) => tracked.state = State::Counted(count),
            (State::Counted(_), None) => {}
            (_, None) => tracked.state = State::Wanted,
        }
    }

    fn start_journal(&self) -> Result<(), StateError> {
        let _writing = lock(&self.writing);
        let newest = Position::of(&self.view())?;
        lock(&self.journal).start(newest);
        Ok(())
    }

    fn scan(
        &self,
        view: &StateView,
        scope: &KeyScope,
        may_scan: &dyn Fn() -> bool,
    ) -> Result<KeyScan, StateError> {
        self.start_journal()?;
        let mut scan = KeyScan::new(view, scope.clone())?;
        while !scan.spans.is_empty() && may_scan() {
            scan.step()?;
        }
        Ok(scan)
    }

    /// The count of `view`, which may be older than `last`; `None` if a scan is needed or cheaper.
    fn correct(
        &self,
        last: &Count,
        scope: &KeyScope,
        view: &StateView,
    ) -> Result<Option<Count>, StateError> {
        let position = Position::of(view)?;
        let Some(batches) = lock(&self.journal).between([last.position, position]) else {
            return Ok(None);
        };
        let (mut keys, mut indexed_from) = (Vec::new(), last.indexed_from);
        for batch in &batches {
            if batch.ranges.iter().any(|range| scope.overlaps(range)) {
                return Ok(None);
            }
            keys.extend(batch.keys().filter(|key| scope.contains(key)));
            for (from, written) in indexed_from.iter_mut().zip(batch.indexed_from) {
                *from = written.min(*from);
            }
        }
        keys.sort_unstable();
        keys.dedup();
        let lookups = last.lookups + keys.len() as u64;
        if lookups > LOOKUP_COUNT_MIN.max(last.stored / 2) {
            return Ok(None);
        }
        let mut stored = last.stored;
        for key in keys {
            stored += u64::from(view.engine().get(key)?.is_some());
            stored -= u64::from(last.view.engine().get(key)?.is_some());
        }
        Ok(Some(Count {
            view: view.clone(),
            position,
            stored,
            indexed_from,
            lookups,
        }))
    }
}

impl Count {
    /// The records past their deadlines; `None` if the sweep is too far behind to list them.
    ///
    /// Each record with a deadline has a row in the index, at that time or before it.
    fn dead(&mut self, scope: &KeyScope) -> Result<Option<Dead>, StateError> {
        let (view, now) = (&self.view, self.view.at_request(self.view.time()?));
        let (mut due, mut bytes) = (BTreeSet::new(), 0);
        for (scale, from) in Deadline::FIRST.into_iter().zip(&mut self.indexed_from) {
            let end = now.on_scale_of(scale).millis().saturating_add(1);
            if *from < end {
                // Later counts then pass none of the rows that the sweep has deleted so far.
                let first = view.first_deadline(scale.with_millis(*from))?;
                *from = first.map_or(u64::MAX, Deadline::millis);
            }
            if *from >= end {
                continue;
            }
            let [start, end] = [*from, end].map(|time| expiry_start(scale.with_millis(time)));
            let bounds = (Bound::Included(start), Bound::Excluded(end));
            for row in view.engine().range(bounds, Direction::Forward) {
                let (row, _) = row?;
                let decoded = StateKey::decode(&row);
                let decoded = decoded.map_err(|source| StateError::corrupt(&row, source))?;
                if let StateKey::Expiry { database, key, .. } = decoded {
                    due.extend(Some(record_key(database, &key)).filter(|key| scope.contains(key)));
                }
                bytes += KEY_OVERHEAD_BYTES + row.len();
                if bytes > JOURNAL_BYTES_MAX {
                    return Ok(None);
                }
            }
        }
        let mut dead = Dead::default();
        for key in due {
            if let Some(value) = view.engine().get(&key)? {
                dead.add(view, &Record::decode_at(&key, value)?.1)?;
            }
        }
        Ok(Some(dead))
    }
}

impl Dead {
    fn add(&mut self, view: &StateView, record: &Record) -> Result<(), StateError> {
        match view.is_live(record) {
            Err(StateError::Overdue) => self.has_overdue = true,
            is_live => self.count += u64::from(!is_live?),
        }
        Ok(())
    }

    /// The live keys among `stored` records.
    fn rest_of(self, stored: u64) -> Result<u64, StateError> {
        if self.has_overdue {
            return Err(StateError::Overdue);
        }
        Ok(stored - self.count)
    }
}

impl KeyScan {
    fn new(view: &StateView, scope: KeyScope) -> Result<Self, StateError> {
        Ok(Self {
            spans: Spans::of_heads(scope.spans.clone()),
            scope,
            count: Count {
                view: view.clone(),
                position: Position::of(view)?,
                stored: 0,
                indexed_from: [0; 2],
                lookups: 0,
            },
            dead: Dead::default(),
        })
    }

    fn step(&mut self) -> Result<(), StateError> {
        let Count { view, stored, .. } = &mut self.count;
        self.spans.step(view.engine(), &mut |key, value| {
            if self.scope.contains(key) {
                *stored += 1;
                self.dead.add(view, &Record::decode_at(key, value)?.1)?;
            }
            Ok(())
        })
    }
}
