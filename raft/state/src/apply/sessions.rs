//! The client sessions, with their LRU order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use kelp_storage::{Direction, IndexedBatch, ReadView};

use crate::access::UserId;
use crate::model::{DecodeError, LogIndex, SESSIONS_MAX, SessionId};
use crate::state::{SessionRecord, StateError, StateKey};

/// A cache of all session records, including changes by the entry being applied.
///
/// Invariants:
/// - `by_use` lists each session once, with its last use. Asserted in `store`.
///   Test: `the_least_recently_used_session_is_evicted`.
/// - `changed` is empty between entries.
///   Test: `copies_of_a_command_are_executed_once_also_after_a_restart`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sessions {
    records: BTreeMap<SessionId, SessionRecord>,
    /// The owners other than `default`.
    owners: BTreeMap<SessionId, UserId>,
    by_use: BTreeSet<(LogIndex, SessionId)>,
    changed: BTreeSet<SessionId>,
}

impl Sessions {
    /// Reads all records, stepping over the replies between them.
    pub(super) fn load(view: &ReadView) -> Result<Self, StateError> {
        let mut sessions = Self::default();
        let end = key_of(SessionId::new(u64::MAX));
        let mut next = SessionId::new(0);
        loop {
            let bounds = (Bound::Included(key_of(next)), Bound::Included(end.clone()));
            let Some(entry) = view.range(bounds, Direction::Forward).next() else {
                return Ok(sessions);
            };
            let (key, value) = entry?;
            let corrupt = |source| StateError::corrupt(&key, source);
            let StateKey::Session { session } = StateKey::decode(&key).map_err(corrupt)? else {
                return Err(corrupt(DecodeError::malformed("session key")));
            };
            let (record, owner) = SessionRecord::decode_owned(&value).map_err(corrupt)?;
            sessions.set_owner(session, owner);
            sessions.records.insert(session, record);
            sessions.by_use.insert((record.used, session));
            let Some(after) = session.get().checked_add(1) else {
                return Ok(sessions);
            };
            next = SessionId::new(after);
        }
    }

    pub(super) fn get(&self, session: SessionId) -> Option<SessionRecord> {
        self.records.get(&session).copied()
    }

    /// Whether `user` may use the session. Those from before feature version 8 have no owner, and
    /// count as sessions of `default` that the other built-in users may use too.
    pub(super) fn belongs_to(&self, session: SessionId, user: UserId) -> bool {
        let owner = self.owners.get(&session);
        owner.map_or(user.is_built_in(), |owner| *owner == user)
    }

    pub(super) fn owner(&self, session: SessionId) -> UserId {
        self.owners.get(&session).copied().unwrap_or_default()
    }

    pub(super) fn set_owner(&mut self, session: SessionId, owner: UserId) {
        if owner != UserId::DEFAULT {
            self.owners.insert(session, owner);
        }
    }

    /// Inserts or updates a session.
    pub(super) fn put(&mut self, session: SessionId, record: SessionRecord) {
        if let Some(before) = self.records.insert(session, record) {
            self.by_use.remove(&(before.used, session));
        }
        self.by_use.insert((record.used, session));
        self.changed.insert(session);
    }

    /// Removes a session from the cache. The caller deletes its stored record and replies.
    pub(super) fn remove(&mut self, session: SessionId) -> Option<SessionRecord> {
        let record = self.records.remove(&session)?;
        self.by_use.remove(&(record.used, session));
        self.changed.remove(&session);
        self.owners.remove(&session);
        Some(record)
    }

    /// The session to evict before opening another, if the limit is reached.
    pub(super) fn next_eviction(&self) -> Option<SessionId> {
        let (_, oldest) = self.by_use.first()?;
        (self.records.len() >= SESSIONS_MAX).then_some(*oldest)
    }

    /// Writes the records that the entry has changed.
    pub(super) fn store(&mut self, batch: &mut IndexedBatch) {
        assert_eq!(
            self.by_use.len(),
            self.records.len(),
            "each session has one last use"
        );
        for session in std::mem::take(&mut self.changed) {
            if let Some(record) = self.records.get(&session) {
                batch.put(key_of(session), record.encode_owned(self.owner(session)));
            }
        }
    }
}

fn key_of(session: SessionId) -> bytes::Bytes {
    StateKey::Session { session }.encode()
}
