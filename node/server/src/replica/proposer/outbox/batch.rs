//! The open sub-batch, which collects writes, and closed ones, which wait for their outcome.

use bytes::BytesMut;
use kelp_raft::SendPermit;
use kelp_seams::Monotonic;
use kelp_state::{CommandReply, Commands, ReplyStatus, SubBatch};

use super::window::Submission;
use super::{Outcomes, WriteOutcome, WriteRefusal};
use crate::replica::proposer::holds::Payment;

/// Bounds the capacity that is wasted when a small sub-batch follows a large one.
const PREALLOCATED_BYTES_MAX: usize = 64 << 10;

pub(super) struct Pending<W> {
    /// `None` once the outcome was reported as unknown.
    pub(super) waiter: Option<W>,
    pub(super) deadline: Monotonic,
    /// The number of commands in this atomic write.
    pub(super) command_count: u32,
    pub(super) command_end: usize,
    /// In a group, the last write has that of all.
    pub(super) payment: Payment,
}

impl<W> Pending<W> {
    /// Takes the replies to its commands. They succeed or fail together; the first error counts.
    pub(super) fn take_reply(
        &self,
        replies: &mut impl Iterator<Item = CommandReply>,
    ) -> Option<CommandReply> {
        let first = replies.next();
        (1..self.command_count).fold(first, |kept, _| {
            let next = replies.next();
            kept.filter(|kept| kept.status != ReplyStatus::Ok).or(next)
        })
    }
}

pub(super) struct Batch<W> {
    pub(super) commands: BytesMut,
    pub(super) pending: Vec<Pending<W>>,
    pub(super) command_count: u32,
    pub(super) deadline_first: Option<Monotonic>,
}

pub(super) struct Closed<W> {
    pub(super) sub_batch: SubBatch,
    /// Emptied when the waiters have been notified.
    pub(super) pending: Vec<Pending<W>>,
    pub(super) deadline_first: Option<Monotonic>,
    /// The attempts that may still execute.
    pub(super) uncertain: Vec<SendPermit>,
    /// The newest attempt, while its reply is awaited.
    pub(super) in_flight: Option<InFlight>,
    /// Whether it was ever sent.
    pub(super) was_sent: bool,
    pub(super) answered: bool,
    /// It is answered, and reduced to the writes that apply has deferred.
    pub(super) is_deferred: bool,
}

/// An attempt in flight.
pub(super) struct InFlight {
    pub(super) permit: SendPermit,
    pub(super) submit: Submission,
    pub(super) is_repeated: bool,
}

impl<W> Batch<W> {
    pub(super) fn new() -> Self {
        Self {
            commands: BytesMut::new(),
            pending: Vec::new(),
            command_count: 0,
            deadline_first: None,
        }
    }

    /// An empty batch with capacity for as many writes as this one has, if they are small.
    pub(super) fn successor(&self) -> Self {
        if self.commands.len() > PREALLOCATED_BYTES_MAX {
            return Self::new();
        }
        Self {
            commands: BytesMut::with_capacity(self.commands.len()),
            pending: Vec::with_capacity(self.pending.len()),
            ..Self::new()
        }
    }

    /// Adds one write, whose commands `encode` appends, and returns its length.
    #[inline]
    pub(super) fn push(
        &mut self,
        waiter: W,
        deadline: Monotonic,
        encode: impl FnOnce(&mut BytesMut),
    ) -> usize {
        let before = self.commands.len();
        encode(&mut self.commands);
        let command_end = self.commands.len();
        let command_count = Commands::new(&self.commands[before..]).count();
        let command_count = u32::try_from(command_count).expect("a write has at most megabytes");
        self.command_count += command_count;
        self.deadline_first = Some(
            self.deadline_first
                .map_or(deadline, |first| first.min(deadline)),
        );
        self.pending.push(Pending {
            waiter: Some(waiter),
            deadline,
            command_count,
            command_end,
            payment: Payment::default(),
        });
        command_end - before
    }

    /// Splits off the newest write, unless it is the only one.
    pub(super) fn split_last(&mut self) -> Option<Self> {
        let start = self.pending.iter().nth_back(1)?.command_end;
        let mut last = self.pending.pop()?;
        let commands = self.commands.split_off(start);
        self.command_count -= last.command_count;
        self.deadline_first = first_deadline(&self.pending);
        last.command_end = commands.len();
        Some(Self {
            commands,
            command_count: last.command_count,
            deadline_first: Some(last.deadline),
            pending: vec![last],
        })
    }

    /// Removes commands that expire by `answered_at`. Returns the bytes freed.
    pub(super) fn remove_expired(
        &mut self,
        now: Monotonic,
        answered_at: Monotonic,
        outcomes: &mut Outcomes<W>,
    ) -> usize {
        let before = self.commands.len();
        let old = std::mem::take(&mut self.commands);
        let mut start = 0;
        for mut pending in std::mem::take(&mut self.pending) {
            let command = &old[start..pending.command_end];
            start = pending.command_end;
            if pending.deadline <= answered_at {
                self.command_count -= pending.command_count;
                let refusal = if pending.deadline <= now {
                    WriteRefusal::DeadlinePassed
                } else {
                    WriteRefusal::Overloaded
                };
                let outcome = WriteOutcome::NotExecuted(refusal);
                outcomes.extend(pending.waiter.map(|waiter| (waiter, outcome)));
            } else {
                self.commands.extend_from_slice(command);
                pending.command_end = self.commands.len();
                self.pending.push(pending);
            }
        }
        self.deadline_first = first_deadline(&self.pending);
        before - self.commands.len()
    }
}

impl<W> Closed<W> {
    /// Bytes of its commands.
    pub(super) fn bytes(&self) -> usize {
        self.sub_batch.commands.len()
    }

    /// Reports "unknown" to expired waiters. The commands stay: a sent sub-batch never changes.
    pub(super) fn notify_expired(
        &mut self,
        now: Monotonic,
        awaits_outcome: fn(&W) -> bool,
        outcomes: &mut Outcomes<W>,
    ) {
        for pending in self
            .pending
            .iter_mut()
            .filter(|pending| pending.deadline <= now)
        {
            if pending.waiter.as_ref().is_some_and(awaits_outcome) {
                // A deadline that stays in the past would withdraw later attempts at each tick.
                pending.deadline = Monotonic::from_nanos(u64::MAX);
                continue;
            }
            outcomes.extend(
                pending
                    .waiter
                    .take()
                    .map(|waiter| (waiter, WriteOutcome::Unknown)),
            );
        }
        self.deadline_first = first_deadline(&self.pending);
    }

    /// Like [`Batch::remove_expired`], for a sub-batch that was not sent.
    pub(super) fn remove_expired(
        &mut self,
        now: Monotonic,
        answered_at: Monotonic,
        outcomes: &mut Outcomes<W>,
    ) -> usize {
        let mut batch = Batch {
            commands: BytesMut::from(&self.sub_batch.commands[..]),
            pending: std::mem::take(&mut self.pending),
            command_count: self.sub_batch.command_count,
            deadline_first: None,
        };
        let freed = batch.remove_expired(now, answered_at, outcomes);
        self.sub_batch.commands = batch.commands.freeze();
        self.sub_batch.command_count = batch.command_count;
        self.pending = batch.pending;
        self.deadline_first = batch.deadline_first;
        freed
    }
}

fn first_deadline<W>(pending: &[Pending<W>]) -> Option<Monotonic> {
    pending
        .iter()
        .filter(|pending| pending.waiter.is_some())
        .map(|pending| pending.deadline)
        .min()
}
