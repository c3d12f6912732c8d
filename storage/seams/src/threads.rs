//! The production executor: one named thread per job and a small pool for blocking work.

mod standby;

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread::{self, JoinHandle, Thread};

use crate::{BlockingWork, Clock, Executor, Job, JobControl, JobHandle, Next, Step};
use standby::{Standby, Threadless};

/// The default number of threads for blocking work: enough for an embedded database.
const BLOCKING_THREADS: usize = 4;

/// The stack of each thread. The deepest Redis script needs 1.4 MiB in a debug build. Without an
/// explicit size, `RUST_MIN_STACK` could make an entry of the log overflow the stack at each start.
pub const THREAD_STACK_BYTES: usize = 4 << 20;

/// Runs each job on its own thread. A panic in a job or in blocking work aborts the process. Threads are started when there
/// is work for them.
pub struct ThreadExecutor {
    clock: Arc<dyn Clock>,
    pool: Arc<Pool>,
    threadless: Arc<Threadless>,
    blocking_thread_count: usize,
}

impl ThreadExecutor {
    /// An executor whose timers follow `clock`, which must run in real time.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            pool: Arc::default(),
            threadless: Arc::default(),
            blocking_thread_count: BLOCKING_THREADS,
        }
    }

    /// Runs blocking work on up to `count` threads, and at least on one.
    #[must_use]
    pub fn with_blocking_threads(mut self, count: usize) -> Self {
        self.blocking_thread_count = count.max(1);
        self
    }

    fn control(&self, name: &str, job: Box<dyn Job>) -> Arc<Control> {
        Arc::new_cyclic(|own| Control {
            own: Weak::clone(own),
            threadless: Arc::clone(&self.threadless),
            name: name.to_owned(),
            clock: Arc::clone(&self.clock),
            signals: Arc::default(),
            job: Arc::new(Mutex::new(Some(job))),
            shared_step: Mutex::default(),
            thread: OnceLock::new(),
            join: Mutex::default(),
            process: std::process::id(),
        })
    }
}

impl Executor for ThreadExecutor {
    /// # Panics
    /// When the system cannot start a thread, and no standby runs.
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        let control = self.control(name, job);
        control.signals.notified.store(true, Ordering::SeqCst);
        control.start_or_share().expect(NO_THREAD);
        JobHandle::new(control)
    }

    fn spawn_idle(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        JobHandle::new(self.control(name, job))
    }

    fn spawn_standby(&self) -> io::Result<Option<JobHandle>> {
        let control = self.control("standby", Box::new(Standby(Arc::clone(&self.threadless))));
        control.start()?;
        self.threadless.add_standby(&control);
        Ok(Some(JobHandle::new(control)))
    }

    fn core_count(&self) -> usize {
        thread::available_parallelism().map_or(1, usize::from)
    }

    /// # Panics
    /// When the system cannot start a thread, and there is none yet.
    fn run_blocking(&self, work: BlockingWork) {
        let mut queue = lock(&self.pool.queue);
        queue.work.push_back(work);
        if queue.idle < queue.work.len() && queue.threads < self.blocking_thread_count {
            let pool = Arc::clone(&self.pool);
            let started = start(&format!("blocking-{}", queue.threads), move || pool.run());
            assert!(started.is_ok() || queue.threads > 0, "{NO_THREAD}");
            queue.threads += usize::from(started.is_ok());
        }
        drop(queue);
        self.pool.arrived.notify_one();
    }

    fn blocking_thread_count(&self) -> Option<usize> {
        Some(self.blocking_thread_count)
    }
}

const NO_THREAD: &str = "a process that cannot start a thread cannot do its work";

impl Drop for ThreadExecutor {
    fn drop(&mut self) {
        lock(&self.pool.queue).closed = true;
        self.pool.arrived.notify_all();
    }
}

impl fmt::Debug for ThreadExecutor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ThreadExecutor")
    }
}

/// Signals to a job's thread. Unparking after a store makes the store visible to it.
#[derive(Default)]
struct Signals {
    notified: AtomicBool,
    stopped: AtomicBool,
}

/// A job until it is stopped. Locked during a step and its completions, which keeps their order.
type SharedJob = Mutex<Option<Box<dyn Job>>>;

fn run_job(job: &SharedJob, clock: &dyn Clock, signals: &Signals) {
    while !signals.stopped.load(Ordering::Acquire) {
        signals.notified.store(false, Ordering::SeqCst);
        let next = lock(job).as_mut().map(|job| complete(job.step()));
        wait(next.unwrap_or(Next::Idle), clock, signals);
    }
    let stopped = lock(job).take();
    drop(stopped);
}

fn complete(step: Step) -> Next {
    for completion in step.completions {
        completion();
    }
    step.next
}

/// Returns when the next step is due.
#[expect(clippy::disallowed_methods, reason = "this is the executor seam")]
fn wait(next: Next, clock: &dyn Clock, signals: &Signals) {
    loop {
        if signals.notified.load(Ordering::SeqCst) || signals.stopped.load(Ordering::Acquire) {
            return;
        }
        match next {
            Next::Again => return,
            Next::Idle => thread::park(),
            Next::At(time) => {
                let left = time.saturating_duration_since(clock.monotonic());
                if left.is_zero() {
                    return;
                }
                thread::park_timeout(left);
            }
        }
    }
}

/// A job with its thread.
///
/// Invariant: the thread starts at most once, and then `thread` and `join` are set together.
struct Control {
    own: Weak<Self>,
    threadless: Arc<Threadless>,
    name: String,
    clock: Arc<dyn Clock>,
    signals: Arc<Signals>,
    /// Dropped by the thread, or by `stop` if the thread never started.
    job: Arc<SharedJob>,
    /// Held during a step on a standby.
    shared_step: Mutex<()>,
    thread: OnceLock<Thread>,
    join: Mutex<Option<JoinHandle<()>>>,
    /// Id of the owning process. A forked child lacks the thread and must not start another.
    process: u32,
}

impl Control {
    /// Like `start`, but leaves the next step to a standby if the system refuses the thread.
    fn start_or_share(&self) -> io::Result<()> {
        match self.start() {
            Err(_)
                if self
                    .own
                    .upgrade()
                    .is_some_and(|own| self.threadless.add(own)) =>
            {
                Ok(())
            }
            started => started,
        }
    }

    fn is_stopped(&self) -> bool {
        self.signals.stopped.load(Ordering::Acquire)
    }

    /// Starts the thread, unless it was started or the job is stopped.
    fn start(&self) -> io::Result<()> {
        if self.process != std::process::id() {
            return Ok(());
        }
        let mut join = lock(&self.join);
        if let Some(thread) = self.thread.get() {
            thread.unpark();
            return Ok(());
        }
        if self.is_stopped() {
            return Ok(());
        }
        let (job, clock) = (Arc::clone(&self.job), Arc::clone(&self.clock));
        let signals = Arc::clone(&self.signals);
        let body = move || run_job(&job, &*clock, &signals);
        let started = start(&self.name, body)?;
        self.thread.get_or_init(|| started.thread().clone());
        *join = Some(started);
        Ok(())
    }
}

impl JobControl for Control {
    fn notify(&self) {
        if self.signals.notified.swap(true, Ordering::SeqCst) {
            return;
        }
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        } else if let Err(error) = self.start_or_share() {
            let name = &self.name;
            let _ = writeln!(
                io::stderr(),
                "kelp: cannot start a thread for {name}: {error}"
            );
        }
    }

    fn step_inline(&self) {
        let next = self.job.try_lock().ok().and_then(|mut job| {
            abort_on_panic(&self.name, || {
                job.as_mut()?.step_without_blocking().map(complete)
            })
        });
        if next != Some(Next::Idle) {
            self.notify();
        }
    }

    fn stop(&self) {
        if self.process != std::process::id() {
            return;
        }
        self.signals.stopped.store(true, Ordering::Release);
        if let Some(thread) = self.thread.get() {
            thread.unpark();
            if thread::current().id() == thread.id() {
                return;
            }
        }
        if standby::is_within(self) {
            return;
        }
        // A step on a standby ends first, because it may need `join` to notify its own job.
        drop(lock(&self.shared_step));
        // The lock is kept while joining, so that a second caller also returns only when the job
        // is gone.
        let mut join = lock(&self.join);
        if let Some(thread) = join.take() {
            if thread.thread().id() == thread::current().id() {
                *join = Some(thread);
                return;
            }
            // The thread cannot have panicked: a panic in it aborts the process.
            let _ = thread.join();
        }
        let never_started = lock(&self.job).take();
        drop(never_started);
    }
}

#[derive(Default)]
struct Pool {
    queue: Mutex<PoolQueue>,
    arrived: Condvar,
}

#[derive(Default)]
struct PoolQueue {
    work: VecDeque<BlockingWork>,
    threads: usize,
    /// Threads that wait for work.
    idle: usize,
    closed: bool,
}

impl Pool {
    /// Works until the executor is gone and the queue is empty.
    fn run(&self) {
        loop {
            let mut queue = lock(&self.queue);
            let work = loop {
                if let Some(work) = queue.work.pop_front() {
                    break work;
                }
                if queue.closed {
                    return;
                }
                queue.idle += 1;
                queue = self
                    .arrived
                    .wait(queue)
                    .unwrap_or_else(PoisonError::into_inner);
                queue.idle -= 1;
            };
            drop(queue);
            let complete = work();
            complete();
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "this is the executor seam")]
fn start(name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let label = name.to_owned();
    let guarded = move || abort_on_panic(&label, body);
    thread::Builder::new()
        .name(name.to_owned())
        .stack_size(THREAD_STACK_BYTES)
        .spawn(guarded)
}

#[expect(clippy::disallowed_methods, reason = "this is the executor seam")]
fn abort_on_panic<T>(job: &str, body: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|_| {
        // The panic hook has already printed the cause.
        let _ = writeln!(io::stderr(), "kelp: job {job} panicked, ending the process");
        std::process::abort()
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
