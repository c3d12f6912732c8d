//! The commands of one pass for one other shard.

use std::collections::VecDeque;
use std::sync::Arc;

use kelp_state::GroupId;

use super::invalidate;
use super::lanes::Lanes;
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::failure::{Effect, Failure};
use crate::ports::redis_port::execute::Call;
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::relay::Relayed;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::run::pops::deliver;

pub(super) struct Batch {
    /// Set if it runs beside those of other shards.
    pub(super) lane: Option<GroupId>,
    /// It is sent when the commands below this slot are answered. `None` from then on.
    pub(super) starts_at: Option<u64>,
    pub(super) relayed: Relayed,
    /// The commands without a reply.
    pub(super) commands: VecDeque<(Mark, Arc<Call>)>,
}

impl Batch {
    /// Whether it may be sent, and the connection has memory for its next replies.
    pub(super) fn is_due(&self, replies: &Replies) -> bool {
        let (memory, next_reply) = (&replies.memory, replies.slots.next_reply());
        let is_awaited = self.commands[0].0.slot == next_reply && memory.output.is_empty();
        self.starts_at.is_none_or(|slot| slot <= next_reply) && (is_awaited || memory.may_serve())
    }

    /// Passes on the replies that have arrived.
    pub(super) fn answer(&mut self, parts: &mut Parts, mut lanes: Option<&mut Lanes>) {
        let mut bytes = 0;
        while bytes < SMALL_REPLY_BYTES
            && let Some(result) = self.relayed.take()
        {
            let (mark, call) = self.commands.pop_front().expect("each call has its mark");
            match result {
                Ok(executed) => {
                    bytes += executed.reply.len();
                    deliver(parts, mark, &call, executed.reply, executed.journaled);
                }
                Err(failure) => self.fail(parts, lanes.as_deref_mut(), mark, failure),
            }
            invalidate(&parts.connection, mark.command, &call.request.commands[0]);
        }
    }

    fn fail(&mut self, parts: &mut Parts, lanes: Option<&mut Lanes>, mark: Mark, failure: Failure) {
        if parts.context.outage.reconnects() {
            self.relayed.stop(&failure);
            if self.relayed.has_overtaken() {
                parts.replies.pipeline.note_executed(mark.slot + 1);
            } else if let Some((lanes, lane)) = lanes.zip(self.lane)
                && failure.effect == Effect::NotExecuted
                && parts.replies.slots.is_on()
            {
                lanes.stop(
                    &parts.context,
                    &parts.replies,
                    &mut parts.pass,
                    lane,
                    mark.slot,
                );
                return parts.refuse(mark, parts.stalled(failure));
            }
        }
        parts.fail(mark, failure);
    }
}
