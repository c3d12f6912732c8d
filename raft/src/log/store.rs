//! openraft's log storage over a [`Log`] of the engine.
//!
//! The engine already gives what Raft needs: appended entries are readable at once, votes and
//! entries form one ordered stream of writes, and callbacks come in order, each exactly once. So
//! this module only converts. It never blocks the Raft core: appends queue bytes and return, reads
//! come from memory or go to the executor's blocking pool.
//!
//! Any storage error is fatal to the replica. openraft stops on the `io::Error` it gets back; a
//! restart then recovers from what is on disk.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use futures_util::Stream;
use futures_util::stream;
use kelp_seams::{Executor, mutant};
use kelp_state::GroupId;
use kelp_state::shard::FIRST_SHARD;
use kelp_storage::raft::{Log, LogEntry, LogIndex};
use kelp_storage::{Seams, StorageError};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};

use crate::applier::{ReadAhead, Speculator};
use crate::base::codec::CodecError;
use crate::base::payload;
use crate::base::type_config::{
    LogId, RaftEntry, TypeConfig, Vote, leader_of, log_id_of, position_of, term_of,
};
use crate::log::awaited_leader::AwaitedLeader;
use crate::log::conflict::{CommittedElsewhere, TermBoundaries};
use crate::log::leader_cache::LeaderCache;
use crate::log::submitted_vote::SubmittedVote;
use crate::log::sync_mode::{LogSync, SyncMode};
use crate::log::{unread, vote_record};

/// Bytes of entries read at once, for replication and for apply. One larger entry is read alone.
pub(crate) const READ_BYTES_MAX: usize = 2 << 20;

const _: () = assert!(kelp_state::LARGE_ENTRY_BYTES_MAX <= kelp_storage::raft::ENTRY_BYTES_MAX);

/// The log of one replica, as openraft sees it; also its own reader.
#[derive(Clone)]
pub(crate) struct LogStore {
    pub(crate) log: Log,
    /// It is stored with each vote.
    pub(crate) shard: GroupId,
    executor: Arc<dyn Executor>,
    /// The last vote submitted to the log. Initialized when openraft reads the vote at startup.
    pub(crate) submitted_vote: Arc<SubmittedVote>,
    pub(crate) leader_cache: Arc<LeaderCache>,
    pub(crate) awaited_leader: Arc<AwaitedLeader>,
    pub(crate) term_boundaries: Arc<TermBoundaries>,
    pub(crate) sync: Arc<LogSync>,
    /// These two receive the appended entries.
    pub(crate) read_ahead: Option<ReadAhead>,
    pub(crate) speculator: Option<Speculator>,
}

impl LogStore {
    /// `directory` is that of the log's database.
    pub(crate) fn new(log: Log, seams: &Seams, directory: &Path) -> Self {
        let sync = LogSync::new(log.clone(), seams.clone(), directory);
        Self {
            sync: Arc::new(sync),
            awaited_leader: Arc::new(AwaitedLeader::new(&log, seams, directory)),
            shard: FIRST_SHARD,
            log,
            executor: Arc::clone(&seams.executor),
            submitted_vote: Arc::default(),
            leader_cache: Arc::default(),
            term_boundaries: Arc::default(),
            read_ahead: None,
            speculator: None,
        }
    }

    /// Reads entries from the start of `range` until `bytes_max`, at least one if there is one.
    pub(crate) async fn read(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let start = range.start;
        let range = LogIndex::new(range.start)..LogIndex::new(range.end);
        let entries = if let Some(entries) = self.log.read_cached(range.clone(), bytes_max) {
            entries
        } else {
            let log = self.log.clone();
            kelp_seams::blocking(&*self.executor, move || log.read(range, bytes_max))
                .await
                .map_err(io::Error::other)?
                .map_err(io::Error::other)?
        };
        let first = entries.first().map_or(start, |entry| entry.index.get());
        let mut decoded = Vec::with_capacity(entries.len());
        for (expected, entry) in (first..).zip(entries) {
            if entry.index.get() != expected {
                let message = format!("the log has a hole at entry {expected}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
            decoded.push(decode_entry(entry)?);
        }
        Ok(decoded)
    }

    /// Clamps `range` to the entries in the log.
    fn resolve(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let (last, first) = (self.log.last(), self.log.first());
        let present_end = last.map_or(0, |last| last.index.get().saturating_add(1));
        let present_start = first.map_or(present_end, |first| first.index.get());
        start.max(present_start)..end.min(present_end)
    }
}

fn decode_entry(entry: LogEntry) -> Result<RaftEntry, io::Error> {
    let log_id = LogId::new(leader_of(entry.term), entry.index.get());
    let payload = payload::decode(entry.payload).map_err(invalid_data)?;
    Ok(RaftEntry { log_id, payload })
}

fn invalid_data(error: CodecError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        let range = self.resolve(&range);
        self.read(range, usize::MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let Some(bytes) = self.log.vote() else {
            return Ok(None);
        };
        let vote = vote_record::decode(bytes).map_err(invalid_data)?;
        self.submitted_vote.note(&vote);
        Ok(Some(vote))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        self.read(start..end, READ_BYTES_MAX).await
    }

    /// openraft calls this only for the entries that it applies; see [`unread`].
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = self.resolve(&range);
        Box::pin(entries(self.clone(), range))
    }
}

/// The entries of `range` without their commands, read in bounded chunks.
fn entries(
    store: LogStore,
    range: Range<u64>,
) -> impl Stream<Item = Result<RaftEntry, io::Error>> + Send {
    let state = (store, range, Vec::new().into_iter());
    stream::try_unfold(state, |(store, mut range, mut chunk)| async move {
        loop {
            if let Some(entry) = chunk.next() {
                return Ok(Some((
                    unread::without_commands(entry),
                    (store, range, chunk),
                )));
            }
            if range.is_empty() {
                return Ok(None);
            }
            let entries = store.read(range.clone(), READ_BYTES_MAX).await?;
            let first: Option<&RaftEntry> = entries.first();
            if first.map(|entry| entry.log_id.index) != Some(range.start) {
                let message = format!("entry {} is missing from the log", range.start);
                return Err(io::Error::other(message));
            }
            let count = u64::try_from(entries.len()).expect("a chunk is bounded");
            range.start += count;
            chunk = entries.into_iter();
        }
    })
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let purged = self.log.purged();
        let last = self.log.last().or(purged);
        Ok(LogState {
            last_purged_log_id: purged.map(log_id_of),
            last_log_id: last.map(log_id_of),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        // Record the vote before the disk write, and so before anything that depends on it.
        self.submitted_vote.note(vote);
        // A new vote may end this node's leadership, so reads must ask the core again.
        self.leader_cache.revoke();
        let awaited = &self.awaited_leader;
        let needs_marker = awaited.needs_marker(vote);
        if needs_marker {
            awaited.mark(true).await.map_err(io::Error::other)?;
        }
        // openraft grants or uses the vote when this returns. A node that lost the vote in a power
        // loss could vote twice in one term.
        vote_record::save(&self.log, self.shard, vote).await?;
        if !needs_marker {
            awaited.mark(false).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.leader_cache.note_committed(committed);
        let Some(committed) = committed else {
            return Ok(());
        };
        // No wait for a sync: the record follows its entries in the WAL, so it never survives
        // without them, and a node that loses it learns the index from the leader again.
        self.log
            .put_committed(position_of(&committed))
            .map_err(io::Error::other)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.log.committed().map(log_id_of))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<LogEntry> = entries
            .into_iter()
            .map(|entry| LogEntry {
                index: LogIndex::new(entry.log_id.index),
                term: term_of(&entry.log_id.leader_id),
                payload: payload::encode(&entry.payload),
            })
            .collect();
        // Before the append: entries are readable at once, so replication could send them, and a
        // new member could acknowledge a write that a read without a round has not seen.
        let is_membership = |entry: &LogEntry| payload::is_membership(&entry.payload);
        if entries.iter().any(is_membership) && !mutant!("keep_leader_state") {
            self.leader_cache.revoke();
        }
        if let Some(last) = entries.last() {
            self.leader_cache.note_append(last.index);
        }
        if let Some(read_ahead) = &self.read_ahead {
            for entry in &entries {
                read_ahead.appended(entry.index, &entry.payload);
            }
        }
        // openraft counts this node towards a commit only after the callback.
        let on_durable = Box::new(move |result: Result<(), StorageError>| {
            callback.io_completed(result.map_err(io::Error::other));
        });
        // Without a sync, the commit comes before the job would have started.
        let speculator =
            (self.speculator.as_ref()).filter(|_| self.sync.mode() == SyncMode::Always);
        let candidate = |entry: &LogEntry| speculator?.candidate(entry);
        let candidates: Vec<_> = entries.iter().filter_map(candidate).collect();
        self.sync
            .append(entries, on_durable)
            .map_err(io::Error::other)?;
        if let Some(speculator) = speculator {
            speculator.offer(candidates);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index + 1);
        let committed = self.log.committed().map(|committed| committed.index);
        if let Some(through) = committed.filter(|committed| committed.get() >= from) {
            return Err(io::Error::other(CommittedElsewhere { through }));
        }
        self.log
            .truncate_suffix(LogIndex::new(from))
            .map_err(io::Error::other)
    }

    async fn purge(&mut self, through: LogId) -> Result<(), io::Error> {
        let through = position_of(&through);
        self.term_boundaries.note_discard(&self.log, through.index);
        // openraft purges only up to its snapshot, which is the flushed state, so a restart needs
        // none of these entries.
        self.log.discard_prefix(through).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests;
