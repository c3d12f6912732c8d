//! The commands of one pass for one other shard.

use std::collections::VecDeque;
use std::sync::Arc;

use kelp_state::GroupId;

use super::parallel_shards::ParallelShards;
use crate::ports::failure::{Effect, Result};
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::relay::Relayed;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::run::Next;
use crate::ports::redis_port::run::pops::deliver;
use crate::ports::redis_port::state::is_plain_read;

pub(crate) struct Batch {
    /// Set if it runs beside those of other shards.
    pub(super) shard: Option<GroupId>,
    /// It is sent when the commands below this slot are answered. `None` from then on.
    pub(super) starts_at: Option<u64>,
    pub(crate) relayed: Relayed,
    /// The commands without a reply.
    pub(crate) commands: VecDeque<(CommandMeta, Arc<Call>)>,
}

impl Batch {
    /// Whether it may be sent, and the connection has memory for its next replies.
    pub(super) fn is_due(&self, replies: &Replies) -> bool {
        self.starts_at
            .is_none_or(|slot| slot <= replies.slots.next_reply())
            && replies.may_serve(self.commands[0].0.slot)
    }

    /// Notes that it is sent. Returns false if an earlier command has failed, and it must not be.
    pub(crate) fn may_advance(&mut self, replies: &Replies) -> bool {
        let mut commands = self.commands.iter();
        let are_reads = || commands.all(|(meta, _)| is_plain_read(meta.command));
        let starts_at = self.starts_at.take();
        !starts_at.is_some_and(|slot| replies.pipeline.stops(slot, are_reads))
    }

    /// Takes the `result` of its oldest command.
    pub(crate) fn answer(
        &mut self,
        connection: &Connection,
        replies: &mut Replies,
        pass: &mut InputPass,
        parallel: Option<&mut ParallelShards>,
        result: Result<Executed>,
    ) -> (CommandMeta, Next) {
        let (meta, call) = self
            .commands
            .pop_front()
            .expect("each call has its command");
        let command = meta.command.expect("it has a plan");
        let words = &call.request.commands[0];
        connection.recipient.invalidate_read(command, words);
        let failure = match result {
            Ok(done) => {
                return (
                    meta,
                    deliver(replies, &meta, &call, done.reply, done.journaled),
                );
            }
            Err(failure) => failure,
        };
        if connection.context.outage.reconnects() {
            self.relayed.stop(&failure);
            if self.relayed.has_overtaken() {
                replies.pipeline.note_executed(meta.slot + 1);
            } else if let Some((parallel, shard)) = parallel.zip(self.shard)
                && failure.effect == Effect::NotExecuted
                && replies.slots.is_on()
            {
                parallel.stop(replies, pass.now(&connection.context), shard, meta.slot);
                return (meta, Next::Refuse(connection.stalled(failure)));
            }
        }
        (meta, Next::Fail(failure))
    }
}
