//! The replies of a connection, with their memory, their timer and their metrics.

pub(super) mod recorder;

use kelp_redis::Reply;
use kelp_seams::Monotonic;
use kelp_wire::RespVersion;

use super::RedisContext;
use super::command_meta::CommandMeta;
use super::connection::Connection;
use super::state::{Pipeline, ReplyClock, ReplyOrder};
use crate::observe::CommandResult;
use crate::ports::connections::memory_use::MemoryUse;
use crate::ports::connections::{Answered, SMALL_REPLY_BYTES};
use crate::ports::failure::Failure;

use recorder::{Finished, Recorder};

pub(super) struct Replies {
    pub(super) slots: ReplyOrder,
    pub(super) clock: ReplyClock,
    pub(super) memory: MemoryUse,
    pub(super) pipeline: Pipeline,
    pub(super) recorder: Recorder,
}

impl Replies {
    pub(super) fn new(context: &RedisContext) -> Self {
        Self {
            slots: ReplyOrder::default(),
            clock: ReplyClock::new(context.port.clock.monotonic()),
            memory: MemoryUse::new(&context.port),
            pipeline: Pipeline::default(),
            recorder: Recorder::default(),
        }
    }

    /// Queues output that answers no command, behind the pending replies.
    pub(super) fn push(&mut self, message: &Reply, version: RespVersion) {
        let slot = self.slots.open();
        self.slots.answer(slot, &mut self.memory.output, |out| {
            message.encode_into(version, out);
        });
        self.memory.waiting_bytes = self.slots.bytes();
    }

    /// Queues the reason why the connection closes.
    pub(super) fn closing_message(&mut self, context: &RedisContext, failure: Failure) {
        context.metrics.failed(failure.cause());
        self.push(&failure.into(), RespVersion::V2);
    }

    /// Whether a reply from memory may be encoded now. Otherwise it must wait as a disk read does.
    #[inline]
    pub(super) fn has_memory_for(&self, reply: &Reply) -> bool {
        self.has_memory(reply.bytes())
    }

    #[inline]
    pub(super) fn has_memory(&self, bytes: usize) -> bool {
        bytes <= SMALL_REPLY_BYTES || bytes <= self.memory.reply_bytes_free()
    }

    /// Whether the reply in `slot` may be produced now. The one that all others wait for needs no memory.
    #[inline]
    pub(super) fn may_serve(&self, slot: u64) -> bool {
        self.memory.may_serve()
            || (slot == self.slots.next_reply() && self.memory.output.is_empty())
    }

    /// Whether all commands are answered, and their replies sent.
    #[inline]
    pub(super) fn is_drained(&self) -> bool {
        self.slots.len() == 0 && self.memory.output.is_empty()
    }

    /// Accounts for a command that has its reply, or will get none.
    pub(super) fn finished(
        &mut self,
        connection: &Connection,
        meta: &CommandMeta,
        result: CommandResult,
        now: Monotonic,
    ) {
        self.memory.in_flight_bytes -= meta.held_bytes;
        self.memory.waiting_bytes = self.slots.bytes();
        self.clock.replied(self.slots.next_reply(), now);
        let elapsed = now.saturating_duration_since(meta.started);
        let command = meta.command;
        let finished = Finished {
            command: command.map(|command| command.index),
            kind: meta.kind,
            result,
            started: meta.started,
        };
        let (context, caller) = (&connection.context, &connection.login.caller);
        self.recorder.count(context, finished);
        self.recorder
            .note_if_slow(context, &connection.client, caller, meta, elapsed);
        // An answered command is not repeated.
        drop(self.slots.take_repeatable(meta.slot));
        let request = Answered {
            operation: command.map_or("unknown", |command| command.name),
            status: match result {
                CommandResult::Success => "ok",
                CommandResult::Failure | CommandResult::Refusal => "error",
            },
            bytes: meta.bytes,
            key: meta.key,
            caller,
            took: elapsed,
            is_major: meta.is_major,
        };
        context.port.slow_log.note(request, now);
    }
}
