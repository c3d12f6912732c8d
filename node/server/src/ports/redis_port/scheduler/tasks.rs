//! Commands that wait for earlier ones, or whose work runs in a task of its own.
//!
//! Tasks are detached, so a change is completed even if its client disconnects. Each ends within
//! its deadlines, or a pop with its outcome; a blocking or paused command ends when the session drops its sender.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Scheduler;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::order::{Order, StartRule};
use crate::ports::redis_port::run::{Continuation, Next};

/// The order of a session, with the steps of the commands that wait in it.
pub(crate) type CommandOrder = Order<Box<(CommandMeta, Continuation)>>;

/// Takes the result of a task.
type Handler = fn(&mut Scheduler, &mut CommandMeta, Next);

/// Boxed, because the channel of each connection allocates space for many.
type Finished = Box<(CommandMeta, Next, Handler)>;

/// Each queue has at most one step for each command in flight.
///
/// Invariant: a step that is ready runs within its pass. Asserted in `end_pass`.
pub(super) struct Tasks {
    ready: VecDeque<(CommandMeta, Next)>,
    finished: (UnboundedSender<Finished>, UnboundedReceiver<Finished>),
}

impl Tasks {
    pub(super) fn new() -> Self {
        Self {
            ready: VecDeque::new(),
            finished: unbounded_channel(),
        }
    }

    #[inline]
    pub(super) fn end_pass(&self) {
        assert!(self.ready.is_empty(), "no event would run this step");
    }

    pub(super) fn release(&mut self) {
        self.ready.shrink_to_fit();
    }
}

impl Scheduler {
    /// Runs the steps that were deferred, and those whose turn has come. Call it after each call
    /// of a runner, so that no input and no message comes between two steps of a command.
    #[inline]
    pub(crate) fn settle(&mut self) {
        if !self.tasks.ready.is_empty() || self.order.first_waiting().is_some() {
            self.run_steps();
        }
    }

    pub(crate) fn finish_tasks(&mut self) {
        while let Ok(finished) = self.tasks.finished.1.try_recv() {
            let (mut meta, next, handler) = *finished;
            self.pass.forget_facts();
            handler(self, &mut meta, next);
            self.settle();
        }
    }

    /// The turn of the command has come. No later one starts before `work` has ended.
    pub(crate) fn spawn_alone(&mut self, meta: &mut CommandMeta, work: BoxFuture<'static, Next>) {
        self.order.begin_task(meta.slot, &self.replies.slots);
        self.spawn(meta, work, |scheduler, meta, next| {
            scheduler.order.end_task();
            let now = scheduler.pass.now(&scheduler.context);
            scheduler.replies.clock.begin(now);
            scheduler.proceed(meta, next);
        });
    }

    /// If `work` is ready at once, it needs no task.
    pub(super) fn spawn(
        &mut self,
        meta: &mut CommandMeta,
        mut work: BoxFuture<'static, Next>,
        handler: Handler,
    ) {
        self.pass.drop_view();
        // The work may start MONITOR or a pause, or set a parameter.
        self.pass.forget_facts();
        if let Some(next) = (&mut work).now_or_never() {
            return handler(self, meta, next);
        }
        let (meta, finished) = (*meta, self.tasks.finished.0.clone());
        let client = Arc::clone(&self.connection.client);
        tokio::spawn(async move {
            if finished.send(Box::new((meta, work.await, handler))).is_ok() {
                client.wake();
            }
        });
    }

    pub(super) fn queue_in_turn(
        &mut self,
        meta: &CommandMeta,
        rule: StartRule,
        step: Continuation,
    ) {
        let is_lane_idle = self.lane.in_flight_count() == 0;
        let slots = &self.replies.slots;
        if self.order.enter(meta.slot, rule, slots, is_lane_idle) {
            self.defer(meta, Next::Then(step));
        } else {
            self.order.wait(meta.slot, rule, Box::new((*meta, step)));
        }
    }

    /// Like `proceed`, right after the present step.
    pub(super) fn defer(&mut self, meta: &CommandMeta, next: Next) {
        self.tasks.ready.push_back((*meta, next));
    }

    pub(super) fn run_step(&mut self, meta: &mut CommandMeta, step: Continuation) {
        let next = step(self, meta);
        self.proceed(meta, next);
    }

    /// A command that has started continues before another one starts.
    #[inline(never)]
    fn run_steps(&mut self) {
        loop {
            while let Some((mut meta, next)) = self.tasks.ready.pop_front() {
                self.proceed(&mut meta, next);
            }
            let Some((rule, waiting)) = self.order.next_due(&self.replies.slots) else {
                return;
            };
            if rule != StartRule::AfterEarlier {
                // It has held the input, which this pass may not parse again.
                self.connection.client.wake();
            }
            let (mut meta, step) = *waiting;
            self.run_step(&mut meta, step);
        }
    }
}
