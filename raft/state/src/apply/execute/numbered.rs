//! The commands to which a relaying node has given a number, in a session of the nodes (docs/adr/0074).
//!
//! ```text
//! under the number   a command                         `cancel`
//! nothing            runs; is kept if it has an effect  keeps "cancelled"
//! a reply            returns it                         returns it
//! "begun"            runs; is kept if it is the last    keeps "executed, forgotten"
//! ```
//!
//! Invariant: after a `cancel`, no command with its number changes a key of its slot.
//! Test: `a_cancel_returns_the_reply_or_stops_a_late_copy`.

use bytes::Bytes;
use kelp_redis::Request;
use kelp_redis::command::Command;
use kelp_seams::mutant;

use super::Execution;
use super::redis::is_digest;
use crate::model::{CommandHead, CommandIdentity, CommandRef, CommandReply, NodeId, ReplyStatus};
use crate::shard::{Coverage, Target, moved};
use crate::state::{SessionRecord, StateError};

/// The longest reply that is kept, except of a pop. It is part of the log format.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// What is kept after a step of a removal that is not its last.
const BEGUN: ReplyStatus = ReplyStatus::TryAgain;

/// What a numbered command is, as far as that decides what is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::apply) enum Numbered {
    Plain,
    Pop,
    /// Only the last step of a staged copy has an effect.
    CopyStep,
    RemovalStep,
}

impl Numbered {
    pub(super) fn of(request: &Request) -> Self {
        let ([words], false) = (&request.commands[..], request.is_transaction) else {
            return Self::Plain;
        };
        match words.first().and_then(|name| Command::find(name)) {
            Some(command) if command.pop().is_some() => Self::Pop,
            Some(command) if command.name != "kelp.stage" => Self::Plain,
            Some(command) if command.innermost(words).0.removes_in_steps() => Self::RemovalStep,
            Some(_) => Self::CopyStep,
            None => Self::Plain,
        }
    }
}

impl Execution<'_> {
    /// Executes a command with [`CommandHead::NUMBERED`], for which the nodes own the sessions.
    #[inline(never)]
    pub(super) fn run_for_relay(
        &mut self,
        node: NodeId,
        mut command: CommandRef<'_>,
    ) -> Result<CommandReply, StateError> {
        command.head.flags &= !CommandHead::NUMBERED;
        self.numbered = Some(Numbered::Plain);
        let reply = match command.head.identity {
            Some(identity) => self.run_once(node, &command, identity),
            None => self.run_command(node, &command),
        };
        self.numbered = None;
        reply
    }

    /// Continues `run_once`, which has found the number within the window of `record`.
    pub(super) fn run_numbered(
        &mut self,
        node: NodeId,
        command: &CommandRef<'_>,
        identity: CommandIdentity,
        mut record: SessionRecord,
        kept: Option<CommandReply>,
    ) -> Result<CommandReply, StateError> {
        let has_begun = match kept {
            Some(kept) if kept.status != BEGUN => return Ok(self.repeat_reply(node, kept)),
            kept => kept.is_some(),
        };
        let mut reply = self.run_command(node, command)?;
        if has_begun && reply.status == ReplyStatus::Cancelled {
            reply.status = ReplyStatus::ExecutedForgotten;
        }
        if let Some(kept) = self.keepable(&reply) {
            record.highest = record.highest.max(identity.sequence);
            self.store_reply(identity.session, identity.sequence, &kept);
            self.sessions.put(identity.session, record);
        }
        Ok(reply)
    }

    /// Only the shard that has the slot knows whether the number was used.
    pub(super) fn cancel(&self, database: u8, slot: u16) -> CommandReply {
        let target = match database {
            0 => Target::Slot(slot),
            _ => Target::FirstShard,
        };
        match self
            .slots
            .served
            .map(|served| served.check(target, Coverage::Cluster))
        {
            Some(Err(target)) => moved(target),
            _ => CommandReply::of(ReplyStatus::Cancelled),
        }
    }

    /// A node finds a long reply by the revision of the command that returns it.
    fn repeat_reply(&mut self, node: NodeId, kept: CommandReply) -> CommandReply {
        if !self.try_charge(kept.value.len()) {
            return CommandReply::of(ReplyStatus::TryAgain);
        }
        CommandReply {
            status: kept.status,
            revision: self.revision,
            value: self.shorten_reply(node, kept.value),
        }
    }

    /// `None` if the command has changed nothing, and its node may go on under the same number.
    fn keepable(&mut self, reply: &CommandReply) -> Option<CommandReply> {
        use ReplyStatus::{ConditionFalse, Moved, NotFound, TransactionTooLarge, TryAgain};
        if matches!(
            reply.status,
            TryAgain | Moved | NotFound | ConditionFalse | TransactionTooLarge
        ) {
            return None;
        }
        let bytes_max = match (self.numbered?, &reply.value[..]) {
            // An array is the state for the next step. A null means that there are no steps.
            (Numbered::RemovalStep, [b'*' | b'>', ..]) => return Some(CommandReply::of(BEGUN)),
            (Numbered::RemovalStep | Numbered::CopyStep, [b'*' | b'>' | b'$' | b'_', ..]) => {
                return None;
            }
            (Numbered::Pop, _) if !mutant!("forget_long_pop") => usize::MAX,
            _ => KEPT_BYTES_MAX,
        };
        let value = self.whole_value(reply);
        if value.len() > bytes_max {
            return Some(CommandReply::of(ReplyStatus::ExecutedForgotten));
        }
        self.work += value.len();
        Some(CommandReply {
            value,
            ..CommandReply::of(reply.status)
        })
    }

    fn whole_value(&self, reply: &CommandReply) -> Bytes {
        match self.redis.effects.large_replies.last() {
            Some((_, revision, whole)) if *revision == self.revision && is_digest(reply) => {
                whole.clone()
            }
            _ => reply.value.clone(),
        }
    }
}
