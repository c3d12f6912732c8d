use std::sync::mpsc;
use std::time::Duration;

use super::*;
use crate::Completion;
use crate::{Step, SystemClock, blocking};

struct Send1(mpsc::Sender<&'static str>, Next);

impl Job for Send1 {
    fn step(&mut self) -> Step {
        let _ = self.0.send("step");
        let sender = self.0.clone();
        let completion: Completion = Box::new(move || {
            let _ = sender.send("completion");
        });
        Step {
            next: self.1,
            completions: vec![completion],
        }
    }
}

const TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_job_is_stepped_at_spawn_and_after_each_notification() {
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
    let (sender, receiver) = mpsc::channel();
    let handle = executor.spawn("test-job", Box::new(Send1(sender, Next::Idle)));
    for _ in 0..3 {
        assert_eq!(receiver.recv_timeout(TIMEOUT), Ok("step"));
        assert_eq!(receiver.recv_timeout(TIMEOUT), Ok("completion"));
        handle.notify();
    }
    handle.stop();
    handle.stop();
    while receiver.recv_timeout(TIMEOUT).is_ok() {}
    assert_eq!(
        receiver.try_recv(),
        Err(mpsc::TryRecvError::Disconnected),
        "the job is dropped"
    );
}

#[test]
fn a_timer_fires_without_notification() {
    let clock = Arc::new(SystemClock::new());
    let due = clock.monotonic() + Duration::from_millis(1);
    let executor = ThreadExecutor::new(clock);
    let (sender, receiver) = mpsc::channel();
    let handle = executor.spawn("timer-job", Box::new(Send1(sender, Next::At(due))));
    for _ in 0..4 {
        assert!(receiver.recv_timeout(TIMEOUT).is_ok());
    }
    handle.stop();
}

#[test]
fn blocking_work_runs_on_another_thread() {
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
    let here = thread::current().id();
    let (sender, receiver) = mpsc::channel();
    drop(blocking(&executor, move || {
        sender.send(thread::current().id())
    }));
    assert_ne!(receiver.recv_timeout(TIMEOUT).unwrap(), here);
}

#[test]
fn as_much_blocking_work_runs_at_once_as_was_chosen() {
    let count = BLOCKING_THREADS + 3;
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new())).with_blocking_threads(count);
    let (barrier, (sender, receiver)) = (Arc::new(std::sync::Barrier::new(count)), mpsc::channel());
    for _ in 0..count {
        let (barrier, sender) = (Arc::clone(&barrier), sender.clone());
        drop(blocking(&executor, move || sender.send(barrier.wait())));
    }
    assert!(receiver.recv_timeout(TIMEOUT).is_ok());
}

struct StopSelf {
    own: mpsc::Receiver<JobHandle>,
    _alive: mpsc::Sender<()>,
}

impl Job for StopSelf {
    fn step(&mut self) -> Step {
        if let Ok(handle) = self.own.recv() {
            handle.stop();
        }
        Step::then(Next::Idle)
    }
}

#[test]
fn a_job_may_stop_itself() {
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
    let (give, own) = mpsc::channel();
    let (alive, gone) = mpsc::channel();
    let handle = executor.spawn("self-stop", Box::new(StopSelf { own, _alive: alive }));
    give.send(handle).unwrap();
    assert_eq!(
        gone.recv_timeout(TIMEOUT),
        Err(mpsc::RecvTimeoutError::Disconnected)
    );
}

/// Reports the thread of each step. Only its first inline step is possible.
struct ReportThread {
    threads: mpsc::Sender<thread::ThreadId>,
    is_quick: bool,
}

impl Job for ReportThread {
    fn step(&mut self) -> Step {
        self.threads.send(thread::current().id()).unwrap();
        Step::then(Next::Idle)
    }

    fn step_without_blocking(&mut self) -> Option<Step> {
        std::mem::take(&mut self.is_quick).then(|| self.step())
    }
}

#[test]
fn a_step_runs_inline_only_if_the_job_says_that_it_cannot_block() {
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
    let (threads, reported) = mpsc::channel();
    let handle = executor.spawn_idle(
        "test-job",
        Box::new(ReportThread {
            threads,
            is_quick: true,
        }),
    );
    for is_inline in [true, false] {
        handle.step_inline();
        assert_eq!(
            reported.recv_timeout(TIMEOUT).unwrap() == thread::current().id(),
            is_inline
        );
    }
    handle.stop();
    handle.step_inline();
    assert_eq!(reported.try_recv(), Err(mpsc::TryRecvError::Disconnected));
}
