//! What the commands of one pass over the input share: a clock reading, a view and a metrics update.
//!
//! A pass ends with [`Session::end_pass`], before the socket is read again. So all its commands had
//! arrived when its view was taken.

use kelp_raft::{CachedRecord, StateView};
use kelp_seams::Monotonic;
use kelp_wire::{RespArguments, RespEncoder};

use super::Session;
use crate::observe::CommandResult;

#[derive(Default)]
pub(super) struct Pass {
    now: Option<Monotonic>,
    view: Option<StateView>,
    /// The newest finished commands that the metrics do not have yet, and their count.
    uncounted: Option<(Finished, u64)>,
}

/// Commands that are equal in this are counted together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Finished {
    pub(super) command: usize,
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

    /// Answers a GET without the lane, if no earlier command is in flight, the node is the only
    /// voter and the value is in memory. Otherwise, and on errors, it does nothing and returns `None`.
    pub(super) fn get_directly(
        &mut self,
        command: usize,
        arguments: RespArguments<'_>,
    ) -> Option<()> {
        let is_next = self.slots.len() == 0 && !self.in_transaction && self.memory_use.may_serve();
        let key = arguments
            .get(1)
            .filter(|_| is_next && arguments.len() == 2)?;
        let started = self.now();
        if self.pass.view.is_none() {
            self.pass.view = self.lane.replica().raft.view_alone();
        }
        let Ok(CachedRecord::Hit(record)) = self.pass.view.as_ref()?.get_cached(self.database, key)
        else {
            return None;
        };
        self.slots.skip();
        let mut encoder = RespEncoder::new(&mut self.memory_use.output.bytes, self.version);
        match record {
            Some(record) => encoder.bulk(&record.value),
            None => encoder.null(),
        }
        let result = CommandResult::Success;
        self.count(Finished {
            command,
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
            self.context
                .metrics
                .finished(finished.command, finished.result, elapsed, count);
        }
    }

    pub(super) fn end_pass(&mut self) {
        self.update_metrics();
        self.pass.now = None;
        self.pass.view = None;
    }
}
