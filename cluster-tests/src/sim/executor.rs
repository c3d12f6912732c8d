//! Runs a simulated node's background jobs as tasks. Their completions wait for the simulated disk.
//!
//! ```text
//! step -> the disk says how long that took -> that time passes -> completions -> next step
//! ```

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_seams::{BlockingWork, Completion, Executor, Job, JobControl, JobHandle, Monotonic, Next};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};

use super::clock::NodeClock;
use super::disk::SimDisk;
use super::{SimRng, lock};

/// The simulated wait for a free thread.
const SLOW_WORK_PAUSE: Duration = Duration::from_millis(1);

/// How much of the blocking work has to wait.
const SLOW_WORK_PERMILLE: u64 = 200;

/// The executor of one node process.
pub(crate) struct SimExecutor {
    runtime: Handle,
    clock: Arc<NodeClock>,
    disk: SimDisk,
    rng: SimRng,
}

impl SimExecutor {
    /// Runs jobs within `runtime`, at the pace of `disk`.
    pub(crate) fn new(runtime: Handle, clock: Arc<NodeClock>, disk: SimDisk, rng: SimRng) -> Self {
        Self {
            runtime,
            clock,
            disk,
            rng,
        }
    }
}

impl Executor for SimExecutor {
    fn spawn(&self, _name: &str, job: Box<dyn Job>) -> JobHandle {
        let cell = Arc::new(Cell::new(job, self.disk.clone()));
        let runner = Runner {
            cell: Arc::clone(&cell),
            clock: Arc::clone(&self.clock),
        };
        self.runtime.spawn(runner.run());
        JobHandle::new(cell)
    }

    fn run_blocking(&self, work: BlockingWork) {
        let disk = self.disk.clone();
        let slow = self.rng.chance(SLOW_WORK_PERMILLE);
        self.runtime.spawn(async move {
            if slow {
                tokio::time::sleep(SLOW_WORK_PAUSE).await;
            }
            until_released(&disk).await;
            let io = disk.begin();
            let complete = work();
            io.wait().await;
            complete();
        });
    }
}

/// A job between its steps.
struct Cell {
    state: Mutex<State>,
    notify: Notify,
    disk: SimDisk,
}

struct State {
    /// Absent during a step, and for ever once the job was stopped.
    job: Option<Box<dyn Job>>,
    /// Completions that wait for the disk.
    completions: Vec<Completion>,
    stopped: bool,
}

impl Cell {
    fn new(job: Box<dyn Job>, disk: SimDisk) -> Self {
        Self {
            state: Mutex::new(State {
                job: Some(job),
                completions: Vec::new(),
                stopped: false,
            }),
            notify: Notify::new(),
            disk,
        }
    }

    /// Stores the job after a step unless it was stopped. Returns true if it was stopped.
    fn put_back(&self, job: Box<dyn Job>, completions: Vec<Completion>) -> bool {
        let mut state = lock(&self.state);
        state.completions = completions;
        if !state.stopped {
            state.job = Some(job);
        }
        state.stopped
    }

    fn run_completions(&self) {
        let completions = std::mem::take(&mut lock(&self.state).completions);
        for completion in completions {
            completion();
        }
    }
}

impl JobControl for Cell {
    fn notify(&self) {
        self.notify.notify_one();
    }

    fn stop(&self) {
        let mut state = lock(&self.state);
        state.stopped = true;
        let job = state.job.take();
        drop(state);
        // A real stop waits for I/O in flight; here that I/O completes at once.
        self.disk.finish_all();
        self.run_completions();
        drop(job);
        self.notify.notify_one();
    }
}

struct Runner {
    cell: Arc<Cell>,
    clock: Arc<NodeClock>,
}

impl Runner {
    async fn run(self) {
        let mut next = Next::Again;
        loop {
            match next {
                Next::Again => tokio::task::yield_now().await,
                Next::Idle => self.cell.notify.notified().await,
                Next::At(time) => self.notified_or(time).await,
            }
            let Some(mut job) = lock(&self.cell.state).job.take() else {
                return;
            };
            let io = self.cell.disk.begin();
            let step = job.step();
            let stopped = self.cell.put_back(job, step.completions);
            if stopped {
                io.finish();
            } else {
                io.wait().await;
            }
            self.cell.run_completions();
            if stopped {
                return;
            }
            next = step.next;
        }
    }

    async fn notified_or(&self, time: Monotonic) {
        let until = tokio::time::sleep_until(self.clock.instant(time));
        tokio::select! {
            biased;
            () = self.cell.notify.notified() => {}
            () = until => {}
        }
    }
}

async fn until_released(disk: &SimDisk) {
    let (released, wait) = oneshot::channel();
    disk.on_unstall(Box::new(move || {
        // The waiter may have been dropped.
        let _ = released.send(());
    }));
    // The callback is only dropped when the machine no longer runs.
    drop(wait.await);
}

#[cfg(test)]
mod tests;
