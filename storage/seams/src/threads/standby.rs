//! Steps the jobs that the system has refused a thread, in turns, until each gets its own.
//!
//! One thread is enough for all, because no step waits for another job.

use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};

use super::{Control, complete, lock};
use crate::{Job, JobControl, Next, Step};

thread_local! {
    /// The job that this thread steps as a standby.
    static STEPPED: Cell<*const Control> = const { Cell::new(std::ptr::null()) };
}

/// The jobs of an executor that want a step, now or at a time, and have no thread.
#[derive(Default)]
pub(super) struct Threadless {
    jobs: Mutex<Vec<Arc<Control>>>,
    /// Each has its thread.
    standbys: Mutex<Vec<Weak<Control>>>,
}

/// The job that steps them.
pub(super) struct Standby(pub(super) Arc<Threadless>);

impl Threadless {
    pub(super) fn add_standby(&self, standby: &Arc<Control>) {
        let mut standbys = lock(&self.standbys);
        standbys.retain(|other| other.strong_count() > 0);
        standbys.push(Arc::downgrade(standby));
    }

    /// Asks for a step of `job`. Returns false if no standby runs.
    pub(super) fn add(&self, job: Arc<Control>) -> bool {
        self.keep(job);
        self.notify()
    }

    fn keep(&self, job: Arc<Control>) {
        let mut jobs = lock(&self.jobs);
        if !jobs.iter().any(|other| Arc::ptr_eq(other, &job)) {
            jobs.push(job);
        }
    }

    fn take(&self) -> Vec<Arc<Control>> {
        std::mem::take(&mut *lock(&self.jobs))
    }

    fn notify(&self) -> bool {
        let standbys = lock(&self.standbys).clone();
        if let Some(standby) = standbys
            .iter()
            .filter_map(Weak::upgrade)
            .find(|own| !own.is_stopped())
        {
            standby.notify();
            return true;
        }
        for job in self.take() {
            // Its next notification tries again.
            job.signals.notified.store(false, Ordering::SeqCst);
        }
        false
    }
}

impl Job for Standby {
    fn step(&mut self) -> Step {
        let mut earliest = Next::Idle;
        for job in self.0.take().into_iter().filter(|job| job.start().is_err()) {
            earliest = match (step_of(&job), earliest) {
                (Next::Idle, _) => continue,
                (Next::At(one), Next::At(other)) => Next::At(one.min(other)),
                (_, Next::Again) => Next::Again,
                (next, _) => next,
            };
            self.0.keep(job);
        }
        Step::then(earliest)
    }
}

impl Drop for Standby {
    /// Another one takes over the timers.
    fn drop(&mut self) {
        self.0.notify();
    }
}

/// Whether the caller is in a step of `job` on a standby.
pub(super) fn is_within(job: &Control) -> bool {
    std::ptr::eq(STEPPED.get(), job)
}

fn step_of(control: &Control) -> Next {
    let _stepping = lock(&control.shared_step);
    if control.is_stopped() {
        return Next::Idle;
    }
    STEPPED.set(control);
    control.signals.notified.store(false, Ordering::SeqCst);
    let next = lock(&control.job).as_mut().map(|job| complete(job.step()));
    let stopped = lock(&control.job).take_if(|_| control.is_stopped());
    drop(stopped);
    STEPPED.set(std::ptr::null());
    next.unwrap_or(Next::Idle)
}
