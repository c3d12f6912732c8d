//! Commands that wait for earlier ones, or whose work runs in a task of its own.
//!
//! Tasks are detached, so a change is completed even if its client disconnects. Each ends within
//! its deadlines, or a pop with its outcome; a blocking or paused command ends when the session drops its sender.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use super::trailing::Trailing;
use super::{Mark, Session};
use crate::base::task;
use crate::ports::redis_port::execute::Call;

pub(super) type Step = Box<dyn FnOnce(&mut Session) + Send>;

pub(super) struct Tasks {
    /// The step that runs once all commands before this one are answered.
    deferred: Option<(Mark, Step)>,
    pub(super) trailing: Trailing,
    /// Whether a task runs that later commands wait for.
    pub(super) is_running: bool,
    /// The memory of that task if it is a blocking command, otherwise 0.
    pub(super) blocking_bytes: usize,
    /// That blocking command.
    pub(super) blocked: Option<Arc<Call>>,
    /// Dropping it cancels the command that waits for the end of CLIENT PAUSE.
    pub(super) paused: Option<oneshot::Sender<()>>,
    /// At most one step for each command in flight.
    finished: (mpsc::UnboundedSender<Step>, mpsc::UnboundedReceiver<Step>),
}

impl Tasks {
    pub(super) fn new() -> Self {
        Self {
            deferred: None,
            trailing: Trailing::default(),
            is_running: false,
            blocking_bytes: 0,
            blocked: None,
            paused: None,
            finished: mpsc::unbounded_channel(),
        }
    }

    pub(super) fn is_blocking(&self) -> bool {
        self.blocking_bytes > 0
    }

    pub(super) fn pause_input(&self) -> bool {
        self.deferred.is_some() || self.is_running
    }
}

impl Session {
    /// Runs `step` when all earlier commands are answered. `mark` is of the last command.
    pub(super) fn after_earlier(
        &mut self,
        mark: Mark,
        step: impl FnOnce(&mut Self) + Send + 'static,
    ) {
        if self.replies.next_reply() == mark.slot {
            self.run_step(mark, step);
        } else {
            self.tasks.deferred = Some((mark, Box::new(step)));
        }
    }

    /// Runs `work` after all earlier commands and before all later ones.
    pub(super) fn alone<T: Send + 'static>(
        &mut self,
        mark: Mark,
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        let work = work.boxed();
        self.after_earlier(mark, |session| {
            session.tasks.is_running = true;
            session.spawn(work, |session, result| {
                session.tasks.is_running = false;
                let now = session.now();
                session.reply_clock.begin(now);
                then(session, result);
            });
        });
    }

    /// Like `alone`, for work whose result only needs a `reply`.
    pub(super) fn reply_alone<T: Send + 'static>(
        &mut self,
        mark: Mark,
        work: impl Future<Output = T> + Send + 'static,
        reply: fn(&mut Self, Mark, T),
    ) {
        self.alone(mark, work, move |session, result| {
            reply(session, mark, result);
        });
    }

    /// Runs `work` beside other commands. If it is ready at once, it needs no task.
    pub(super) fn spawn<T: Send + 'static>(
        &mut self,
        mut work: BoxFuture<'static, T>,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        self.pass.drop_view();
        if let Some(result) = (&mut work).now_or_never() {
            return then(self, result);
        }
        self.detach(Box::pin(async move {
            let result = work.await;
            Box::new(|session: &mut Self| then(session, result)) as Step
        }));
    }

    /// The part of `spawn` that is compiled only once.
    fn detach(&self, work: BoxFuture<'static, Step>) {
        let (finished, client) = (self.tasks.finished.0.clone(), Arc::clone(&self.client));
        task::spawn(async move {
            if finished.send(work.await).is_ok() {
                client.wake();
            }
        });
    }

    pub(super) fn finish_tasks(&mut self) {
        while let Ok(step) = self.tasks.finished.1.try_recv() {
            step(self);
        }
    }

    pub(super) fn start_deferred(&mut self) {
        self.run_trailing();
        self.block_after_tries();
        if let Some((mark, step)) = self
            .tasks
            .deferred
            .take_if(|(mark, _)| mark.slot == self.replies.next_reply())
        {
            self.run_step(mark, step);
            // Parsing has already had its turn in this pass.
            self.client.wake();
        }
    }

    pub(super) fn run_step(&mut self, mark: Mark, step: impl FnOnce(&mut Self)) {
        if self.pipeline.has_failed_before(mark.slot) {
            self.refuse_behind_failure(mark);
        } else {
            step(self);
        }
    }
}
