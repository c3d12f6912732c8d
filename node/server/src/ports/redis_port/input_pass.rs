//! What the commands of one pass over the input share: a clock reading, the node's facts and a view.
//!
//! A view serves only commands that had arrived before it was requested. The only voter gets one at
//! once, as do stale reads. It serves the whole pass: that ends with [`InputPass::end`], before the
//! socket is read again. The view that a script has waited for serves the input that had arrived with the script.

use kelp_redis::command::Command;
use kelp_redis::prefetch::COMMAND_COUNT_MIN;
use kelp_seams::Monotonic;
use kelp_state::StateView;

use super::RedisContext;
use super::connection::Connection;
use super::plan::facts::{NodeFacts, Pause};
use super::replies::recorder::is_observed;
use super::timeouts::DEADLINE;
use crate::ports::shard::OwnSlots;

/// The shortest input with enough commands for a prefetch: `GET k` has 20 bytes.
const PIPELINE_BYTES_MIN: usize = 20 * COMMAND_COUNT_MIN;

/// The work after which other connections get a turn: a millisecond or two.
pub(super) const TURN_WORK_MAX: u64 = 512 << 10;

/// Returns a view without waiting, if there is one.
pub(super) type FindView = fn(&mut Connection) -> Option<StateView>;

#[derive(Default)]
pub(super) struct InputPass {
    now: Option<Monotonic>,
    pub(super) view: Option<StateView>,
    /// The bytes after the last parsed command that `view` may serve.
    served_bytes: usize,
    /// Whether a command has waited for `view`, which is then not stale.
    is_view_shared: bool,
    /// The bytes that had arrived behind the last parsed command.
    arrived_bytes: usize,
    /// If that command had arrived when the node last caught up for it, the bytes behind it that had too.
    caught_up_bytes: Option<usize>,
    /// Whether that command was answered directly.
    has_answered: bool,
    facts: NodeFacts,
    /// Whether those are of this pass, and nothing that it has run can have changed them.
    has_facts: bool,
    pub(super) last_command: Option<&'static Command>,
    pub(super) time_slice: TimeSlice,
}

/// The work since the connection's task last let others run.
#[derive(Default)]
pub(super) struct TimeSlice(u64);

/// The input that had arrived behind a command when it was parsed.
#[derive(Clone, Copy)]
pub(super) struct Arrived {
    bytes: usize,
}

impl InputPass {
    /// Notes a command of `bytes`, at the start of `input_bytes` that are not consumed yet.
    #[inline]
    pub(super) fn begin_command(&mut self, bytes: usize, input_bytes: usize) {
        self.arrived_bytes = input_bytes - bytes;
        self.has_answered = false;
        if let Some(left) = self.caught_up_bytes {
            self.caught_up_bytes = left.checked_sub(bytes);
        }
        match self.served_bytes.checked_sub(bytes) {
            Some(left) => self.served_bytes = left,
            None => self.view = None,
        }
    }

    /// Whether the last parsed command was answered directly.
    #[inline]
    pub(super) fn has_answered(&self) -> bool {
        self.has_answered
    }

    /// Whether the input behind the last parsed command may be worth a prefetch.
    #[inline]
    pub(super) fn has_pipeline(&self) -> bool {
        self.arrived_bytes >= PIPELINE_BYTES_MIN
    }

    /// Whether input had arrived behind the last parsed command.
    pub(super) fn has_more_input(&self) -> bool {
        self.arrived_bytes > 0
    }

    pub(super) fn arrived(&self) -> Arrived {
        Arrived {
            bytes: self.arrived_bytes,
        }
    }

    /// Takes a view that was requested after the last parsed command, which `arrived` is of.
    pub(super) fn share_view(&mut self, view: StateView, arrived: Arrived) {
        (self.view, self.served_bytes) = (Some(view), arrived.bytes);
        self.is_view_shared = true;
        // The slots are checked after the view is taken.
        self.forget_facts();
    }

    /// Like `share_view`, after the node has applied what such a view has.
    pub(super) fn note_caught_up(&mut self, arrived: Arrived) {
        self.caught_up_bytes = Some(arrived.bytes);
    }

    /// Whether that has happened since the last parsed command arrived.
    pub(super) fn is_caught_up(&self) -> bool {
        self.caught_up_bytes.is_some()
    }

    #[inline]
    pub(super) fn now(&mut self, context: &RedisContext) -> Monotonic {
        *self
            .now
            .get_or_insert_with(|| context.port.clock.monotonic())
    }

    /// The deadline of the writes of this pass.
    pub(super) fn write_deadline(&mut self, context: &RedisContext) -> Monotonic {
        self.now(context) + context.outage.time_max(DEADLINE)
    }

    /// Takes a view that needs no round, if `find` has one. Returns whether the pass has one, on
    /// which the slots of its facts still hold.
    #[inline]
    pub(super) fn take_view(&mut self, connection: &mut Connection, find: FindView) -> bool {
        // The latency of the command counts from here.
        self.now(&connection.context);
        (self.view, self.served_bytes) = (find(connection), usize::MAX);
        self.is_view_shared = false;
        let raft = &connection.context.replica().raft;
        self.has_facts &= self.facts.slots.map(|own| own.served) == raft.slot_guard().served();
        self.view.is_some() && self.has_facts
    }

    #[inline]
    pub(super) fn facts(&mut self, context: &RedisContext) -> &NodeFacts {
        if !self.has_facts {
            read_facts(context, &mut self.facts);
            self.has_facts = true;
        }
        &self.facts
    }

    pub(super) fn forget_facts(&mut self) {
        self.has_facts = false;
    }

    /// Notes a command that was answered while it was parsed.
    #[inline]
    pub(super) fn note_answered(&mut self, command: &'static Command) {
        self.last_command = Some(command);
        self.has_answered = true;
    }

    /// Whether it has started or answered a command.
    pub(super) fn is_used(&self) -> bool {
        self.now.is_some()
    }

    #[inline]
    pub(super) fn end(&mut self) {
        (self.now, self.view, self.has_facts) = (None, None, false);
    }

    /// Call it before a command takes a view of its own: a later read must not see an older state.
    pub(super) fn drop_view(&mut self) {
        self.view = None;
    }

    /// Drops a view that may be stale.
    pub(super) fn drop_unshared_view(&mut self) {
        self.view.take_if(|_| !self.is_view_shared);
    }
}

impl TimeSlice {
    pub(super) fn add(&mut self, work: u64) {
        self.0 += work;
    }

    pub(super) fn is_used(&self) -> bool {
        self.0 >= TURN_WORK_MAX
    }
}

#[inline(never)]
fn read_facts(context: &RedisContext, facts: &mut NodeFacts) {
    let (raft, registry) = (&context.replica().raft, context.registry());
    facts.settings = context.settings();
    facts.admission.update(&context.port);
    facts.is_upgrade_held = context.replica().hold.0;
    facts.checks_slots = raft.slot_guard().is_active();
    facts.slots = raft
        .slot_guard()
        .served()
        .map(|served| OwnSlots::new(raft, served));
    facts.pause = match registry.pause_left(true) {
        None => Pause::Off,
        Some(_) if registry.pause_left(false).is_none() => Pause::Writes,
        Some(_) => Pause::All,
    };
    facts.is_observed = is_observed(context);
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use kelp_seams::{ManualClock, SeededRng, SteppedExecutor};
    use kelp_storage::testing::MemFs;
    use kelp_storage::{Database, DatabaseOptions, Seams};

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
        let mut pass = InputPass::default();
        pass.begin_command(30, 100);
        pass.share_view(view, pass.arrived());
        pass.begin_command(40, 500);
        assert!(pass.view.is_some());
        pass.begin_command(31, 460);
        assert!(pass.view.is_none());
        pass.begin_command(10, 429);
        assert!(pass.view.is_none());
    }
}
