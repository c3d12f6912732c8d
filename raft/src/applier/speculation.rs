//! A leader executes its next entry while that entry is synced and replicated (docs/adr/0052).
//!
//! The result stays in the job, where no reader sees it, until the entry is committed. Apply depends
//! only on the state and the entry, so it is the result that the commit would have produced. If
//! another entry takes that place, the job drops the result and loads its cached state again.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::Lookups;
use kelp_state::{AppliedEntry, ApplyError, CommandOpcode, Entry, NodeId, RedisEffects};
use kelp_storage::IndexedBatch;
use kelp_storage::raft::{LogEntry, LogPosition};

use super::Mailbox;
use crate::base::type_config::raft_node;

/// Waiting entries; beyond this the oldest is dropped. More than a leader has in flight.
const QUEUE_COUNT_MAX: usize = 16;

/// A larger entry is one large command, whose result would hold much memory until its commit.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// The most rows or changes of a result that the committing thread stores itself, and their
/// bytes. That takes about a tenth of a millisecond, as does waking the job and being woken by it.
const INLINE_COUNT_MAX: usize = 256;
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Offers appended entries to the job. Clones refer to the same job.
#[derive(Clone)]
pub(crate) struct Speculator {
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) node: NodeId,
}

/// An entry that is appended, and may not be committed.
pub(crate) struct Candidate {
    pub(super) position: LogPosition,
    pub(super) payload: Bytes,
}

/// The candidates in the order of their appends.
#[derive(Default)]
pub(super) struct Candidates(VecDeque<Candidate>);

/// What an entry has produced besides its writes.
pub(super) struct Executed {
    pub(super) applied: Result<AppliedEntry, ApplyError>,
    pub(super) effects: RedisEffects,
    pub(super) lookups: Lookups,
}

/// The result of the entry after the last applied one.
pub(super) struct Speculation {
    pub(super) position: LogPosition,
    pub(super) batch: IndexedBatch,
    pub(super) executed: Executed,
}

impl Speculator {
    /// The entry as a candidate, unless an early execution would gain nothing: no client waits for
    /// the apply of a follower, and a put only has to be stored.
    pub(crate) fn candidate(&self, entry: &LogEntry) -> Option<Candidate> {
        let is_worthwhile = entry.term.leader == raft_node(self.node)
            && entry.payload.len() <= ENTRY_BYTES_MAX
            && Entry::decode(&entry.payload).is_ok_and(|entry| has_more_than_puts(&entry));
        is_worthwhile.then(|| Candidate {
            position: LogPosition {
                index: entry.index,
                term: entry.term,
            },
            payload: entry.payload.clone(),
        })
    }

    /// Wakes the job. Call it after the append, so that it does not delay the sync.
    pub(crate) fn offer(&self, candidates: Vec<Candidate>) {
        if candidates.is_empty() {
            return;
        }
        let mut inbox = self.mailbox.inbox.lock();
        let queue = &mut inbox.candidates.0;
        queue.extend(candidates);
        queue.drain(..queue.len().saturating_sub(QUEUE_COUNT_MAX));
        drop(inbox);
        self.mailbox.notify();
    }
}

impl Candidates {
    /// Whether the first candidate follows `applied` in the log of the same leader, so that the state
    /// is the one that it is for. Drops those that can no longer do so.
    pub(super) fn has_successor_of(&mut self, applied: Option<LogPosition>) -> bool {
        let Some(applied) = applied else {
            return false;
        };
        self.0.retain(|Candidate { position, .. }| {
            position.index > applied.index && position.term >= applied.term
        });
        let index = applied.index.next();
        (self.0.front()).is_some_and(|first| first.position == LogPosition { index, ..applied })
    }

    pub(super) fn take_successor_of(&mut self, applied: Option<LogPosition>) -> Option<Candidate> {
        self.has_successor_of(applied).then(|| self.0.pop_front())?
    }
}

impl Speculation {
    /// Whether storing it and notifying its waiters takes little time. An event may not: a message
    /// can have thousands of subscribers, and a flush invalidates all tracked keys.
    pub(super) fn is_small(&self) -> bool {
        let applied = self.executed.applied.as_ref();
        applied.is_ok_and(|applied| applied.changes.len() <= INLINE_COUNT_MAX)
            && self.executed.effects.events.is_empty()
            && self.batch.len() <= INLINE_COUNT_MAX
            && self.batch.bytes() <= INLINE_BYTES_MAX
    }
}

fn has_more_than_puts(entry: &Entry) -> bool {
    let sub_batches = entry.sub_batches.iter();
    let mut commands = sub_batches.flat_map(|it| it.commands().map_while(Result::ok));
    commands.any(|command| command.head.opcode != CommandOpcode::PUT)
}

#[cfg(test)]
mod tests;
