//! Runs a read on a blocking thread, within the node's memory for reads and replies.
//!
//! The size of a reply is known only after the read. So a read first runs with a small budget.
//! If it exceeds that, it runs again as a long read, of which only one or two run at once:
//!
//! ```text
//! first try -> fits: reply
//!           -> wait for a permit -> second try -> wait for a reservation -> reply
//! ```
//!
//! Short reads therefore never queue behind long ones.

use std::sync::{Arc, Mutex, Weak};

use bytes::BytesMut;
use kelp_raft::{RedisView, StateError};
use kelp_redis::{Outcome, REPLY_BYTES_MAX, Request, WORK_MAX};
use kelp_seams::{Completion, Executor};
use kelp_wire::Status;
use tokio::runtime::Handle;

use super::Budget;
use super::budget::{SMALL_REPLY_BYTES, Share};
use super::disk_read_queue::{DiskReadQueue, LastRead};
use super::lane::PendingRequest;
use super::mailbox::ServedRead;
use crate::base::lock::lock;
use crate::base::task;

/// The work budget of a first try: a few thousand elements, or about a millisecond.
const SHORT_WORK_MAX: u64 = 512 << 10;

/// A first try with a longer reply takes more than a small read of the disk.
const QUICK_REPLY_BYTES: usize = 64 << 10;

/// What one try of a read may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadLimit {
    pub(crate) work_max: u64,
    pub(crate) reply_bytes_max: usize,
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
        }
    }

    pub(crate) fn long(budget: &Budget) -> Self {
        Self {
            work_max: budget.plan().read_work_max(),
            reply_bytes_max: budget.plan().reply_bytes_max(),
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
            .execute(database, request)?;
        let is_over = (outcome.is_over_budget && self.work_max < WORK_MAX)
            || outcome.reply.bytes() > self.reply_bytes_max;
        Ok((!is_over).then_some(outcome))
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

/// The disk reads of all connections.
pub(crate) struct DiskReads {
    /// Weak, because the executor's queue holds this.
    executor: Weak<dyn Executor>,
    budget: Budget,
    runtime: Handle,
    /// The executor has one piece of work for each entry, which takes whichever is next.
    queue: Mutex<DiskReadQueue<(PendingRequest, Box<Serve>)>>,
}

impl DiskReads {
    pub(crate) fn new(executor: &Arc<dyn Executor>, budget: &Budget) -> Arc<Self> {
        Arc::new(Self {
            executor: Arc::downgrade(executor),
            budget: budget.clone(),
            runtime: Handle::current(),
            queue: Mutex::new(DiskReadQueue::new()),
        })
    }

    /// Runs `serve` once or twice, and finishes `pending` with its reply or a [`Shortage`].
    pub(super) fn start(self: &Arc<Self>, pending: PendingRequest, serve: Box<Serve>) {
        // Without it, the node has stopped.
        let Some(executor) = self.executor.upgrade() else {
            return;
        };
        let last = pending.mailbox().last_read();
        lock(&self.queue).push((pending, serve), last);
        let reads = Arc::clone(self);
        executor.run_blocking(Box::new(move || reads.try_next()));
    }

    fn try_next(self: Arc<Self>) -> Completion {
        let next = lock(&self.queue).pop();
        let (pending, serve) = next.expect("each read adds one piece of work");
        if pending.is_abandoned() {
            return Box::new(|| {});
        }
        let served = match try_once(&*serve, ReadLimit::short(&self.budget, SHORT_WORK_MAX)) {
            Ok(served) => served,
            Err(error) => return Box::new(move || pending.finish(Err(error))),
        };
        pending.mailbox().set_last_read(match &served {
            Some(served) if served.reply.len() <= QUICK_REPLY_BYTES => LastRead::Small,
            _ => LastRead::Large,
        });
        let reserved = served.and_then(|served| match served.reply.len() {
            ..=SMALL_REPLY_BYTES => Some((served, None)),
            bytes => Some((served, Some(self.budget.try_reserve(bytes)?))),
        });
        Box::new(move || {
            if let Some((served, share)) = reserved {
                pending.finish_reserved(served, share);
            } else if let Some(executor) = self.executor.upgrade() {
                let long = run_long(executor, self.budget.clone(), pending, serve);
                self.runtime.spawn(task::boxed(long));
            }
        })
    }
}

async fn run_long(
    executor: Arc<dyn Executor>,
    budget: Budget,
    pending: PendingRequest,
    serve: Box<Serve>,
) {
    let permit = budget.long_read_permit().await;
    if permit.is_none() || pending.is_abandoned() {
        return pending.finish(Ok(Shortage::Busy.served()));
    }
    let limit = ReadLimit::long(&budget);
    let served = match kelp_seams::blocking(&*executor, move || try_once(&*serve, limit)).await {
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
