//! Runs the parts of one flush or compaction side by side (docs/adr/0047).
//!
//! The job that owns the task divides it by key ranges, and alone decides and commits. It takes
//! turns with its helper jobs: each takes a resting part, steps it, and puts it back.
//!
//! ```text
//! resting --> stepped by the owner or a helper --> resting again, done, or failed
//!                      | the task was dropped meanwhile
//!                      '--> the part is dropped, which discards its files
//! ```

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock, Weak};

use kelp_seams::{Executor, Job, JobHandle, Next, Step};

use crate::base::sync::{Mutex, lock};

/// The work on one key range. Dropping it must discard what it has written.
pub(super) trait Part: Send + 'static {
    type Error: Send;

    /// Does some milliseconds of work.
    fn step(&mut self) -> Result<Progress, Self::Error>;
}

/// How far a part has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// There is more to merge.
    More,
    /// All outputs are durable under their names.
    Done,
}

/// How far a whole task has come.
pub(super) enum Outcome<P> {
    /// The owner should step again.
    More,
    /// Helpers have all unfinished parts, and will notify the owner.
    Waiting,
    /// All parts, in their first order.
    Done(Vec<P>),
}

/// The helper jobs of one owner. Dropping it stops them.
#[derive(Default)]
pub(crate) struct Helpers {
    board: Arc<Board>,
    jobs: Vec<JobHandle>,
}

/// What an owner and its helpers share.
#[derive(Default)]
pub(crate) struct Board {
    task: Mutex<Option<Weak<dyn Task>>>,
    owner: OnceLock<JobHandle>,
}

/// A task in parts. Dropping it abandons them.
pub(super) struct Parts<P: Part>(Arc<Mutex<State<P>>>);

/// Invariant: until the task fails or ends, each of the `count` parts is resting, is done, or is
/// with the one job that steps it.
struct State<P: Part> {
    count: usize,
    /// With their positions.
    resting: VecDeque<(usize, P)>,
    done: Vec<(usize, P)>,
    failure: Option<P::Error>,
    /// Set by a failure or a drop. No further step begins.
    is_abandoned: bool,
}

/// A task as a helper sees it.
trait Task: Send + Sync {
    /// Steps one resting part. Returns false if there is none.
    fn step_one(&self) -> bool;
}

impl Helpers {
    /// The helpers for `thread_count` threads, of which the owner is one.
    pub(crate) fn spawn(executor: &dyn Executor, name: &str, thread_count: usize) -> Self {
        let board = Arc::<Board>::default();
        let spawn = |_| executor.spawn_idle(name, Box::new(Helper(Arc::clone(&board))));
        Self {
            jobs: (1..thread_count).map(spawn).collect(),
            board,
        }
    }

    /// For [`Board::attach`], once the owner runs.
    pub(crate) fn board(&self) -> Arc<Board> {
        Arc::clone(&self.board)
    }

    /// How many parts can run at once.
    pub(super) fn thread_count(&self) -> usize {
        self.jobs.len() + 1
    }

    /// Has the helpers work on `parts` instead of their last task.
    pub(super) fn work_on<P: Part>(&self, parts: &Parts<P>) {
        let helper_count = lock(&parts.0).count.saturating_sub(1);
        let task = Arc::downgrade(&parts.0) as Weak<dyn Task>;
        *lock(&self.board.task) = (helper_count > 0).then_some(task);
        for job in self.jobs.iter().take(helper_count) {
            job.notify();
        }
    }
}

impl Drop for Helpers {
    fn drop(&mut self) {
        for job in &self.jobs {
            job.stop();
        }
    }
}

impl Board {
    /// Names the job that is notified after each step of a helper.
    pub(crate) fn attach(&self, owner: JobHandle) {
        let _ = self.owner.set(owner);
    }
}

impl<P: Part> Parts<P> {
    pub(super) fn new(parts: Vec<P>) -> Self {
        Self(Arc::new(Mutex::new(State {
            count: parts.len(),
            resting: parts.into_iter().enumerate().collect(),
            done: Vec::new(),
            failure: None,
            is_abandoned: false,
        })))
    }

    /// Steps a part if one is resting. After an error or `Done`, the task is over.
    pub(super) fn step(&self) -> Result<Outcome<P>, P::Error> {
        let has_stepped = self.0.step_one();
        let mut state = lock(&self.0);
        if let Some(failure) = state.failure.take() {
            return Err(failure);
        }
        if state.done.len() < state.count {
            return Ok(if has_stepped {
                Outcome::More
            } else {
                Outcome::Waiting
            });
        }
        state.done.sort_by_key(|(position, _)| *position);
        let done = state.done.drain(..);
        Ok(Outcome::Done(done.map(|(_, part)| part).collect()))
    }
}

impl<P: Part> Drop for Parts<P> {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        state.is_abandoned = true;
        // Now, because a helper may keep the state until the end of its step.
        let parts = (state.resting.split_off(0), state.done.split_off(0));
        drop(state);
        drop(parts);
    }
}

impl<P: Part> Task for Mutex<State<P>> {
    fn step_one(&self) -> bool {
        let mut state = lock(self);
        if state.is_abandoned {
            return false;
        }
        let Some((position, mut part)) = state.resting.pop_front() else {
            return false;
        };
        drop(state);
        let progress = part.step();
        let mut state = lock(self);
        match progress {
            _ if state.is_abandoned => {}
            Ok(Progress::More) => state.resting.push_back((position, part)),
            Ok(Progress::Done) => state.done.push((position, part)),
            Err(error) => (state.failure, state.is_abandoned) = (Some(error), true),
        }
        true
    }
}

struct Helper(Arc<Board>);

impl Job for Helper {
    fn step(&mut self) -> Step {
        let task = lock(&self.0.task).as_ref().and_then(Weak::upgrade);
        if !task.is_some_and(|task| task.step_one()) {
            return Step::then(Next::Idle);
        }
        if let Some(owner) = self.0.owner.get() {
            owner.notify();
        }
        Step::then(Next::Again)
    }
}
