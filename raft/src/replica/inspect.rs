//! Inspection of a replica; `inspection` explains the values.

use std::sync::atomic::Ordering;

use kelp_state::{LogIndex, Term};
use kelp_storage::raft::{LogEntry, LogPosition};
use openraft::async_runtime::WatchReceiver;
use xxhash_rust::xxh3::xxh3_64;

use super::Raft;
use crate::base::payload;
use crate::base::type_config::{
    LogPayload, Membership, Vote, index_of, node_of, position_of, term_of, voter_sets,
};
use crate::log::vote_record;
use crate::replica::inspection::{
    EntrySource, InspectError, InspectedEntry, InspectedMembership, InspectedPayload,
    InspectedVote, InspectedWork, Inspection,
};

/// Most bytes of entries returned per call.
const INSPECTED_BYTES_MAX: usize = 64 << 20;

impl Raft {
    /// The replica as it is now. Cheap, and from memory alone.
    pub fn inspect(&self) -> Inspection {
        let inner = &self.inner;
        let marks = inner.log.marks();
        let progress = *inner.progress.borrow();
        let metrics = inner.raft.metrics();
        // This lock blocks the core, so the code below must be fast.
        let core = metrics.borrow_watched();
        let last = marks.last.or(marks.purged);
        let vote = marks.vote.and_then(|vote| vote_record::decode(vote).ok());
        Inspection {
            node: node_of(core.id),
            reported: core.last_log_index.is_some() || last.is_none(),
            role: self.role(&core),
            term: Term::new(core.current_term),
            leader: core.current_leader.map(node_of),
            vote: vote.map(inspected_vote),
            durable_vote: Some(inspected_vote(core.vote)).filter(|vote| vote.leader.term > 0),
            last: marks.last,
            durable: marks.durable,
            purged: marks.purged,
            committed: marks.committed,
            core_committed: core.local_committed.as_ref().map(position_of),
            written: inner.unflushed.written_through(),
            applied: progress.applied,
            chain: progress.chain,
            stamp: progress.time.clock,
            flushed: inner.unflushed.flushed_through(),
            snapshot: core.snapshot.as_ref().map(position_of),
            membership: core.membership_config.log_id().map(index_of),
        }
    }

    /// The replica's activity counters. Reads memory only.
    pub fn inspect_work(&self) -> InspectedWork {
        let counters = &self.inner.shipping.counters;
        InspectedWork {
            log_files: self.inner.log.file_count(),
            frozen_memtables: self.inner.state.keyspace().frozen_memtables(),
            snapshots_installed: counters.installed.load(Ordering::Relaxed),
            snapshot_bytes_received: counters.received_bytes.load(Ordering::Relaxed),
            reads_waited: self.inner.reads_waited.load(Ordering::Relaxed),
        }
    }

    /// The core's effective membership; [`Inspection::membership`] is its index.
    pub fn inspect_membership(&self) -> InspectedMembership {
        let metrics = self.inner.raft.metrics();
        let stored = metrics.borrow_watched().membership_config.clone();
        let index = stored.log_id().map(index_of);
        inspected_membership(index, stored.membership())
    }

    /// The position of entry `index`; `None` if absent or discarded. Reads memory only.
    pub fn inspect_position(&self, index: LogIndex) -> Option<LogPosition> {
        self.inner.log.position(index)
    }

    /// Up to `count` entries starting at `from`, committed or not; empty if `from` is not in the
    /// log. `None` if they are not available from `source`.
    ///
    /// # Errors
    /// The log is damaged, or cannot be read.
    pub fn inspect_entries(
        &self,
        from: LogIndex,
        count: u64,
        source: EntrySource,
    ) -> Result<Option<Vec<InspectedEntry>>, InspectError> {
        let end = LogIndex::new(from.get().saturating_add(count));
        let log = &self.inner.log;
        let cached = log.read_cached(from..end, INSPECTED_BYTES_MAX);
        let entries = match (cached, source) {
            (Some(entries), _) => entries,
            (None, EntrySource::Memory) => return Ok(None),
            (None, EntrySource::Disk) => log.read(from..end, INSPECTED_BYTES_MAX)?,
        };
        let shown: Result<_, _> = entries.into_iter().map(inspected_entry).collect();
        shown.map(Some)
    }

    /// Runs the engine's self-check. Reads memory only; linear in the number of tables.
    ///
    /// # Errors
    /// The first fault found.
    pub fn inspect_engine(&self) -> Result<(), kelp_storage::KeyspaceFault> {
        self.inner.state.keyspace().self_check()
    }
}

fn inspected_vote(vote: Vote) -> InspectedVote {
    InspectedVote {
        leader: term_of(&vote.leader_id),
        committed: vote.committed,
    }
}

fn inspected_membership(index: Option<LogIndex>, membership: &Membership) -> InspectedMembership {
    let members = membership.nodes().map(|(node, _)| node_of(*node));
    InspectedMembership {
        index,
        voters: voter_sets(membership),
        members: members.collect(),
    }
}

fn inspected_entry(entry: LogEntry) -> Result<InspectedEntry, InspectError> {
    let position = entry.position();
    let hash = xxh3_64(&entry.payload);
    let payload = payload::decode(entry.payload).map_err(|error| InspectError::Malformed {
        index: position.index,
        reason: error.to_string(),
    })?;
    let payload = match payload {
        LogPayload::Blank => InspectedPayload::Blank,
        LogPayload::Normal(entry) => InspectedPayload::Normal(entry.0),
        LogPayload::Membership(membership) => {
            InspectedPayload::Membership(inspected_membership(Some(position.index), &membership))
        }
    };
    Ok(InspectedEntry {
        position,
        hash,
        payload,
    })
}
