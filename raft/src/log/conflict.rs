//! Detects a leader that lacks entries which are committed here, as after a rollback of a majority
//! of the disks. This replica may then hold their only copy, so it stops before it changes anything.
//!
//! openraft takes every log id up to its commit index for its own (`has_log_id` in its source), and
//! would continue with a mix of two logs. Each check here rests on one guarantee of Raft, so none
//! fails in a cluster that has lost nothing:
//!
//! | Checked | Guarantee |
//! |---|---|
//! | A commit index or snapshot of any leader | All committed entries belong to one log. |
//! | Entries of a leader that is not outvoted here | It has all that earlier leaders committed. |
//! | Payloads of entries with a known id | One id is given to one entry. |
//!
//! The last check is needed because rolled-back nodes may elect the same leader in the same term again.

mod term_boundaries;

use std::sync::Arc;

use kelp_state::LogIndex;
use kelp_storage::StorageError;
use kelp_storage::raft::Log;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::payload;
use crate::base::type_config::{LogId, LogPayload, RaftEntry, TypeConfig, log_id_of};
use crate::log::submitted_vote::SubmittedVote;
use crate::rpc::bus::HandleError;

pub(crate) use term_boundaries::TermBoundaries;

/// How much of the end of the log is hashed at startup. A leader that reuses ids sends all entries
/// of its term, so one would do; with more, it is found before it gets that far.
const TAIL_BYTES: u64 = 64 << 10;

/// The words by which [`CommittedElsewhere`] is recognized after openraft has made a text of it.
pub(crate) const COMMITTED_ELSEWHERE: &str =
    "are committed here, and the leader holds others in their place";

/// A leader conflicts with committed entries. This is possible only if nodes lost acknowledged
/// data.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "entries up to {through} {COMMITTED_ELSEWHERE}: the disks of other nodes went back to an \
     earlier state. This node holds what they lost: do not rebuild or remove it; \
     docs/operations/members.md"
)]
pub(crate) struct CommittedElsewhere {
    pub(crate) through: LogIndex,
}

/// Checks the messages of leaders before openraft gets them. It reads only memory, because appends
/// must reach the core in arrival order.
pub(crate) struct ConflictCheck {
    log: Log,
    submitted_vote: Arc<SubmittedVote>,
    /// The ids and payload hashes of the last entries at startup, without blank and membership
    /// entries, by ascending index.
    tail: Vec<(LogId, u64)>,
    found: watch::Sender<Option<CommittedElsewhere>>,
}

impl ConflictCheck {
    /// Reads the end of `log`. Blocks.
    pub(crate) fn new(log: &Log, submitted_vote: Arc<SubmittedVote>) -> Result<Self, StorageError> {
        let entries = match log.newest_from(TAIL_BYTES).zip(log.last()) {
            Some((first, last)) => log.read(first..last.index.next(), usize::MAX)?,
            None => Vec::new(),
        };
        let tail = entries
            .iter()
            .filter(|entry| payload::is_entry(&entry.payload))
            .map(|entry| (log_id_of(entry.position()), xxh3_64(&entry.payload)));
        Ok(Self {
            log: log.clone(),
            submitted_vote,
            tail: tail.collect(),
            found: watch::Sender::new(None),
        })
    }

    /// Refuses an append that conflicts, and every message after it.
    pub(crate) fn append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), HandleError> {
        let conflict = self.committed().filter(|committed| {
            let contradicts = |id: &LogId| self.contradicts(id, committed);
            // The ids of a message ascend, so its ends and the commit index decide.
            let all = &request.entries;
            let at_commit = all.binary_search_by_key(&committed.index, |entry| entry.log_id.index);
            let entries = [at_commit.ok().and_then(|at| all.get(at)), all.last()];
            let entries = entries.into_iter().flatten().map(|entry| &entry.log_id);
            let mut sent = request.prev_log_id.iter().chain(entries);
            // The vote is read after the commit index, which openraft saves only after the vote of
            // the leader that announced it. An outvoted leader may hold entries that never commit.
            request.leader_commit.iter().any(contradicts)
                || (sent.any(contradicts) && self.submitted_vote.confirms(&request.vote))
        });
        self.decide(conflict.or_else(|| self.reused_id(&request.entries)))
    }

    /// Like [`append`](Self::append), for a snapshot that ends with `last`.
    pub(crate) fn snapshot(&self, last: Option<LogId>) -> Result<(), HandleError> {
        let conflicts =
            |committed: &LogId| last.is_some_and(|last| self.contradicts(&last, committed));
        self.decide(self.committed().filter(conflicts))
    }

    /// Resolves when a message has been refused.
    pub(crate) async fn found(&self) -> CommittedElsewhere {
        let mut found = self.found.subscribe();
        let found = found.wait_for(Option::is_some).await;
        found
            .ok()
            .and_then(|found| *found)
            .expect("the sender lives as long as this check")
    }

    /// The last entry that is known to be committed. An installed snapshot only discards the log.
    fn committed(&self) -> Option<LogId> {
        let known = [self.log.committed(), self.log.purged()].into_iter();
        known.flatten().max_by_key(|end| end.index).map(log_id_of)
    }

    /// Whether `id` and the entries up to `committed` cannot be in one log.
    fn contradicts(&self, id: &LogId, committed: &LogId) -> bool {
        if id.index < committed.index
            && let Some(own) = self.log.position(LogIndex::new(id.index))
        {
            return log_id_of(own) != *id;
        }
        // Ids are ordered by leader first, and within one log they grow with the index.
        id.cmp(committed) != id.index.cmp(&committed.index)
    }

    /// The first of `entries` that has the id of an entry in the tail, and another payload.
    fn reused_id(&self, entries: &[RaftEntry]) -> Option<LogId> {
        let (end, _) = self.tail.last()?;
        let is_reused = |entry: &&RaftEntry| {
            let Ok(at) = self.tail.binary_search_by_key(&entry.log_id, |own| own.0) else {
                return false;
            };
            !matches!(&entry.payload, LogPayload::Normal(sent) if xxh3_64(&sent.0) == self.tail[at].1)
        };
        let mut overlap = entries
            .iter()
            .take_while(|entry| entry.log_id.index <= end.index);
        overlap.find(is_reused).map(|entry| entry.log_id)
    }

    fn decide(&self, conflict: Option<LogId>) -> Result<(), HandleError> {
        if let Some(conflict) = conflict {
            let through = LogIndex::new(conflict.index);
            self.found
                .send_replace(Some(CommittedElsewhere { through }));
        }
        match *self.found.borrow() {
            Some(_) => Err(HandleError::Stopped),
            None => Ok(()),
        }
    }
}
