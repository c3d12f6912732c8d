//! The real executor, whose applier and blocking work the test can hold, as a hung disk does.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use kelp_seams::{BlockingWork, Executor, Job, JobHandle, Next, Step, SystemClock, ThreadExecutor};

const UNPOISONED: &str = "nothing panics with this lock held";

pub(crate) struct HoldingExecutor {
    threads: ThreadExecutor,
    holds_apply: Arc<AtomicBool>,
    applier: Mutex<Option<JobHandle>>,
    /// Set while blocking work is held.
    held_work: Mutex<Option<Vec<BlockingWork>>>,
}

impl HoldingExecutor {
    pub(crate) fn new(clock: Arc<SystemClock>) -> Self {
        Self {
            threads: ThreadExecutor::new(clock),
            holds_apply: Arc::default(),
            applier: Mutex::default(),
            held_work: Mutex::default(),
        }
    }

    pub(crate) fn hold_apply(&self) {
        self.holds_apply.store(true, Ordering::SeqCst);
    }

    pub(crate) fn hold_blocking_work(&self) {
        *self.held_work.lock().expect(UNPOISONED) = Some(Vec::new());
    }

    pub(crate) fn release(&self) {
        self.holds_apply.store(false, Ordering::SeqCst);
        let applier = self.applier.lock().expect(UNPOISONED).clone();
        applier.expect("the node has started").notify();
        let held = self.held_work.lock().expect(UNPOISONED).take();
        for work in held.unwrap_or_default() {
            self.threads.run_blocking(work);
        }
    }
}

impl Executor for HoldingExecutor {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        if name != "applier" {
            return self.threads.spawn(name, job);
        }
        let is_held = Arc::clone(&self.holds_apply);
        let handle = self.threads.spawn(name, Box::new(HeldJob { job, is_held }));
        *self.applier.lock().expect(UNPOISONED) = Some(handle.clone());
        handle
    }

    fn spawn_idle(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        self.threads.spawn_idle(name, job)
    }

    fn run_blocking(&self, work: BlockingWork) {
        match &mut *self.held_work.lock().expect(UNPOISONED) {
            Some(held) => held.push(work),
            None => self.threads.run_blocking(work),
        }
    }
}

struct HeldJob {
    job: Box<dyn Job>,
    is_held: Arc<AtomicBool>,
}

impl Job for HeldJob {
    fn step(&mut self) -> Step {
        if self.is_held.load(Ordering::SeqCst) {
            return Step::then(Next::Idle);
        }
        self.job.step()
    }

    fn step_without_blocking(&mut self) -> Option<Step> {
        if self.is_held.load(Ordering::SeqCst) {
            return None;
        }
        self.job.step_without_blocking()
    }
}
