//! Interfaces for background work: jobs, steps and executors.

use std::fmt;
use std::io;
use std::sync::Arc;

use crate::Monotonic;

/// A callback that runs after a step's work has taken effect. Completions run in order.
pub type Completion = Box<dyn FnOnce() + Send>;

/// Work that may block. The returned completion notifies the waiter.
pub type BlockingWork = Box<dyn FnOnce() -> Completion + Send>;

/// When a job wants its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// At once: there is more to do.
    Again,
    /// When it is notified.
    Idle,
    /// At this time, or earlier when it is notified.
    At(Monotonic),
}

/// The result of a step.
pub struct Step {
    /// When to step again.
    pub next: Next,
    /// Run by the executor after the step: at once in production, after simulated time in
    /// simulation.
    pub completions: Vec<Completion>,
}

impl Step {
    /// A step without completions.
    pub const fn then(next: Next) -> Self {
        Self {
            next,
            completions: Vec::new(),
        }
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Step")
            .field("next", &self.next)
            .field("completions", &self.completions.len())
            .finish()
    }
}

/// A piece of background work.
///
/// Invariants:
/// - A step does a bounded amount of work and never waits for another job.
/// - A job that returns [`Next::Idle`] is stepped again after any later notification.
pub trait Job: Send + 'static {
    /// Does the next piece of work.
    fn step(&mut self) -> Step;

    /// Does the next piece of work only if that is short and cannot block; see
    /// [`JobHandle::step_inline`]. Only for jobs that never return [`Next::At`].
    fn step_without_blocking(&mut self) -> Option<Step> {
        None
    }
}

/// Runs jobs and blocking work.
pub trait Executor: Send + Sync + 'static {
    /// Starts `job`: it is stepped at once, and then as it requests or is notified. A panic in a
    /// job aborts the process, because the job's state is then unknown.
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle;

    /// Like `spawn`, but the first step, and the thread, may wait for the first notification.
    fn spawn_idle(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        self.spawn(name, job)
    }

    /// Makes sure that jobs run even if the system refuses further threads, until the returned job
    /// is stopped. `None` if the executor needs nothing for that.
    ///
    /// # Errors
    /// The system refuses a thread now.
    fn spawn_standby(&self) -> io::Result<Option<JobHandle>> {
        Ok(None)
    }

    /// How many jobs can compute at the same time. The engine divides large tasks by it.
    fn core_count(&self) -> usize {
        1
    }

    /// Runs `work` where it may block, then its completion. Only the completion may publish the
    /// result, because the simulator inserts disk latency between the two.
    fn run_blocking(&self, work: BlockingWork);

    /// How many pieces of blocking work run at once at most; `None` if the executor does not say.
    fn blocking_thread_count(&self) -> Option<usize> {
        None
    }
}

/// The executor's side of a [`JobHandle`].
pub trait JobControl: Send + Sync {
    /// Asks for a step soon; cheap, and several calls may give one step.
    fn notify(&self);

    /// See [`JobHandle::step_inline`].
    fn step_inline(&self) {
        self.notify();
    }

    /// Lets the running step end, drops the job and returns when it is gone. From inside the job
    /// itself it returns at once and the job is dropped after the step.
    fn stop(&self);
}

/// A running job. Clones refer to the same job; dropping handles does not stop it.
#[derive(Clone)]
pub struct JobHandle(Arc<dyn JobControl>);

impl JobHandle {
    /// Wraps an executor's job control.
    pub fn new(control: Arc<dyn JobControl>) -> Self {
        Self(control)
    }

    /// Asks for a step soon; cheap, and several calls may give one step.
    pub fn notify(&self) {
        self.0.notify();
    }

    /// Like `notify`, but an idle job may run [`Job::step_without_blocking`] and its completions on
    /// the calling thread, which saves two thread switches. The caller must hold no lock.
    pub fn step_inline(&self) {
        self.0.step_inline();
    }

    /// Lets the running step end, drops the job and returns when it is gone. From inside the job
    /// itself it returns at once and the job is dropped after the step. Stopping twice is fine.
    pub fn stop(&self) {
        self.0.stop();
    }
}

impl fmt::Debug for JobHandle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JobHandle")
    }
}
