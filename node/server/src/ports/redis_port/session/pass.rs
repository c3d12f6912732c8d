//! What the commands of one pass over the input share: a clock reading, a view and a metrics update.
//!
//! A pass ends with [`Session::end_pass`], before the socket is read again. So all its commands had
//! arrived when its view was taken.

use kelp_raft::StateView;
use kelp_redis::Settings;
use kelp_redis::command::Command;
use kelp_redis::table;
use kelp_seams::Monotonic;
use kelp_wire::RespArguments;

use super::Session;
use crate::observe::{CommandResult, RequestKind};
use crate::ports::redis_port::commands::label_of;
use crate::ports::redis_port::read::cached_value;

#[derive(Default)]
pub(super) struct Pass {
    now: Option<Monotonic>,
    view: Option<StateView>,
    settings: Option<Settings>,
    pub(super) last_command: Option<&'static Command>,
    /// The newest finished commands that the metrics do not have yet, and their count.
    uncounted: Option<(Finished, u64)>,
}

/// Commands that are equal in this are counted together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Finished {
    /// The index in the command table.
    pub(super) command: Option<usize>,
    pub(super) kind: RequestKind,
    pub(super) result: CommandResult,
    pub(super) started: Monotonic,
}

impl Session {
    /// The time of this pass.
    pub(super) fn now(&mut self) -> Monotonic {
        *self
            .pass
            .now
            .get_or_insert_with(|| self.context.port.clock.monotonic())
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
        let result = CommandResult::Success;
        self.count(Finished {
            command: Some(command.index),
            kind: RequestKind::Read,
            result,
            started,
        });
        Some(())
    }

    /// Counts a command in the metrics, at the end of the pass at the latest.
    pub(super) fn count(&mut self, finished: Finished) {
        match &mut self.pass.uncounted {
            Some((same, count)) if *same == finished => *count += 1,
            _ => {
                self.update_metrics();
                self.pass.uncounted = Some((finished, 1));
            }
        }
    }

    pub(super) fn update_metrics(&mut self) {
        if let Some((finished, count)) = self.pass.uncounted.take() {
            let elapsed = self
                .context
                .port
                .clock
                .monotonic()
                .saturating_duration_since(finished.started);
            let spec = finished.command.map(|index| &table::all()[index]);
            if let Some(spec) = spec {
                self.context
                    .statistics
                    .finished(spec, finished.result, elapsed, count);
            }
            self.context.metrics.finished(
                label_of(spec),
                finished.kind,
                finished.result,
                elapsed,
                count,
            );
        }
    }

    pub(super) fn end_pass(&mut self) {
        self.update_metrics();
        if self.pass.now.is_some() {
            self.update_details();
        }
        self.pass.settings = None;
        self.pass.now = None;
        self.pass.view = None;
    }
}
