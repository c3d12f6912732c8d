//! Runs background jobs at a lower CPU priority than requests.
//!
//! Flushes, compactions and password hashes would otherwise take CPU from requests on a busy node. Their
//! threads still get a tenth of a request thread's share; the engine stalls writes if that is too little.

use kelp_command::system;
use kelp_seams::{BlockingWork, Executor, Job, JobHandle, Step, ThreadExecutor};

use crate::access::HASHING_JOB;

/// The names of the background jobs.
const BACKGROUND: [&str; 5] = ["compaction", "flush", "remover", "scrub", HASHING_JOB];

/// The increase in their nice value.
const NICER: i32 = 10;

/// Runs jobs on threads, those in the background at a lower priority.
pub(crate) struct PriorityExecutor(pub(crate) ThreadExecutor);

impl Executor for PriorityExecutor {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        if !BACKGROUND.contains(&name) {
            return self.0.spawn(name, job);
        }
        let is_lowered = false;
        self.0.spawn(name, Box::new(Background { job, is_lowered }))
    }

    fn core_count(&self) -> usize {
        self.0.core_count()
    }

    fn run_blocking(&self, work: BlockingWork) {
        self.0.run_blocking(work);
    }

    fn blocking_thread_count(&self) -> Option<usize> {
        self.0.blocking_thread_count()
    }
}

/// Lowers the priority of its thread before the first step.
struct Background {
    job: Box<dyn Job>,
    is_lowered: bool,
}

impl Job for Background {
    fn step(&mut self) -> Step {
        if !std::mem::replace(&mut self.is_lowered, true)
            && let Err(error) = system::lower_thread_priority(NICER)
        {
            tracing::debug!(%error, "background work keeps its priority");
        }
        self.job.step()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use kelp_seams::{Executor, Job, Next, Step, SystemClock, ThreadExecutor};

    use super::{NICER, PriorityExecutor};

    struct ReportNice(mpsc::Sender<i32>);

    impl Job for ReportNice {
        fn step(&mut self) -> Step {
            let niceness = rustix::process::getpriority_process(None);
            self.0.send(niceness.expect("it is known")).expect("heard");
            Step::then(Next::Idle)
        }
    }

    #[test]
    fn only_background_jobs_get_a_lower_priority() {
        let usual = rustix::process::getpriority_process(None).expect("it is known");
        let executor = PriorityExecutor(ThreadExecutor::new(Arc::new(SystemClock::new())));
        // On other systems the nice value is that of the whole process, so it must stay.
        let steps = if kelp_seams::is_portable() { 0 } else { NICER };
        let low = (usual + steps).min(19);
        for (name, expected) in [("applier", usual), ("compaction", low), ("passwords", low)] {
            let (sender, receiver) = mpsc::channel();
            let job = executor.spawn(name, Box::new(ReportNice(sender)));
            assert_eq!(receiver.recv().expect("the job runs"), expected, "{name}");
            job.stop();
        }
    }
}
