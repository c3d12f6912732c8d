//! The ways of running a command, by its [`Place`].
//!
//! A runner has its own state, and gets the [`Parts`] that all share. Blocking commands
//! also get the [`Log`]. Otherwise a runner passes a command on with [`Parts::hand_to`].

pub(super) mod blocking;
pub(super) mod incoming;
pub(super) mod log;
pub(super) mod node;
pub(super) mod parts;
pub(super) mod pops;
pub(super) mod relay;
mod script_calls;
mod staged;
mod task;
mod transaction;
pub(super) mod view;

use kelp_redis::route::{NodeCommand, TransactionCommand};
use kelp_state::ReplyStatus;

use super::RedisContext;
use super::answer::lane_failure;
use super::mark::Wait;
use super::plan::{Place, Plan};
use crate::observe::RequestKind;
use crate::ports::connections::lane::RequestOutcome;
use crate::replica::proposer::outbox::WriteOutcome;

use blocking::Blocking;
use incoming::Incoming;
use log::Log;
use node::NodeCommands;
use parts::Parts;
use relay::Relay;
use script_calls::Observers;
use staged::Staged;
use view::View;

pub(super) struct Runners {
    pub(super) view: View,
    pub(super) log: Log,
    pub(super) blocking: Blocking,
    staged: Staged,
    pub(super) relay: Relay,
    pub(super) node: NodeCommands,
}

/// A runner that continues commands.
pub(super) trait Runner {
    fn of(runners: &mut Runners) -> &mut Self;
}

impl Runners {
    pub(super) fn new(context: &RedisContext) -> Self {
        Self {
            view: View::new(context),
            log: Log::default(),
            blocking: Blocking::default(),
            staged: Staged::default(),
            relay: Relay::default(),
            node: NodeCommands::default(),
        }
    }

    /// Starts a command at its place. The first two need no copy of its arguments.
    #[inline]
    pub(super) fn start(&mut self, parts: &mut Parts, plan: Plan, incoming: &mut Incoming<'_, '_>) {
        self.staged.note(
            incoming.command,
            incoming.bytes,
            matches!(plan.place, Place::Queued),
        );
        match plan.place {
            Place::View(reading) => self.view.start(parts, reading, incoming),
            Place::Log(form) => self.log.start(parts, form, incoming),
            _ => self.start_copied(parts, plan, incoming),
        }
    }

    /// Runs the steps that were handed over, and those whose turn has come. Call it after each call
    /// of a runner, so that no input and no message comes between two steps of a command.
    #[inline]
    pub(super) fn settle(&mut self, parts: &mut Parts) {
        if parts.has_steps() {
            self.run_steps(parts);
        }
    }

    pub(super) fn finish_tasks(&mut self, parts: &mut Parts) {
        while let Some(step) = parts.next_finished() {
            step(self, parts);
            self.settle(parts);
        }
    }

    /// Gives each outcome of the lane to the runner of its command.
    pub(super) fn take_outcomes(&mut self, parts: &mut Parts) {
        while let Some((mut mark, outcome)) = parts.lane.next_outcome() {
            if let RequestOutcome::Written(WriteOutcome::Done { reply, .. }) = &outcome {
                // A false condition reports the revision of another write.
                if reply.status != ReplyStatus::ConditionFalse {
                    parts
                        .connection
                        .recipient
                        .tracking
                        .note_own_write(reply.revision);
                }
                parts.replies.pipeline.note_executed(mark.slot);
                if mark.kind == RequestKind::Wait {
                    let Some(answered) =
                        self.blocking.tried(parts, &mut self.log.pops, mark, reply)
                    else {
                        self.settle(parts);
                        continue;
                    };
                    mark = answered;
                }
            }
            match (outcome, mark.wait) {
                (RequestOutcome::Written(outcome), Wait::Write(answer)) => {
                    parts.written(mark, answer, &outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Request) => {
                    self.log.proposed(parts, mark, outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Pop) => {
                    self.log.pops.popped(parts, mark, outcome);
                }
                (RequestOutcome::Written(_), Wait::Read) => {
                    unreachable!("a write waits for its outcome")
                }
                (RequestOutcome::Served(result), _) => view::served(parts, mark, result),
                (RequestOutcome::Refused(refusal), _) => {
                    let failure = lane_failure(refusal, &parts.context.port);
                    self.log.pops.remove(mark.slot);
                    parts.refuse(mark, failure);
                }
            }
            // Now, so that the next reply goes straight to the output.
            self.settle(parts);
        }
    }

    /// Continues what has waited for a view, for earlier commands or for the client.
    #[inline]
    pub(super) fn advance(&mut self, parts: &mut Parts) {
        if parts.lane.peek_ready().is_some() {
            self.view.serve_ready(parts);
        }
        // Held writes may have waited for those reads.
        parts.lane.release();
        self.settle(parts);
        self.take_outcomes(parts);
        while self.blocking.block_next(parts) {
            self.settle(parts);
        }
        // After the outcomes, because a batch waits for their replies.
        if self.relay.has_work() {
            self.relay.advance(parts);
            self.settle(parts);
        }
        if self.node.rdb.is_waiting() {
            self.node.rdb.advance(parts);
            self.settle(parts);
        }
    }

    #[inline]
    pub(super) fn allocated(&self) -> usize {
        self.log.allocated() + self.blocking.allocated()
    }

    #[inline(never)]
    fn start_copied(&mut self, parts: &mut Parts, plan: Plan, incoming: &mut Incoming<'_, '_>) {
        let (command, mark) = (incoming.command, incoming.open(parts));
        let words = incoming.arguments.take_words();
        match plan.place {
            Place::View(_) | Place::Log(_) => unreachable!("it has started"),
            Place::Immediate => node::answer_at_once(parts, mark, command, words),
            Place::Script => {
                let mut call = parts.connection.single_call(words);
                let observers = Observers::of(&parts.connection, [command].into_iter());
                match observers.and_then(|own| own.ask(&parts.connection, &mut call)) {
                    Some(observers) => observers.run(parts, mark, call),
                    None if parts.context.writing_scripts.contains(&call) => {
                        self.log.propose(parts, mark, call);
                    }
                    None => self.view.run_script(parts, mark, call),
                }
            }
            Place::Blocking => self
                .blocking
                .start(parts, &mut self.log, mark, command, words),
            Place::Staged => self.staged.start(parts, mark, words),
            Place::Task(work) => task::start(parts, mark, work, command, words),
            Place::Shard(target) => {
                if let Some(observers) = Observers::of(&parts.connection, [command].into_iter()) {
                    observers.note_unknown(&parts.connection);
                }
                self.relay.start(parts, mark, command, words, target);
            }
            Place::Spread => relay::spread(parts, mark, command, words),
            Place::Queued => transaction::queue(parts, mark, command, words),
            Place::Transaction(TransactionCommand::Watch) => {
                transaction::watch(parts, mark, plan.locality, command, words);
            }
            Place::Transaction(control) => transaction::control(parts, mark, control),
            Place::Publish(topic, turn) => {
                self.log.note_publish(mark.slot);
                node::publish(parts, mark, turn, command, topic, &words);
            }
            Place::Copies => blocking::count_copies(parts, mark, words),
            Place::Node(node, turn) => {
                let start = move |parts: &mut Parts| {
                    parts.hand_to(move |own: &mut NodeCommands, parts| {
                        own.start(parts, mark, turn, command, node, words);
                    });
                };
                if matches!(node, NodeCommand::Subscribe(_)) {
                    node::once_caught_up(parts, mark, turn, start);
                } else {
                    parts.in_turn(mark, turn, start);
                }
            }
        }
    }

    #[inline(never)]
    fn run_steps(&mut self, parts: &mut Parts) {
        while let Some(step) = parts.next_step() {
            step(self, parts);
        }
    }
}

impl Runner for View {
    fn of(runners: &mut Runners) -> &mut Self {
        &mut runners.view
    }
}

impl Runner for Log {
    fn of(runners: &mut Runners) -> &mut Self {
        &mut runners.log
    }
}

impl Runner for Staged {
    fn of(runners: &mut Runners) -> &mut Self {
        &mut runners.staged
    }
}

impl Runner for Relay {
    fn of(runners: &mut Runners) -> &mut Self {
        &mut runners.relay
    }
}

impl Runner for NodeCommands {
    fn of(runners: &mut Runners) -> &mut Self {
        &mut runners.node
    }
}
