//! The journal of what has become of recently popped keys (docs/adr/0094).
//!
//! A pop marks its key. The next [`Ending`] of a marked key is recorded with its position, and
//! removes the mark. So a queue costs one lookup for each entry, and a cluster without pops has no
//! rows. Rows are filed by generation; only the last two are kept. Format: docs/formats/state.md.
//!
//! Invariant: an ending is recorded if its key was popped within the last [`GENERATION_MILLIS`].
//! Test: `a_deletion_is_known_for_a_generation_and_the_journal_then_ends`.

mod rows;

use bytes::Bytes;
use kelp_redis::layout::prefix_span;
use kelp_redis::{Ending, KeyName, Span};

use super::Execution;
use super::live_keys::LiveKeys;
use crate::model::{Deadline, DecodeError, Revision, StampMillis};
use crate::state::{EntryStore, StateError};
use rows::{Fate, HEAD_KEY, Head, History, Mark, Position, generation_span};

/// Far longer than a reply can wait for its client, or a relay for an election.
const GENERATION_MILLIS: u64 = 600_000;

/// The journal's part of an entry's execution.
#[derive(Default)]
pub(super) struct PopJournal {
    /// Those of the running command. They are recorded when it has ended.
    pub(super) endings: Vec<Ending>,
    /// The head as it is in the batch, once `has_read_head` is set.
    head: Option<Head>,
    has_read_head: bool,
    /// A key that is known to have its mark.
    marked: Option<KeyName>,
    /// The endings that the entry has recorded.
    count: u32,
}

/// Where popped elements return to.
pub(super) struct Destination {
    pub(super) name: KeyName,
    /// That of the key when it became empty. It has not passed.
    pub(super) deadline: Option<Deadline>,
}

impl Execution<'_> {
    /// Notes that the running command deletes the engine's `key`, which may be absent.
    pub(super) fn note_deleted(&mut self, key: &Bytes) {
        self.redis.journal.endings.push(Ending::Deleted(KeyName {
            database: key[1],
            key: key.slice(2..),
        }));
    }

    /// Marks the keys of a pop, whose changes start at `first`.
    pub(super) fn mark_popped(&mut self, first: usize) -> Result<(), StateError> {
        for at in first..self.changes.len() {
            let change = &self.changes[at];
            let is_it = |own: &KeyName| own.database == change.database && own.key == change.key;
            if self.redis.journal.marked.as_ref().is_some_and(is_it) {
                continue;
            }
            let name = KeyName {
                database: change.database,
                key: change.key.clone(),
            };
            let head = self.head_for_pop()?;
            let key = Mark::key(head.generation, &name);
            if self.read(&key)?.is_none() {
                let older = self.read_mark(head.generation - 1, &name)?;
                self.put_mark(head, &name, older.unwrap_or(self.new_mark(None)));
            }
            self.redis.journal.marked = Some(name);
        }
        Ok(())
    }

    /// Records the endings of the command that has just run.
    #[inline(never)]
    pub(super) fn record_endings(&mut self) -> Result<(), StateError> {
        let mut endings = std::mem::take(&mut self.redis.journal.endings);
        if self.rules.has_pop_journal()
            && let Some(mut head) = self.current_head()?
        {
            self.redis.journal.marked = None;
            for ending in endings.drain(..) {
                self.record_ending(&mut head, ending)?;
            }
        }
        endings.clear();
        self.redis.journal.endings = endings;
        Ok(())
    }

    /// Whether [`Self::destination_of`] would see each ending of the key after the revision `popped`.
    pub(super) fn knows_endings(
        &mut self,
        name: &KeyName,
        popped: Revision,
    ) -> Result<bool, StateError> {
        if let Some(head) = self.stored_head()? {
            let Some(history) = head.history.filter(|history| popped < history.older_from) else {
                return Ok(true);
            };
            let mark = self.find_mark(head, name)?;
            if history.cleared_at < popped && mark.is_some_and(|mark| mark.since <= popped) {
                return Ok(true);
            }
        }
        let key = self.record_key(name.database, &name.key);
        let stored = self.read_stored(&key)?;
        Ok(stored.is_some_and(|(_, record)| record.revision == popped))
    }

    /// Follows the key from the revision `popped` until now. `None` if it was deleted or has expired.
    pub(super) fn destination_of(
        &mut self,
        mut name: KeyName,
        popped: Revision,
    ) -> Result<Option<Destination>, StateError> {
        let (mut from, mut deadline) = (Position::first_of(popped), None);
        let Some(head) = self.stored_head()? else {
            return Ok(Some(Destination { name, deadline }));
        };
        loop {
            let next = self.next_fate(head, &name, from)?;
            if let Some((emptied, at)) = self.find_mark(head, &name)?.and_then(|mark| mark.emptied)
                && from.revision <= emptied
                && next.as_ref().is_none_or(|(end, _)| emptied <= end.revision)
            {
                if self.now().has_reached(at) {
                    return Ok(None);
                }
                deadline = Some(at);
            }
            match next {
                // A split may have separated the two names since.
                Some((at, Fate::Moved(to))) if self.serves(&to) => (name, from) = (to, at.next()),
                Some((_, Fate::Deleted)) => return Ok(None),
                Some((_, Fate::Moved(_))) | None => {
                    return Ok(Some(Destination { name, deadline }));
                }
            }
        }
    }

    /// Call it when a key has its deadline again, which other commands may then change.
    pub(super) fn forget_deadline(&mut self, name: &KeyName) -> Result<(), StateError> {
        if let Some(head) = self.stored_head()? {
            self.put_mark(head, name, self.new_mark(None));
        }
        Ok(())
    }

    fn record_ending(&mut self, head: &mut Head, ending: Ending) -> Result<(), StateError> {
        let position = Position {
            revision: self.revision,
            number: self.redis.journal.count,
        };
        self.redis.journal.count += 1;
        let generation = head.generation;
        if matches!(ending, Ending::Cleared { .. } | Ending::Swapped(..))
            && let Some(history) = &mut head.history
        {
            history.cleared_at = self.revision;
            self.put_head(*head);
        }
        match ending {
            Ending::Deleted(name) => {
                self.end_key(*head, &name, position, &Fate::Deleted)?;
            }
            Ending::Moved(name, to) => {
                if self.end_key(*head, &name, position, &Fate::Moved(to.clone()))? {
                    self.put_mark(*head, &to, self.new_mark(None));
                }
            }
            Ending::Emptied(name, deadline) => {
                let deadline = match deadline {
                    kelp_redis::Deadline::Clock(at) => Deadline::Clock(StampMillis::new(at)),
                    kelp_redis::Deadline::Date(date) => Deadline::Date(date),
                };
                if self.begin_update(*head, &name)? {
                    self.put_mark(*head, &name, self.new_mark(Some(deadline)));
                }
            }
            Ending::Cleared {
                database,
                first,
                end,
            } => {
                let key = position.key_below(&rows::database_prefix(generation, database));
                self.batch.put(key, rows::encode_range(&first, &end));
            }
            Ending::Swapped(one, other) => {
                for (from, to) in [(one, other), (other, one)] {
                    let key = position.key_below(&rows::database_prefix(generation, from));
                    self.batch.put(key, rows::encode_swap(to));
                }
                // The marks have stayed in their databases.
                head.marks_all_through = generation + 1;
                self.put_head(*head);
            }
        }
        Ok(())
    }

    /// Records the fate of a key if it is marked, and returns whether it was.
    fn end_key(
        &mut self,
        head: Head,
        name: &KeyName,
        position: Position,
        fate: &Fate,
    ) -> Result<bool, StateError> {
        let is_marked = self.begin_update(head, name)?;
        if is_marked {
            self.put_fate(head, name, position, fate);
            for generation in head.generations() {
                self.batch.delete(Mark::key(generation, name).to_vec());
            }
        }
        Ok(is_marked)
    }

    /// Returns whether a key is marked. If the deadline in its mark has passed, that is recorded as a
    /// deletion, because the mark is about to change.
    fn begin_update(&mut self, head: Head, name: &KeyName) -> Result<bool, StateError> {
        let mark = self.find_mark(head, name)?;
        if let Some((revision, deadline)) = mark.and_then(|mark| mark.emptied)
            && self.now().has_reached(deadline)
        {
            self.put_fate(head, name, Position::last_of(revision), &Fate::Deleted);
        }
        Ok(mark.is_some() || head.generation <= head.marks_all_through)
    }

    /// The first ending of a key or of its database, from the position `from` on.
    fn next_fate(
        &mut self,
        head: Head,
        name: &KeyName,
        from: Position,
    ) -> Result<Option<(Position, Fate)>, StateError> {
        let mut first: Option<(Position, Fate)> = None;
        for generation in head.generations() {
            for prefix in [
                rows::key_prefix(generation, name),
                rows::database_prefix(generation, name.database),
            ] {
                let span = from.key_below(&prefix)..prefix_span(prefix).end;
                let found = self.first_fate_in(span, name)?;
                first = first.into_iter().chain(found).min_by_key(|(at, _)| *at);
            }
        }
        Ok(first)
    }

    fn first_fate_in(
        &mut self,
        span: Span,
        name: &KeyName,
    ) -> Result<Option<(Position, Fate)>, StateError> {
        self.work += self.batch_work();
        let engine = EntryStore::with_scans(self.view, self.scans);
        let mut rows = LiveKeys::new(self.batch, &engine, span);
        while let Some((key, value)) = rows.next()? {
            self.work += key.len() + value.len();
            let corrupt = |source| StateError::corrupt(&key, source);
            if let Some(fate) = Fate::decode(&value, name).map_err(corrupt)? {
                return Ok(Some((Position::of_key(&key).map_err(corrupt)?, fate)));
            }
        }
        Ok(None)
    }

    fn serves(&self, name: &KeyName) -> bool {
        let served = self.slots.served;
        served.is_none_or(|served| match served.check_key(name.database, &name.key) {
            Ok(()) => true,
            Err(target) => served.is_paused(target),
        })
    }

    fn put_fate(&mut self, head: Head, name: &KeyName, position: Position, fate: &Fate) {
        let key = position.key_below(&rows::key_prefix(head.generation, name));
        self.batch.put(key, fate.encode());
    }

    /// The mark of a key that was popped now, or has become empty now while it had a `deadline`.
    fn new_mark(&self, deadline: Option<Deadline>) -> Mark {
        Mark {
            emptied: deadline.map(|deadline| (self.revision, deadline)),
            since: if self.rules.dates_pop_journal() {
                self.revision
            } else {
                Revision::ABSENT
            },
        }
    }

    /// The history of a generation that begins now, after that of `old` or as the first.
    fn next_history(&self, old: Option<Head>) -> Option<History> {
        let (older_from, cleared_at) = match old.map(|old| old.history) {
            None => (self.revision, Revision::ABSENT),
            Some(None) => (Revision::ABSENT, self.revision),
            Some(Some(old)) => (old.newer_from, old.cleared_at),
        };
        self.rules.dates_pop_journal().then_some(History {
            older_from,
            newer_from: self.revision,
            cleared_at,
        })
    }

    fn put_mark(&mut self, head: Head, name: &KeyName, mark: Mark) {
        let key = Mark::key(head.generation, name);
        self.batch.put(key.to_vec(), mark.encode());
    }

    fn find_mark(&self, head: Head, name: &KeyName) -> Result<Option<Mark>, StateError> {
        match self.read_mark(head.generation, name)? {
            None => self.read_mark(head.generation - 1, name),
            found => Ok(found),
        }
    }

    fn read_mark(&self, generation: u32, name: &KeyName) -> Result<Option<Mark>, StateError> {
        self.read_decoded(&Mark::key(generation, name), Mark::decode)
    }

    /// Like `current_head`, and begins the journal if there is none.
    fn head_for_pop(&mut self) -> Result<Head, StateError> {
        let head = self.current_head()?;
        if let Some(head) = head.filter(|head| head.has_pops) {
            return Ok(head);
        }
        let head = Head {
            has_pops: true,
            ..head.unwrap_or_else(|| Head::first(self.now().clock, self.next_history(None)))
        };
        self.put_head(head);
        Ok(head)
    }

    /// The head, after the start of a new generation if that is due. A generation without a pop ends
    /// the journal.
    fn current_head(&mut self) -> Result<Option<Head>, StateError> {
        let now = self.now().clock;
        let is_over = |head: &Head| now.get().saturating_sub(head.since.get()) >= GENERATION_MILLIS;
        let Some(old) = self.stored_head()?.filter(is_over) else {
            return Ok(self.redis.journal.head);
        };
        self.store_overlay();
        let (older, newer) = (old.generation - 1, old.generation);
        if old.has_pops {
            let span = generation_span(older, older);
            self.batch.delete_range(span.start, span.end);
            self.put_head(Head {
                generation: newer + 1,
                since: now,
                has_pops: false,
                history: self.next_history(Some(old)),
                ..old
            });
        } else {
            let span = generation_span(older, newer);
            self.batch.delete_range(span.start, span.end);
            self.batch.delete(HEAD_KEY);
            self.redis.journal.head = None;
        }
        Ok(self.redis.journal.head)
    }

    fn stored_head(&mut self) -> Result<Option<Head>, StateError> {
        if !std::mem::replace(&mut self.redis.journal.has_read_head, true) {
            self.redis.journal.head = self.read_decoded(HEAD_KEY, Head::decode)?;
        }
        Ok(self.redis.journal.head)
    }

    fn put_head(&mut self, head: Head) {
        self.batch.put(HEAD_KEY, head.encode());
        self.redis.journal.head = Some(head);
    }

    fn read_decoded<T>(
        &self,
        key: &[u8],
        decode: fn(&[u8]) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, StateError> {
        let decoded = self.read(key)?.map(|value| decode(&value)).transpose();
        decoded.map_err(|source| StateError::corrupt(key, source))
    }
}
