//! Outboxes of some nodes, the queue of their leader, and the simplest state machine: it counts.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{BufMut, Bytes};
use kelp_raft::SendPermit;
use kelp_seams::Monotonic;
use kelp_state::{
    BatchNumber, Boot, CommandReply, Entry, EntryOutcome, LogIndex, NodeId, ReplyStatus,
    StampMillis, SubBatch, SubBatchId, SubBatchOutcome, Term,
};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::replica::proposer::outbox::{
    Attempt, AttemptFailure, ConnectionOrder, Outbox, OutboxLimits, WriteOutcome, WriteRefusal,
};
use crate::replica::proposer::packer::{SubmitError, SubmitResult};
use crate::replica::proposer::queue::{Contents, Packed, Queue, Submission};

/// As in the sender.
const TICK_MILLIS: u64 = 20;
const RETRY_MILLIS: u64 = 10;

/// Default deadline of clients.
pub(super) const DEADLINE: Duration = Duration::from_secs(5);

/// Entries in flight, as in production.
const IN_FLIGHT_MAX: usize = 4;

/// How long a message takes, and how much later than the leader a follower applies.
const WAY_MILLIS: u64 = 1;
const APPLY_LAG_MILLIS: u64 = 100;

struct Node {
    outbox: Outbox<usize, ()>,
    order: ConnectionOrder,
    retry_at: u64,
    link: VecDeque<(u64, Attempt)>,
    awaited: Vec<(Attempt, oneshot::Receiver<SubmitResult>)>,
    /// Own sub-batches in applied entries, each with its time.
    to_apply: VecDeque<(u64, BatchNumber, SubBatchOutcome, LogIndex)>,
    /// The last executed sub-batch.
    last: u64,
}

struct Committing {
    contents: Contents,
    entry: Bytes,
    /// Lost when the leader changes.
    is_answered: bool,
}

struct Write {
    node: usize,
    is_executed: bool,
    outcome: Option<WriteOutcome>,
}

/// How many writes ended in which way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) done: usize,
    pub(super) refused: usize,
    pub(super) unknown: usize,
}

pub(super) struct Cluster {
    pub(super) now: u64,
    pub(super) command_bytes: usize,
    pub(super) bytes_per_milli: u64,
    nodes: Vec<Node>,
    leader: usize,
    queue: Queue,
    /// Whether the queue may have sent replies since the last poll.
    has_answers: bool,
    committing: VecDeque<Committing>,
    credit: u64,
    index: u64,
    writes: Vec<Write>,
    /// The executed sub-batches, for comparison with duplicates.
    executed: BTreeMap<SubBatchId, Vec<usize>>,
    pub(super) executed_bytes: u64,
    pub(super) repeated_bytes: u64,
}

impl Cluster {
    pub(super) fn new(count: u16, bytes_per_milli: u64, command_bytes: usize) -> Self {
        let node = |number| Node {
            outbox: Outbox::new(NodeId::new(number), Boot::new(1), OutboxLimits::default()),
            order: ConnectionOrder::default(),
            retry_at: 0,
            link: VecDeque::new(),
            awaited: Vec::new(),
            to_apply: VecDeque::new(),
            last: 0,
        };
        let mut nodes: Vec<_> = (1..=count).map(node).collect();
        for node in &mut nodes {
            node.outbox.expire(at(0));
        }
        Self {
            now: 0,
            command_bytes,
            bytes_per_milli,
            nodes,
            leader: 0,
            queue: Queue::default(),
            has_answers: false,
            committing: VecDeque::new(),
            credit: 0,
            index: 0,
            writes: Vec::new(),
            executed: BTreeMap::new(),
            executed_bytes: 0,
            repeated_bytes: 0,
        }
    }

    /// A client of `node` writes; whether the outbox took it.
    pub(super) fn write(&mut self, node: usize, deadline: Duration) -> bool {
        let (id, bytes) = (self.writes.len(), self.command_bytes);
        let Node { outbox, order, .. } = &mut self.nodes[node];
        let deadline = at(self.now) + deadline;
        let pushed = outbox.push(order, false, deadline, id, |out| {
            // No opcode begins like this, so it counts as one command.
            out.put_u64(!(id as u64));
            out.put_bytes(u8::MAX, bytes - 8);
        });
        if pushed.is_ok() {
            self.writes.push(Write {
                node,
                is_executed: false,
                outcome: None,
            });
        }
        pushed.is_ok()
    }

    /// Fills the outboxes of all nodes.
    pub(super) fn flood(&mut self) {
        for node in 0..self.nodes.len() {
            while self.write(node, DEADLINE) {}
        }
    }

    /// One millisecond passes.
    pub(super) fn step(&mut self) {
        self.now += 1;
        let has_answers = std::mem::take(&mut self.has_answers);
        for node in 0..self.nodes.len() {
            self.send(node);
            self.deliver(node);
            if has_answers {
                self.take_answers(node);
            }
            self.apply(node);
            if self.now.is_multiple_of(TICK_MILLIS) {
                let reported = self.nodes[node].outbox.expire(at(self.now));
                self.notify(reported);
            }
        }
        self.commit();
    }

    pub(super) fn pass(&mut self, time: Duration, mut each: impl FnMut(&mut Self)) {
        for _ in 0..time.as_millis() {
            each(self);
            self.step();
        }
    }

    fn send(&mut self, node: usize) {
        let Node {
            outbox,
            retry_at,
            link,
            ..
        } = &mut self.nodes[node];
        while *retry_at <= self.now
            && let Some(attempt) = outbox.next_to_send()
        {
            link.push_back((self.now + WAY_MILLIS, attempt));
        }
    }

    fn deliver(&mut self, node: usize) {
        let Node { link, awaited, .. } = &mut self.nodes[node];
        while let Some((_, attempt)) = link.pop_front_if(|(due, _)| *due <= self.now) {
            let (answer, receiver) = oneshot::channel();
            let sub_batch = attempt.sub_batch.clone();
            let permit = if node == self.leader {
                attempt.permit.clone()
            } else if attempt.permit.claim() {
                SendPermit::default()
            } else {
                continue;
            };
            self.queue.push(Submission {
                sub_batch,
                permit,
                answer,
            });
            awaited.push((attempt, receiver));
            self.has_answers = true;
        }
    }

    fn take_answers(&mut self, node: usize) {
        let awaited = std::mem::take(&mut self.nodes[node].awaited);
        for (attempt, mut receiver) in awaited {
            let result = match receiver.try_recv() {
                Ok(result) => result,
                Err(TryRecvError::Closed) => Err(SubmitError::Unknown),
                Err(TryRecvError::Empty) => {
                    self.nodes[node].awaited.push((attempt, receiver));
                    continue;
                }
            };
            self.take_answer(node, &attempt, result);
        }
    }

    fn take_answer(&mut self, node: usize, attempt: &Attempt, result: SubmitResult) {
        let outbox = &mut self.nodes[node].outbox;
        let failure = match result {
            Ok((outcome, index)) => {
                let reported = outbox.answered(attempt, outcome, index);
                return self.notify(reported.expect("nobody else runs"));
            }
            Err(SubmitError::Unknown) => AttemptFailure::Unknown,
            Err(_) => AttemptFailure::NotExecuted,
        };
        if outbox.attempt_failed(attempt, failure) {
            self.nodes[node].retry_at = self.now + RETRY_MILLIS;
        }
    }

    /// The node's own applier finds its sub-batches.
    fn apply(&mut self, node: usize) {
        while let Some((_, batch, outcome, index)) = self.nodes[node]
            .to_apply
            .pop_front_if(|(due, ..)| *due <= self.now)
        {
            let reported = self.nodes[node].outbox.executed(batch, &outcome, index);
            self.notify(reported.expect("nobody else runs").unwrap_or_default());
        }
    }

    fn notify(&mut self, reported: Vec<(usize, WriteOutcome)>) {
        for (id, outcome) in reported {
            let before = self.writes[id].outcome.replace(outcome);
            assert_eq!(before, None, "write {id} is told twice");
        }
    }

    fn commit(&mut self) {
        if self.committing.len() < IN_FLIGHT_MAX && !self.queue.is_empty() {
            self.has_answers = true;
            let Packed {
                mut entry,
                contents,
            } = self.queue.pack();
            if !contents.sub_batches.is_empty() {
                self.committing.push_back(Committing {
                    contents,
                    entry: entry.finish(StampMillis::default()),
                    is_answered: true,
                });
            }
        }
        self.credit += self.bytes_per_milli;
        while let Some(next) = self
            .committing
            .pop_front_if(|next| next.entry.len() as u64 <= self.credit)
        {
            self.credit -= next.entry.len() as u64;
            self.execute(next);
        }
        if self.committing.is_empty() {
            self.credit = 0;
        }
    }

    fn execute(&mut self, committed: Committing) {
        self.index += 1;
        let index = LogIndex::new(self.index);
        let entry = Entry::decode(&committed.entry).expect("the queue packs entries");
        let outcomes: Vec<_> = entry
            .sub_batches
            .iter()
            .map(|sub_batch| self.execute_sub_batch(sub_batch))
            .collect();
        for (sub_batch, outcome) in entry.sub_batches.iter().zip(&outcomes) {
            let node = usize::from(sub_batch.id.node.get()) - 1;
            // The leader learns the outcome of its own proposals only from the reply.
            if node != self.leader || !committed.is_answered {
                let due = self.now + APPLY_LAG_MILLIS;
                let applied = (due, sub_batch.id.batch, outcome.clone(), index);
                self.nodes[node].to_apply.push_back(applied);
            }
        }
        if committed.is_answered {
            self.has_answers = true;
            let outcome = EntryOutcome {
                index,
                term: Term::new(1),
                sub_batches: outcomes,
            };
            self.queue.settle(committed.contents, Ok(outcome));
        }
    }

    fn execute_sub_batch(&mut self, sub_batch: &SubBatch) -> SubBatchOutcome {
        let (id, bytes) = (sub_batch.id, sub_batch.commands.len() as u64);
        let writes: Vec<usize> = sub_batch
            .commands
            .chunks(self.command_bytes)
            .map(|command| {
                let id = command.first_chunk().expect("it begins with its id");
                usize::try_from(!u64::from_be_bytes(*id)).unwrap()
            })
            .collect();
        let replies = vec![CommandReply::of(ReplyStatus::Ok); writes.len()];
        let last = &mut self.nodes[usize::from(id.node.get()) - 1].last;
        let batch = id.batch.get();
        if batch > *last + 1 {
            self.repeated_bytes += bytes;
            let expected = BatchNumber::new(*last + 1);
            return SubBatchOutcome::Gap { expected };
        }
        if batch <= *last {
            self.repeated_bytes += bytes;
            assert_eq!(self.executed[&id], writes, "a copy is unchanged");
            return SubBatchOutcome::ExecutedEarlier(replies);
        }
        *last = batch;
        self.executed_bytes += bytes;
        for write in &writes {
            let write = &mut self.writes[*write];
            assert!(!write.is_executed, "executed twice");
            write.is_executed = true;
        }
        self.executed.insert(id, writes);
        SubBatchOutcome::Executed(replies)
    }

    /// The connection of a node to the leader breaks.
    pub(super) fn break_link(&mut self, node: usize) {
        if node == self.leader {
            return;
        }
        let Node { link, awaited, .. } = &mut self.nodes[node];
        let unsent = std::mem::take(link).into_iter();
        let unsent = unsent.map(|(_, attempt)| (attempt, SubmitError::Overloaded));
        let sent = std::mem::take(awaited).into_iter();
        let sent = sent.map(|(attempt, _)| (attempt, SubmitError::Unknown));
        for (attempt, error) in sent.chain(unsent).collect::<Vec<_>>() {
            self.take_answer(node, &attempt, Err(error));
        }
    }

    /// Another node leads, which has the first `kept` of the entries that are not committed.
    pub(super) fn elect(&mut self, leader: usize, kept: usize) {
        self.queue = Queue::default();
        self.committing.truncate(kept);
        for entry in &mut self.committing {
            entry.is_answered = false;
        }
        for node in 0..self.nodes.len() {
            // Links to the old leader break, or carry its refusals.
            self.break_link(node);
            self.take_answers(node);
            self.nodes[node].outbox.rewind();
        }
        self.leader = leader;
    }

    /// A node hears of no leader.
    pub(super) fn refuse_unsent(&mut self, node: usize) {
        let (reported, _) = self.nodes[node]
            .outbox
            .refuse_unsent(WriteRefusal::NoLeader);
        self.notify(reported);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.nodes.iter().all(|node| node.outbox.is_empty())
    }

    /// How many writes of each node were acknowledged.
    pub(super) fn done_by_node(&self) -> Vec<usize> {
        let mut done = vec![0; self.nodes.len()];
        for write in &self.writes {
            let is_done = matches!(write.outcome, Some(WriteOutcome::Done { .. }));
            done[write.node] += usize::from(is_done);
        }
        done
    }

    /// Checks that every reported outcome is correct.
    pub(super) fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for (id, write) in self.writes.iter().enumerate() {
            match write.outcome {
                Some(WriteOutcome::Done { .. } | WriteOutcome::Executed) => {
                    assert!(
                        write.is_executed,
                        "write {id} is said to be done and is not"
                    );
                    counts.done += 1;
                }
                Some(WriteOutcome::NotExecuted(_)) => {
                    assert!(!write.is_executed, "write {id} was refused and is executed");
                    counts.refused += 1;
                }
                Some(WriteOutcome::Unknown) => counts.unknown += 1,
                None => {}
            }
        }
        counts
    }
}

fn at(millis: u64) -> Monotonic {
    Monotonic::from_nanos(millis * 1_000_000)
}
