//! The leader's side of the write path: packs queued sub-batches into log entries.
//!
//! Every write, also the leader's own, arrives as a sub-batch. The packer proposes as soon as it
//! has as many commands queued as in flight. A single write does not wait, and under load large
//! entries amortize the cost of Raft (docs/adr/0004). A small entry also waits for the nodes whose
//! clients are in step ([`NodeGathers`]). On a follower Raft refuses the proposal and the packer returns that error.
//!
//! The [`Queue`] stays small: congestion windows limit the senders, and duplicates are dropped.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_raft::{ProposeError, Raft, SendPermit};
use kelp_seams::mutant;
use kelp_state::{
    CommandReply, EntryBuilder, EntryOutcome, LogIndex, NodeId, ReplyStatus, SubBatch,
    SubBatchOutcome,
};
use kelp_storage::Database;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::gather::NodeGathers;
use super::pace::Pace;
use super::queue::{Contents, Packed, Queue, Submission};
use crate::replica::proposer::metrics::OutboxMetrics;

/// Poll interval during a write stall: a few fsyncs.
const ADMISSION_PAUSE: Duration = Duration::from_millis(2);

/// Capacity of the channel and of the queue: seven nodes at 1,024 sub-batches each, plus a margin.
const QUEUE_SUB_BATCHES_MAX: usize = 8_192;

/// Why a sub-batch got no answer from the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SubmitError {
    /// This node does not lead; the copy never executes.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The queue was full, or the copy was withdrawn from it; the copy never executes.
    Overloaded,
    /// The copy may still execute.
    Unknown,
    /// The leader cannot read the sub-batch, now or ever: it runs another version.
    Unreadable,
}

/// The outcome of a sub-batch and the index of its entry.
pub(crate) type SubmitResult = Result<(SubBatchOutcome, LogIndex), SubmitError>;

/// Handle to the packer task of a node.
#[derive(Clone)]
pub(crate) struct Packer {
    queue: mpsc::Sender<Submission>,
}

impl Packer {
    /// Returns a handle and the task, which ends when the last handle is dropped. `in_flight_max`
    /// limits the entries that are proposed but not applied.
    pub(crate) fn new(
        raft: Raft,
        database: Database,
        metrics: Arc<OutboxMetrics>,
        in_flight_max: NonZeroUsize,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (queue, receiver) = mpsc::channel(QUEUE_SUB_BATCHES_MAX);
        (
            Self { queue },
            run(raft, database, metrics, in_flight_max, receiver),
        )
    }

    /// Queues the sub-batch before it returns, so that the order of calls is the order of entries.
    /// It may be withdrawn until it is packed.
    pub(crate) fn submit(
        &self,
        sub_batch: SubBatch,
        permit: SendPermit,
    ) -> impl Future<Output = SubmitResult> + Send + 'static {
        let (answer, receiver) = oneshot::channel();
        let queued = self.queue.try_send(Submission {
            sub_batch,
            permit,
            answer,
        });
        async move {
            match queued {
                Ok(()) => receiver.await.unwrap_or(Err(SubmitError::Unknown)),
                Err(_) => Err(SubmitError::Overloaded),
            }
        }
    }
}

async fn run(
    raft: Raft,
    database: Database,
    metrics: Arc<OutboxMetrics>,
    in_flight_max: NonZeroUsize,
    mut incoming: mpsc::Receiver<Submission>,
) {
    let mut in_flight = FuturesUnordered::new();
    let mut in_flight_commands = 0;
    // Each node holds several copies of an entry until it is applied, so large ones go one by one.
    let mut has_large_in_flight = false;
    let mut pace = Pace::new(Instant::now());
    let (mut queue, mut gathers) = (Queue::default(), NodeGathers::default());
    let mut wait = pin!(tokio::time::sleep(Duration::ZERO));
    loop {
        while queue.len() < QUEUE_SUB_BATCHES_MAX
            && let Ok(next) = incoming.try_recv()
        {
            enqueue(&mut queue, &mut gathers, next);
        }
        let is_due = !queue.is_empty()
            && in_flight.len() < in_flight_max.get()
            && !(has_large_in_flight && queue.is_next_large())
            && queue.command_count() >= in_flight_commands;
        if let Some(delay) = raft.take_write_pause() {
            pace.add(delay, Instant::now());
        }
        // Refusing single sub-batches would only cause gaps. In a write stall the queue fills, then
        // the nodes' windows, and the nodes refuse new writes.
        let is_behind = is_due && (pace.is_paused(Instant::now()) || !database.admission_open());
        let wait_end = (is_due && !is_behind).then(|| gathers.waits_until(&queue));
        let wait_end = wait_end.flatten();
        if let Some(end) = wait_end.filter(|end| *end != wait.deadline()) {
            wait.as_mut().reset(end);
        }
        if !is_due || is_behind || wait_end.is_some() {
            let has_capacity = queue.len() < QUEUE_SUB_BATCHES_MAX;
            tokio::select! {
                Some((contents, outcome)) = in_flight.next() => {
                    let contents: Contents = contents;
                    in_flight_commands -= contents.command_count;
                    has_large_in_flight &= !contents.is_large;
                    note_replies(&queue, &mut gathers, &contents);
                    queue.settle(contents, outcome);
                }
                next = incoming.recv(), if has_capacity => match next {
                    Some(next) => enqueue(&mut queue, &mut gathers, next),
                    None => break,
                },
                () = tokio::time::sleep(ADMISSION_PAUSE), if is_behind => {}
                () = &mut wait, if wait_end.is_some() => {}
            }
            continue;
        }
        let Packed { entry, contents } = queue.pack();
        if contents.sub_batches.is_empty() {
            continue;
        }
        metrics.count_packed(contents.command_count);
        in_flight_commands += contents.command_count;
        has_large_in_flight |= contents.is_large;
        raft.clock_known().await;
        let outcome = propose(raft.clone(), entry).await;
        in_flight.push(async move { (contents, outcome.await) });
    }
    while let Some((contents, outcome)) = in_flight.next().await {
        queue.settle(contents, outcome);
    }
}

fn enqueue(queue: &mut Queue, gathers: &mut NodeGathers, next: Submission) {
    let gather = gathers.of(next.sub_batch.id.node);
    gather.note_batch(Instant::now());
    queue.push(next);
}

/// Call it before the entry is settled. Each of its nodes counts one reply.
fn note_replies(queue: &Queue, gathers: &mut NodeGathers, contents: &Contents) {
    let ids = contents
        .sub_batches
        .iter()
        .map(|copy| (copy.id.node, copy.id));
    for (node, id) in ids.collect::<BTreeMap<_, _>>() {
        let outstanding = queue.outstanding_with(id);
        gathers.of(node).note_reply(outstanding, Instant::now());
    }
}

/// Proposes at once, in order; the returned future waits for the entry to be applied.
async fn propose(
    raft: Raft,
    entry: EntryBuilder,
) -> impl Future<Output = Result<EntryOutcome, SubmitError>> {
    let presumed = mutant!("reply_before_apply").then(|| presumed_outcome(&raft, &entry));
    let proposal = raft.propose_built(entry).await;
    async move {
        let outcome = match (presumed, proposal) {
            (Some(presumed), Ok(_)) => Ok(presumed),
            (_, Ok(proposal)) => proposal.await,
            (_, Err(error)) => Err(error),
        };
        outcome.map_err(|error| submit_error(&error))
    }
}

/// The reply of a planted bug: success before the entry is applied.
fn presumed_outcome(raft: &Raft, entry: &EntryBuilder) -> EntryOutcome {
    let status = raft.status();
    let index = status.last_log.map_or(LogIndex::new(0), LogIndex::next);
    let done = |sub_batch: &SubBatch| {
        let replies = (0..sub_batch.command_count).map(|_| CommandReply::of(ReplyStatus::Ok));
        SubBatchOutcome::Executed(replies.collect())
    };
    EntryOutcome {
        index,
        term: status.term,
        sub_batches: entry.sub_batches().iter().map(done).collect(),
    }
}

fn submit_error(error: &ProposeError) -> SubmitError {
    match error {
        ProposeError::NotLeader { leader } => SubmitError::NotLeader { leader: *leader },
        ProposeError::Invalid(_) => SubmitError::Unreadable,
        _ => SubmitError::Unknown,
    }
}
