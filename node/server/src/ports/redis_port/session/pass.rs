//! What the commands of one pass over the input share: a clock reading, a view and a metrics update.
//!
//! A view serves only commands that had arrived before it was requested. The only voter gets one at
//! once, which serves the whole pass: that ends with [`Session::end_pass`], before the socket is read
//! again. The view that a script has waited for serves the input that had arrived with the script.

use kelp_raft::StateView;
use kelp_raft::shard::Served;
use kelp_redis::command::Command;
use kelp_redis::prefetch::COMMAND_COUNT_MIN;
use kelp_redis::{Lookups, Reply, Settings};
use kelp_seams::Monotonic;
use kelp_wire::RespArguments;

use super::Session;
use super::recorder::Finished;
use crate::observe::{CommandResult, RequestKind};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::read::cached_value;

/// The work of a GET besides its reply, as its handler would be charged.
const GET_WORK: u64 = 400;

/// The shortest input with enough commands for a prefetch: `GET k` has 20 bytes.
const PIPELINE_BYTES_MIN: usize = 20 * COMMAND_COUNT_MIN;

#[derive(Default)]
pub(super) struct Pass {
    now: Option<Monotonic>,
    view: Option<StateView>,
    /// The bytes after the last parsed command that `view` may serve.
    served_bytes: usize,
    /// The bytes that had arrived behind the last parsed command.
    arrived_bytes: usize,
    /// The bytes behind the last parsed command whose rows were prefetched.
    pub(super) prefetched_bytes: usize,
    /// Whether that command was answered directly.
    has_answered: bool,
    settings: Option<Settings>,
    /// What the shard served when the last command was parsed; `None` if there is no other.
    pub(super) served: Option<Served>,
    pub(super) last_command: Option<&'static Command>,
}

/// The input that had arrived behind a command when it was parsed.
#[derive(Clone, Copy)]
pub(super) struct Arrived {
    bytes: usize,
}

impl Pass {
    /// Notes a command of `bytes`, at the start of `input_bytes` that are not consumed yet.
    #[inline]
    pub(super) fn begin_command(&mut self, bytes: usize, input_bytes: usize) {
        self.arrived_bytes = input_bytes - bytes;
        self.prefetched_bytes = self.prefetched_bytes.saturating_sub(bytes);
        match self.served_bytes.checked_sub(bytes) {
            Some(left) => self.served_bytes = left,
            None => self.view = None,
        }
    }

    /// Whether a read was just answered, and is followed by a pipeline that is not prefetched.
    #[inline]
    pub(super) fn take_prefetch_wish(&mut self) -> bool {
        std::mem::take(&mut self.has_answered)
            && self.prefetched_bytes == 0
            && self.arrived_bytes >= PIPELINE_BYTES_MIN
    }

    pub(super) fn arrived(&self) -> Arrived {
        Arrived {
            bytes: self.arrived_bytes,
        }
    }

    /// Takes a view that was requested after the last parsed command, which `arrived` is of.
    pub(super) fn share_view(&mut self, view: StateView, arrived: Arrived) {
        (self.view, self.served_bytes) = (Some(view), arrived.bytes);
    }

    #[inline]
    pub(super) fn now(&mut self, context: &RedisContext) -> Monotonic {
        *self
            .now
            .get_or_insert_with(|| context.port.clock.monotonic())
    }

    pub(super) fn view(&self) -> Option<&StateView> {
        self.view.as_ref()
    }

    /// Call it before a command takes a view of its own: a later read must not see an older state.
    pub(super) fn drop_view(&mut self) {
        self.view = None;
    }
}

impl Session {
    /// The time of this pass.
    pub(super) fn now(&mut self) -> Monotonic {
        self.pass.now(&self.context)
    }

    /// The replicated settings; `None` while the feature version has no Redis requests.
    pub(super) fn settings(&mut self) -> Option<Settings> {
        self.pass.settings = self
            .pass
            .settings
            .or_else(|| self.lane.replica().raft.redis_settings());
        self.pass.settings
    }

    /// Updates what CLIENT LIST shows.
    pub(super) fn update_details(&mut self) {
        let last_command = self
            .pass
            .last_command
            .take()
            .map(|command| (command.name, self.now()));
        let mut details = self.client.details();
        details.last_command = last_command.or(details.last_command);
        (details.database, details.version) = (self.database, self.version);
        (details.queued, details.watched) = self.transaction.counts();
    }

    /// Answers a GET without the lane, if no earlier command is in flight, the pass has a view and
    /// the value is in memory. Otherwise, and on errors, it does nothing and returns `None`.
    pub(super) fn get_directly(
        &mut self,
        command: &'static Command,
        arguments: RespArguments<'_>,
    ) -> Option<()> {
        let key = arguments.get(1).filter(|_| self.may_answer_directly())?;
        let reply = cached_value(self.pass.view()?, self.database, key)?;
        self.cached_reads.add_work(GET_WORK);
        self.answer_directly(command, &reply)?;
        self.recorder.activity.lookups += Lookups::one(!matches!(reply, Reply::Null));
        Some(())
    }

    /// Whether the command that was just parsed may be answered from the view of this pass.
    pub(super) fn may_answer_directly(&mut self) -> bool {
        self.replies.len() == 0 && self.memory_use.may_serve() && self.take_view()
    }

    /// Gives the pass a view, if it needs no round for that. Returns whether the pass has one, on
    /// which the rights and slots that were checked still hold.
    pub(super) fn take_view(&mut self) -> bool {
        if self.pass.view.is_some() {
            return true;
        }
        // The latency of the command counts from here.
        self.now();
        self.pass.view = self.lane.replica().raft.view_alone();
        self.pass.served_bytes = usize::MAX;
        self.pass.view.is_some()
            && !self.follow_table()
            && self.pass.served == self.context.replica().raft.slot_guard().served()
    }

    /// Appends the reply to a read that has no slot. Without memory for it, it does nothing and
    /// returns `None`.
    pub(super) fn answer_directly(
        &mut self,
        command: &'static Command,
        reply: &Reply,
    ) -> Option<()> {
        self.has_memory_for(reply).then_some(())?;
        let started = self.now();
        self.replies.skip();
        (self.pass.last_command, self.pass.has_answered) = (Some(command), true);
        reply.encode_into(self.version, &mut self.memory_use.output.bytes);
        let finished = Finished {
            command: Some(command.index),
            kind: RequestKind::Read,
            result: CommandResult::Success,
            started,
        };
        self.recorder.count(&self.context, finished);
        Some(())
    }

    pub(super) fn end_pass(&mut self) {
        self.recorder.update_metrics(&self.context);
        if self.pass.now.is_some() {
            self.update_details();
        }
        self.cached_reads.end_pass();
        self.pass.settings = None;
        self.pass.now = None;
        self.pass.view = None;
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};
    use kelp_storage::{Database, DatabaseOptions, MemFs, Seams};

    use super::*;

    #[test]
    fn a_shared_view_serves_no_command_that_was_incomplete_when_it_was_requested() {
        let clock = Arc::new(ManualClock::new());
        let seams = Seams {
            vfs: Arc::new(MemFs::new()),
            executor: Arc::new(SteppedExecutor::new(clock.clone())),
            rng: Arc::new(SeededRng::new(1)),
            clock,
        };
        let database = Database::open(Path::new("/data"), DatabaseOptions::for_tests(), seams);
        let view = StateView::new(database.unwrap().unlogged_keyspace("state").unwrap().view());
        let mut pass = Pass::default();
        pass.begin_command(30, 100);
        pass.share_view(view, pass.arrived());
        pass.begin_command(40, 500);
        assert!(pass.view().is_some());
        pass.begin_command(31, 460);
        assert!(pass.view().is_none());
        pass.begin_command(10, 429);
        assert!(pass.view().is_none());
    }
}
