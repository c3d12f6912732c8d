//! Commands that wait for earlier ones, or whose work runs in a task of its own.
//!
//! Tasks are detached, so a change is completed even if its client disconnects. Each ends within
//! its deadlines, or a pop with its outcome; a blocking or paused command ends when the session drops its sender.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use super::Parts;
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::order::Turn;
use crate::ports::redis_port::run::{Runner, Runners};
use crate::ports::redis_port::state::is_plain_read;

/// The next part of a command's work on the connection's task.
pub(crate) type Step = Box<dyn FnOnce(&mut Runners, &mut Parts) + Send>;

/// Each queue has at most one step for each command in flight.
///
/// Invariant: a step that is ready runs within its pass. Asserted in `end_pass`.
pub(crate) struct Tasks {
    ready: VecDeque<Step>,
    finished: (mpsc::UnboundedSender<Step>, mpsc::UnboundedReceiver<Step>),
}

impl Tasks {
    pub(crate) fn new() -> Self {
        Self {
            ready: VecDeque::new(),
            finished: mpsc::unbounded_channel(),
        }
    }

    /// Runs `step` right after the present one.
    pub(crate) fn push(&mut self, step: Step) {
        self.ready.push_back(step);
    }

    #[inline]
    pub(crate) fn end_pass(&self) {
        assert!(self.ready.is_empty(), "no event would run this step");
    }
}

impl Parts {
    /// Continues a command in a runner, right after the present step.
    pub(crate) fn hand_to<R: Runner>(
        &mut self,
        step: impl FnOnce(&mut R, &mut Self) + Send + 'static,
    ) {
        self.tasks
            .push(Box::new(|runners, parts| step(R::of(runners), parts)));
    }

    /// Takes a turn that starts at once, and only holds back later commands.
    pub(crate) fn take_turn(&mut self, mark: Mark, turn: Turn) {
        let starts = self.enter(mark, turn);
        assert!(starts, "{turn:?} needs a step");
    }

    /// Runs `step` when the turn of its command has come, unless an earlier one has failed by then.
    pub(crate) fn in_turn(
        &mut self,
        mark: Mark,
        turn: Turn,
        step: impl FnOnce(&mut Self) + Send + 'static,
    ) {
        let step: Step = Box::new(move |_, parts| {
            if parts
                .replies
                .pipeline
                .stops(mark.slot, || is_plain_read(mark.command))
            {
                parts.refuse_behind_failure(mark);
            } else {
                step(parts);
            }
        });
        if self.enter(mark, turn) {
            self.tasks.push(step);
        } else {
            self.order.wait(mark.slot, turn, step);
        }
    }

    /// Runs `work` after all earlier commands and before all later ones.
    pub(crate) fn alone<T: Send + 'static>(
        &mut self,
        mark: Mark,
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        let work = work.boxed();
        self.in_turn(mark, Turn::Alone, move |parts| {
            parts.order.begin_task(mark.slot, &parts.replies.slots);
            parts.spawn(work, |parts, result| {
                parts.order.end_task();
                let now = parts.now();
                parts.replies.clock.begin(now);
                then(parts, result);
            });
        });
    }

    /// Like `alone`, for work whose result only needs a `reply`.
    pub(crate) fn reply_alone<T: Send + 'static>(
        &mut self,
        mark: Mark,
        work: impl Future<Output = T> + Send + 'static,
        reply: fn(&mut Self, Mark, T),
    ) {
        self.alone(mark, work, move |parts, result| {
            reply(parts, mark, result);
        });
    }

    /// Runs `work` beside other commands. If it is ready at once, it needs no task.
    pub(crate) fn spawn<T: Send + 'static>(
        &mut self,
        mut work: BoxFuture<'static, T>,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        self.pass.drop_view();
        // The work may start MONITOR or a pause, or set a parameter.
        self.pass.forget_facts();
        if let Some(result) = (&mut work).now_or_never() {
            return then(self, result);
        }
        self.detach(Box::pin(async move {
            let result = work.await;
            Box::new(|_: &mut Runners, parts: &mut Self| then(parts, result)) as Step
        }));
    }

    /// The part of `spawn` that is compiled only once.
    fn detach(&self, work: BoxFuture<'static, Step>) {
        let (finished, client) = (
            self.tasks.finished.0.clone(),
            Arc::clone(&self.connection.client),
        );
        tokio::spawn(async move {
            if finished.send(work.await).is_ok() {
                client.wake();
            }
        });
    }

    #[inline]
    pub(crate) fn has_steps(&self) -> bool {
        !self.tasks.ready.is_empty() || self.order.first_waiting().is_some()
    }

    /// A command that has started continues before another one starts.
    pub(crate) fn next_step(&mut self) -> Option<Step> {
        self.tasks.ready.pop_front().or_else(|| {
            let (turn, step) = self.order.next_due(&self.replies.slots)?;
            if turn != Turn::AfterEarlier {
                // It has held the input, which this pass may not parse again.
                self.connection.client.wake();
            }
            Some(step)
        })
    }

    /// The step after a task that has ended.
    pub(crate) fn next_finished(&mut self) -> Option<Step> {
        let step = self.tasks.finished.1.try_recv().ok()?;
        self.pass.forget_facts();
        Some(step)
    }

    fn enter(&mut self, mark: Mark, turn: Turn) -> bool {
        self.order.enter(
            mark.slot,
            turn,
            &self.replies.slots,
            self.lane.in_flight_count() == 0,
        )
    }
}
