//! What the commands of one pass over the input share: a clock reading, a view and a metrics update.
//!
//! A pass ends with [`Session::end_pass`], before the socket is read again. So all its commands had
//! arrived when its view was taken.

use kelp_raft::StateView;
use kelp_redis::Settings;
use kelp_redis::command::Command;
use kelp_seams::Monotonic;
use kelp_wire::RespArguments;

use super::Session;
use super::recorder::Finished;
use crate::observe::{CommandResult, RequestKind};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::read::cached_value;

#[derive(Default)]
pub(super) struct Pass {
    now: Option<Monotonic>,
    view: Option<StateView>,
    settings: Option<Settings>,
    pub(super) last_command: Option<&'static Command>,
}

impl Pass {
    pub(super) fn now(&mut self, context: &RedisContext) -> Monotonic {
        *self
            .now
            .get_or_insert_with(|| context.port.clock.monotonic())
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

    /// Answers a GET without the lane, if no earlier command is in flight, the node is the only
    /// voter and the value is in memory. Otherwise, and on errors, it does nothing and returns `None`.
    pub(super) fn get_directly(
        &mut self,
        command: &'static Command,
        arguments: RespArguments<'_>,
    ) -> Option<()> {
        let is_next = self.replies.len() == 0 && self.memory_use.may_serve();
        let key = arguments.get(1).filter(|_| is_next)?;
        let started = self.now();
        if self.pass.view.is_none() {
            self.pass.view = self.lane.replica().raft.view_alone();
            if self.follow_table() {
                return None;
            }
        }
        let reply = cached_value(self.pass.view.as_ref()?, self.database, key)?;
        self.has_memory_for(&reply).then_some(())?;
        self.replies.skip();
        self.pass.last_command = Some(command);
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
        self.pass.settings = None;
        self.pass.now = None;
        self.pass.view = None;
    }
}
