//! Runs the background work of a node in one task, and holds back what a test names.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_seams::{
    BlockingWork, Clock, Executor, Job, JobControl, JobHandle, Next, Step, SteppedExecutor,
};
use tokio::sync::Notify;
use tokio::time::timeout;

/// Work that can be held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Writing and syncing the log.
    Syncs,
    /// Applying committed entries.
    Apply,
    /// All work for the threads that may block, such as reads from disk.
    Blocking,
}

pub struct LocalExecutor {
    stepped: SteppedExecutor,
    has_work: Arc<Notify>,
    held: Arc<Mutex<Vec<Work>>>,
    holdable_jobs: Mutex<Vec<JobHandle>>,
    held_blocking: Mutex<Vec<BlockingWork>>,
}

impl LocalExecutor {
    /// Its task ends with the current runtime.
    pub(super) fn start(clock: Arc<dyn Clock>) -> Arc<Self> {
        let executor = Arc::new(Self {
            stepped: SteppedExecutor::new(Arc::clone(&clock)),
            has_work: Arc::default(),
            held: Arc::default(),
            holdable_jobs: Mutex::default(),
            held_blocking: Mutex::default(),
        });
        tokio::spawn(Arc::clone(&executor).run(clock));
        executor
    }

    pub fn hold(&self, work: Work) {
        lock(&self.held).push(work);
    }

    /// Lets all held work continue.
    pub fn release(&self) {
        lock(&self.held).clear();
        lock(&self.holdable_jobs).iter().for_each(JobHandle::notify);
        for work in lock(&self.held_blocking).drain(..) {
            self.stepped.run_blocking(work);
        }
        self.has_work.notify_one();
    }

    async fn run(self: Arc<Self>, clock: Arc<dyn Clock>) {
        loop {
            self.stepped.run_until_idle();
            let pause = self.stepped.next_timer().map_or(Duration::MAX, |time| {
                time.saturating_duration_since(clock.monotonic())
            });
            // A timer that is due means work too.
            let _ = timeout(pause, self.has_work.notified()).await;
        }
    }
}

impl Executor for LocalExecutor {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        let work = match name {
            "wal-flusher" => Some(Work::Syncs),
            "applier" => Some(Work::Apply),
            _ => None,
        };
        let job = if let Some(work) = work {
            let held = Arc::clone(&self.held);
            let job = self
                .stepped
                .spawn(name, Box::new(Holdable { job, work, held }));
            lock(&self.holdable_jobs).push(job.clone());
            job
        } else {
            self.stepped.spawn(name, job)
        };
        let has_work = Arc::clone(&self.has_work);
        has_work.notify_one();
        JobHandle::new(Arc::new(WakingControl { job, has_work }))
    }

    fn run_blocking(&self, work: BlockingWork) {
        if lock(&self.held).contains(&Work::Blocking) {
            lock(&self.held_blocking).push(work);
        } else {
            self.stepped.run_blocking(work);
            self.has_work.notify_one();
        }
    }
}

struct Holdable {
    job: Box<dyn Job>,
    work: Work,
    held: Arc<Mutex<Vec<Work>>>,
}

impl Job for Holdable {
    fn step(&mut self) -> Step {
        if lock(&self.held).contains(&self.work) {
            return Step::then(Next::Idle);
        }
        self.job.step()
    }
}

struct WakingControl {
    job: JobHandle,
    has_work: Arc<Notify>,
}

impl JobControl for WakingControl {
    fn notify(&self) {
        self.job.notify();
        self.has_work.notify_one();
    }

    fn stop(&self) {
        self.job.stop();
    }
}
