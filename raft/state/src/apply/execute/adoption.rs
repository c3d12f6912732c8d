//! Sessions of other shards (docs/adr/0069).
//!
//! A shard takes such a session with its first command. It keeps the highest id that it has
//! forgotten.
//!
//! Invariant: it never takes one a second time, because a late duplicate would be executed again.
//! Test: `an_evicted_session_is_not_taken_again_but_a_newer_one_is`.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use kelp_seams::mutant;
use kelp_storage::Direction;

use super::Execution;
use crate::access::UserId;
use crate::model::{DecodeError, SessionId};
use crate::shard::{FIRST_SHARD, origin_of, session_of};
use crate::state::{SessionRecord, StateError, StateKey, StateView};

impl Execution<'_> {
    /// The id of a session that is opened now.
    pub(super) fn next_session(&self) -> SessionId {
        session_of(
            self.shards.as_ref().map_or(FIRST_SHARD, |state| state.own),
            self.revision,
        )
    }

    /// Whether another shard has opened it. Only that one closes it.
    pub(super) fn is_foreign(&self, session: SessionId) -> bool {
        self.slots.served.is_some()
            && self
                .shards
                .as_ref()
                .is_some_and(|state| state.own != origin_of(session))
    }

    /// Takes a session that this shard does not have, unless it may have had it before.
    #[cold]
    pub(super) fn adopt(
        &mut self,
        session: SessionId,
    ) -> Result<Option<SessionRecord>, StateError> {
        if !self.is_foreign(session) {
            return Ok(None);
        }
        let mut inherited = self.shards.iter().flat_map(|state| &state.inherited);
        let was_known = inherited
            .any(|bound| origin_of(*bound) == origin_of(session) && session <= *bound)
            || Some(session) <= self.forgotten(&bound_key(session, self.session_owner()))?;
        if was_known && !mutant!("adopt_any_session") {
            return Ok(None);
        }
        self.add_session(session).map(Some)
    }

    /// Call it before a session is evicted.
    pub(super) fn note_forgotten(&mut self, session: SessionId) -> Result<(), StateError> {
        let key = self
            .is_foreign(session)
            .then(|| bound_key(session, self.sessions.owner(session)));
        if let Some(key) = key
            && self.forgotten(&key)? < Some(session)
        {
            self.batch
                .put(key, Bytes::copy_from_slice(&session.get().to_be_bytes()));
        }
        Ok(())
    }

    fn forgotten(&self, key: &Bytes) -> Result<Option<SessionId>, StateError> {
        let id = self
            .read(key)?
            .map(|value| value[..].try_into().map(u64::from_be_bytes));
        let id = id
            .transpose()
            .map_err(|_| StateError::corrupt(key, DecodeError::malformed("session bound")));
        Ok(id?.map(SessionId::new))
    }
}

impl StateView {
    /// The rows by which a shard that drops all its sessions takes none of them again.
    pub fn bounds_of_all_sessions(&self) -> Result<BTreeMap<Bytes, Bytes>, StateError> {
        let first = StateKey::Session {
            session: SessionId::new(0),
        }
        .encode();
        let mut bounds = BTreeMap::<_, Bytes>::new();
        for row in self.engine().range(
            (Bound::Included(first), Bound::Unbounded),
            Direction::Forward,
        ) {
            let (key, value) = row?;
            let corrupt = |source| StateError::corrupt(&key, source);
            let (key, id) = match StateKey::decode(&key).map_err(corrupt)? {
                StateKey::Session { session } => {
                    let (_, user) = SessionRecord::decode_owned(&value).map_err(corrupt)?;
                    (
                        bound_key(session, user),
                        Bytes::copy_from_slice(&session.get().to_be_bytes()),
                    )
                }
                StateKey::ForgottenSessions { .. } => (key, value),
                StateKey::SessionReply { .. } => continue,
                _ => break,
            };
            let highest = bounds.entry(key).or_default();
            *highest = id.max(highest.clone());
        }
        Ok(bounds)
    }
}

/// Each user has its own bounds, so that none can block the others with an id that it has made up.
fn bound_key(session: SessionId, user: UserId) -> Bytes {
    // The built-in users share the sessions of `default`.
    let user = if user.is_built_in() {
        UserId::DEFAULT
    } else {
        user
    };
    StateKey::ForgottenSessions {
        origin: origin_of(session),
        user,
    }
    .encode()
}
