//! Runs a read on a blocking thread, within the node's memory for reads and replies.
//!
//! The size of a reply is known only after the read. So a read first runs with a small budget.
//! If it exceeds that, it runs again as a long read, of which only a few run at once. A walk over
//! many keys takes time but may need no memory, so it has a step in between:
//!
//! ```text
//! first try -> fits: reply
//!           -> a walk waits for its turn -> runs without a limit of keys -> fits: reply
//!           -> wait for a permit -> long try -> wait for a reservation -> reply
//! ```
//!
//! Each step has its own part of the threads, so short reads never queue behind long ones.

use std::sync::{Arc, Mutex, Weak};

use bytes::BytesMut;
use kelp_admin::lock::lock;
use kelp_redis::{Outcome, REPLY_BYTES_MAX, Request, WORK_MAX};
use kelp_seams::{Completion, Executor};
use kelp_state::{RedisView, StateError};
use kelp_wire::Status;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::Budget;
use super::budget::{SMALL_REPLY_BYTES, Share};
use super::disk_read_queue::{DiskReadQueue, LastRead};
use super::lane::PendingRequest;
use super::mailbox::{self, Mailbox, ServedRead};
use crate::base::read_threads::ReadThreads;

/// The work budget of a first try: a few thousand elements, or about a millisecond.
const SHORT_WORK_MAX: u64 = 512 << 10;

/// The keys that the first try of a walk passes, deleted ones included: about a millisecond.
const SHORT_WALK_KEYS_MAX: usize = 2_048;

/// A first try with a longer reply takes more than a small read of the disk.
const QUICK_REPLY_BYTES: usize = 64 << 10;

/// What one try of a read may use.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_field_names, reason = "each is a limit")]
pub(crate) struct ReadLimit {
    pub(crate) work_max: u64,
    pub(crate) reply_bytes_max: usize,
    /// Lowered only for a read of the class [`ReadClass::Walk`].
    pub(crate) walked_keys_max: usize,
}

/// What is known of a read before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadClass {
    /// Its work budget also bounds its time.
    Unknown,
    /// It may pass all keys without keeping them.
    Walk,
    /// It has already exceeded the budget of a first try.
    Long,
}

/// The status of the reply that was appended; `None` if the read exceeds its limit.
pub(crate) type Tried = Result<Option<Status>, StateError>;

/// Why a read was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// Other replies hold the memory.
    Busy,
    /// It needs more than the node's share for one read.
    TooLarge,
}

impl ReadLimit {
    /// Only the limits of the protocols.
    pub(crate) const NONE: Self = Self {
        work_max: WORK_MAX,
        reply_bytes_max: REPLY_BYTES_MAX,
        walked_keys_max: usize::MAX,
    };

    /// The limit of a first try with `work_max`.
    pub(crate) fn short(budget: &Budget, work_max: u64) -> Self {
        if budget.plan().ceiling.is_none() {
            return Self::NONE;
        }
        Self {
            work_max,
            reply_bytes_max: budget
                .reply_bytes_free()
                .min(Self::long(budget).reply_bytes_max),
            ..Self::NONE
        }
    }

    pub(crate) fn long(budget: &Budget) -> Self {
        Self {
            work_max: budget.plan().read_work_max(),
            reply_bytes_max: budget.plan().reply_bytes_max(),
            ..Self::NONE
        }
    }

    /// Runs a Redis request; `None` if it exceeds this limit, but perhaps not those of the protocol.
    pub(crate) fn execute(
        self,
        view: RedisView<'_>,
        database: u8,
        request: &Request,
    ) -> Result<Option<Outcome>, StateError> {
        let outcome = view
            .with_work_max(self.work_max)
            .execute_read(database, request)?;
        Ok((!self.is_exceeded_by(&outcome)).then_some(outcome))
    }

    pub(crate) fn is_exceeded_by(self, outcome: &Outcome) -> bool {
        (outcome.is_over_budget && self.work_max < WORK_MAX)
            || outcome.reply.bytes() > self.reply_bytes_max
    }
}

impl Shortage {
    /// The reason of a read that has no reply.
    pub(crate) fn of(served: &ServedRead) -> Option<Self> {
        match served.status {
            Status::Overloaded if served.reply.is_empty() => Some(Self::Busy),
            Status::TooLarge if served.reply.is_empty() => Some(Self::TooLarge),
            _ => None,
        }
    }

    /// The result of a pending request that is refused; its session encodes the error.
    pub(crate) fn served(self) -> ServedRead {
        let status = match self {
            Self::Busy => Status::Overloaded,
            Self::TooLarge => Status::TooLarge,
        };
        let reply = BytesMut::new();
        ServedRead { status, reply }
    }

    pub fn text(self) -> &'static str {
        match self {
            Self::Busy => "this node has no memory for such a large reply now",
            Self::TooLarge => {
                "the request needs more memory than this node has for one read; it was not \
                 executed, ask for less or raise the node's option memory"
            }
        }
    }
}

type Serve = dyn Fn(&mut BytesMut, ReadLimit) -> Tried + Send;

/// A read with the request that waits for its reply.
struct Job {
    pending: PendingRequest,
    class: ReadClass,
    serve: Box<Serve>,
}

/// A reply with the reservation that it needs, if it needs one.
type Reserved = (ServedRead, Option<Share>);

/// The disk reads of all connections.
pub(crate) struct DiskReads {
    /// Weak, because the executor's queue holds this.
    executor: Weak<dyn Executor>,
    budget: Budget,
    runtime: Handle,
    first_tries: Mutex<FirstTries>,
    walks: Semaphore,
}

/// Invariant: reads wait in `queue` only while some work with the executor will take them.
/// Asserted in `start`. Test: `first_tries_take_only_their_part_of_the_threads`.
struct FirstTries {
    queue: DiskReadQueue<Job>,
    /// How many more pieces of work the executor may get.
    free_count: usize,
}

impl DiskReads {
    pub(crate) fn new(executor: &Arc<dyn Executor>, budget: &Budget) -> Arc<Self> {
        let threads = ReadThreads::of_executor(&**executor);
        Arc::new(Self {
            executor: Arc::downgrade(executor),
            budget: budget.clone(),
            runtime: Handle::current(),
            first_tries: Mutex::new(FirstTries {
                queue: DiskReadQueue::new(),
                free_count: threads.first_try_count(),
            }),
            walks: Semaphore::new(threads.long_count()),
        })
    }

    /// Waits for the turn of a walk over many keys.
    pub(crate) async fn walk_permit(&self) -> SemaphorePermit<'_> {
        self.walks.acquire().await.expect("it is never closed")
    }

    /// Runs `serve` until it is within its limit, and finishes `pending` with its reply or a
    /// [`Shortage`].
    pub(super) fn start(
        self: &Arc<Self>,
        pending: PendingRequest,
        class: ReadClass,
        serve: Box<Serve>,
    ) {
        let job = Job {
            pending,
            class,
            serve,
        };
        if class == ReadClass::Long {
            return Arc::clone(self).spawn_long(job);
        }
        let last = job.pending.mailbox().last_read();
        let mut first_tries = lock(&self.first_tries);
        if first_tries.free_count == 0 {
            return first_tries.queue.push(job, last);
        }
        assert!(
            first_tries.queue.is_empty(),
            "reads wait although a thread is free"
        );
        first_tries.free_count -= 1;
        drop(first_tries);
        Arc::clone(self).submit(job);
    }

    /// Like `start`, for a task that is no connection.
    pub(crate) async fn read(
        self: &Arc<Self>,
        class: ReadClass,
        serve: Box<Serve>,
    ) -> Result<ServedRead, StateError> {
        let (mailbox, mut completions) = (Arc::<Mailbox>::default(), Vec::new());
        self.start(PendingRequest::new(0, Arc::clone(&mailbox)), class, serve);
        std::future::poll_fn(|context| mailbox.poll_arrived(context)).await;
        mailbox.take(&mut completions);
        match completions.pop() {
            Some(mailbox::Completion::Served { result, .. }) => result,
            _ => unreachable!("only the read has the mailbox"),
        }
    }

    fn submit(self: Arc<Self>, job: Job) {
        // Without it, the node has stopped.
        if let Some(executor) = self.executor.upgrade() {
            executor.run_blocking(Box::new(move || self.try_first(job)));
        }
    }

    fn try_first(self: Arc<Self>, job: Job) -> Completion {
        let mut limit = ReadLimit::short(&self.budget, SHORT_WORK_MAX);
        if job.class == ReadClass::Walk {
            limit.walked_keys_max = SHORT_WALK_KEYS_MAX;
        }
        let tried = self.try_short(&job, limit);
        Box::new(move || {
            if let Some(job) = job.finish(tried) {
                Arc::clone(&self).spawn_long(job);
            }
            let mut first_tries = lock(&self.first_tries);
            let next = first_tries.queue.pop();
            first_tries.free_count += usize::from(next.is_none());
            drop(first_tries);
            if let Some(next) = next {
                self.submit(next);
            }
        })
    }

    /// Returns `None` if the read exceeds `limit`, has no memory for its reply, or is abandoned.
    fn try_short(&self, job: &Job, limit: ReadLimit) -> Result<Option<Reserved>, StateError> {
        if job.pending.is_abandoned() {
            return Ok(None);
        }
        let served = try_once(&*job.serve, limit)?;
        job.pending.mailbox().set_last_read(match &served {
            Some(served) if served.reply.len() <= QUICK_REPLY_BYTES => LastRead::Small,
            _ => LastRead::Large,
        });
        Ok(served.and_then(|served| match served.reply.len() {
            ..=SMALL_REPLY_BYTES => Some((served, None)),
            bytes => Some((served, Some(self.budget.try_reserve(bytes)?))),
        }))
    }

    fn spawn_long(self: Arc<Self>, mut job: Job) {
        let Some(executor) = self.executor.upgrade() else {
            return;
        };
        self.runtime.clone().spawn(async move {
            if job.class == ReadClass::Walk {
                match self.walk(&*executor, job).await {
                    Some(unfinished) => job = unfinished,
                    None => return,
                }
            }
            run_long(&*executor, &self.budget, job.pending, job.serve).await;
        });
    }

    /// Runs a walk with the memory of a first try. Returns it if it needs more.
    async fn walk(self: &Arc<Self>, executor: &dyn Executor, job: Job) -> Option<Job> {
        let (_permit, reads) = (self.walk_permit().await, Arc::clone(self));
        let walked = kelp_seams::blocking(executor, move || {
            let tried = reads.try_short(&job, ReadLimit::short(&reads.budget, SHORT_WORK_MAX));
            (job, tried)
        });
        // The work is lost only when the node has stopped.
        let (job, tried) = walked.await.ok()?;
        job.finish(tried)
    }
}

impl Job {
    /// Delivers the result of a short try. Returns the job if it needs another try.
    fn finish(self, tried: Result<Option<Reserved>, StateError>) -> Option<Self> {
        match tried {
            Ok(Some((served, share))) => self.pending.finish_reserved(served, share),
            Ok(None) => return (!self.pending.is_abandoned()).then_some(self),
            Err(error) => self.pending.finish(Err(error)),
        }
        None
    }
}

async fn run_long(
    executor: &dyn Executor,
    budget: &Budget,
    pending: PendingRequest,
    serve: Box<Serve>,
) {
    let permit = budget.long_read_permit().await;
    if permit.is_none() || pending.is_abandoned() {
        return pending.finish(Ok(Shortage::Busy.served()));
    }
    let limit = ReadLimit::long(budget);
    let served = match kelp_seams::blocking(executor, move || try_once(&*serve, limit)).await {
        Ok(Ok(Some(served))) => served,
        Ok(Ok(None)) => {
            budget.memory().count_refusal();
            return pending.finish(Ok(Shortage::TooLarge.served()));
        }
        Ok(Err(error)) => return pending.finish(Err(error)),
        Err(_) => return pending.finish(Ok(Shortage::Busy.served())),
    };
    // Until the reply has its reservation, the permit covers its memory.
    let share: Option<Share> = match served.reply.len() {
        ..=SMALL_REPLY_BYTES => None,
        bytes => match budget.reserve(bytes).await {
            None => return pending.finish(Ok(Shortage::Busy.served())),
            share => share,
        },
    };
    pending.finish_reserved(served, share);
}

fn try_once(serve: &Serve, limit: ReadLimit) -> Result<Option<ServedRead>, StateError> {
    let mut reply = BytesMut::new();
    let status = serve(&mut reply, limit)?;
    Ok(status.map(|status| ServedRead { status, reply }))
}

#[cfg(test)]
mod tests;
