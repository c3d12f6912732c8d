//! Exactly-once execution of the commands of client sessions.
//!
//! ```text
//! unknown, or of another user      session expired, no effect
//! below the floor                  executed, answer forgotten, no effect
//! floor + 1,024 or above           too far ahead, no effect
//! executed, its reply is kept      the stored reply, no effect
//! otherwise                        executed; the reply is kept until the floor has passed it
//! ```
//!
//! A session's id is the revision that opened it, so a late retry never hits another session.

use bytes::BytesMut;
use kelp_seams::mutant;

use super::Execution;
use crate::access::UserId;
use crate::model::{
    CommandIdentity, CommandRef, CommandReply, DecodeError, NodeId, ReplyStatus, Revision,
    SESSION_LONG_BYTES_MAX, SESSION_REPLY_BYTES_MAX, SESSION_WINDOW, SessionId, decode_replies,
    encode_replies,
};
use crate::state::{SessionRecord, StateError, StateKey};

/// The work charged for deleting a reply: its key in the batch.
const REPLY_WORK: usize = 64;

/// Values up to this length cost no more than the head of their record and are not counted.
const SHORT_BYTES_MAX: usize = 64;

impl Execution<'_> {
    /// Executes a command of a session unless it was executed before.
    pub(super) fn run_once(
        &mut self,
        node: NodeId,
        command: &CommandRef<'_>,
        identity: CommandIdentity,
    ) -> Result<CommandReply, StateError> {
        let CommandIdentity {
            session, sequence, ..
        } = identity;
        let known = match self.sessions.get(session) {
            None => self.adopt(session)?,
            known => known.filter(|_| self.owns(session)),
        };
        let Some(mut record) = known else {
            return Ok(CommandReply::of(ReplyStatus::SessionExpired));
        };
        if sequence < record.floor {
            return Ok(CommandReply::of(ReplyStatus::ExecutedForgotten));
        }
        record.used = self.applied.position.index;
        self.raise_floor(session, &mut record, identity.floor.min(sequence))?;
        self.sessions.put(session, record);
        // Checked after the floor is raised, because this command may acknowledge enough replies.
        if sequence - record.floor >= SESSION_WINDOW {
            return Ok(CommandReply::of(ReplyStatus::SequenceTooFar));
        }
        // A sequence number above the highest is new and needs no lookup.
        let kept = if sequence <= record.highest && !mutant!("session_command_twice") {
            self.kept_reply(session, sequence)?
        } else {
            None
        };
        if self.numbered.is_some() {
            return self.run_numbered(node, command, identity, record, kept);
        }
        if let Some(reply) = kept {
            return Ok(reply);
        }
        let reply = self.run_command(node, command)?;
        // These are not stored: the client retries the command.
        if !matches!(
            reply.status,
            ReplyStatus::TryAgain | ReplyStatus::Moved | ReplyStatus::OutOfMemory
        ) {
            record.highest = record.highest.max(sequence);
            self.keep_reply(session, &mut record, sequence, &reply);
            self.sessions.put(session, record);
        }
        Ok(reply)
    }

    /// Opens a session, and replies with its id as the revision.
    pub(super) fn open_session(&mut self) -> Result<CommandReply, StateError> {
        if !self.try_charge(0) {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        let session = self.next_session();
        self.add_session(session)?;
        Ok(CommandReply::done(Revision::new(session.get())))
    }

    /// At the limit, it evicts the least recently used session.
    pub(super) fn add_session(&mut self, session: SessionId) -> Result<SessionRecord, StateError> {
        while let Some(evicted) = self.sessions.next_eviction() {
            self.note_forgotten(evicted)?;
            self.close_session(evicted);
        }
        let record = SessionRecord::new(self.applied.position.index);
        self.sessions.put(session, record);
        self.sessions.set_owner(session, self.session_owner());
        Ok(record)
    }

    /// Whether the session is of the current user. Any other could read its kept replies.
    pub(super) fn owns(&self, session: SessionId) -> bool {
        self.sessions.belongs_to(session, self.session_owner())
    }

    /// The owner of the sessions that the current command opens and uses.
    pub(super) fn session_owner(&self) -> UserId {
        self.numbered
            .map_or_else(|| self.user_id(), |_| UserId::NODES)
    }

    pub(super) fn user_id(&self) -> UserId {
        self.access.user().map_or(UserId::DEFAULT, |user| user.id)
    }

    /// Deletes a session and its replies; false if it does not exist.
    pub(super) fn close_session(&mut self, session: SessionId) -> bool {
        let Some(record) = self.sessions.remove(session) else {
            return false;
        };
        for sequence in record.floor..=record.highest {
            self.work += REPLY_WORK;
            self.batch.delete(reply_key(session, sequence));
        }
        self.batch.delete(StateKey::Session { session }.encode());
        true
    }

    /// Deletes the replies that the client has acknowledged.
    fn raise_floor(
        &mut self,
        session: SessionId,
        record: &mut SessionRecord,
        floor: u64,
    ) -> Result<(), StateError> {
        for sequence in record.floor..floor.min(record.highest.saturating_add(1)) {
            if record.long_bytes > 0
                && let Some(reply) = self.kept_reply(session, sequence)?
            {
                record.long_bytes -= long_bytes(&reply);
            }
            self.batch.delete(reply_key(session, sequence));
        }
        record.floor = record.floor.max(floor);
        Ok(())
    }

    /// Stores a reply. Its value is dropped if it exceeds the per-reply or per-session limit.
    fn keep_reply(
        &mut self,
        session: SessionId,
        record: &mut SessionRecord,
        sequence: u64,
        reply: &CommandReply,
    ) {
        let long = long_bytes(reply);
        if reply.value.len() > SESSION_REPLY_BYTES_MAX
            || record.long_bytes + long > SESSION_LONG_BYTES_MAX
        {
            let forgotten = CommandReply {
                revision: reply.revision,
                ..CommandReply::of(ReplyStatus::ExecutedForgotten)
            };
            self.store_reply(session, sequence, &forgotten);
        } else {
            record.long_bytes += long;
            self.store_reply(session, sequence, reply);
        }
    }

    pub(super) fn store_reply(&mut self, session: SessionId, sequence: u64, reply: &CommandReply) {
        let mut kept = BytesMut::new();
        encode_replies(std::slice::from_ref(reply), &mut kept);
        self.batch.put(reply_key(session, sequence), kept.freeze());
    }

    fn kept_reply(
        &self,
        session: SessionId,
        sequence: u64,
    ) -> Result<Option<CommandReply>, StateError> {
        let key = reply_key(session, sequence);
        let Some(value) = self.read(&key)? else {
            return Ok(None);
        };
        let corrupt = |source| StateError::corrupt(&key, source);
        let replies = decode_replies(&value).map_err(corrupt)?;
        let reply = replies.into_iter().next();
        let reply = reply.ok_or_else(|| corrupt(DecodeError::malformed("session reply")))?;
        Ok(Some(reply))
    }
}

fn reply_key(session: SessionId, sequence: u64) -> bytes::Bytes {
    StateKey::SessionReply { session, sequence }.encode()
}

fn long_bytes(reply: &CommandReply) -> u32 {
    let bytes = reply.value.len();
    if bytes <= SHORT_BYTES_MAX {
        return 0;
    }
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
