//! Recovers a cluster from one node after the permanent loss of a majority.
//!
//! Writes that only the lost nodes had are unknown, so this is outside Raft: an operator runs it on
//! a stopped node, asserting that the others will not return. The survivor's entire log is treated
//! as committed and applied. That state starts a one-node cluster, whose log continues in a new
//! term and whose revisions are far above any that the lost nodes may have issued.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelp_seams::mutant;
use kelp_state::shard::{FIRST_SHARD, ShardCommand};
use kelp_state::{
    ClusterId, EntryApplier, GroupId, LogIndex, Member, NodeId, Revision, StateError, StateReader,
    StateView, Term,
};
use kelp_storage::raft::{EntryTerm, Log, LogNumber, LogPosition};
use kelp_storage::{Database, IndexedBatch, Keyspace, StorageError};

use crate::base::codec::CodecError;
use crate::base::error::chain;
use crate::base::payload;
use crate::base::type_config::{Membership, Vote, node_of, raft_node};
use crate::log::awaited_leader::vote_ahead_of_log;
use crate::log::store::READ_BYTES_MAX;
use crate::log::vote_record;
use crate::replica::decode_owner;
use crate::replica::restore::{FirstMember, RestoreError, bootstrap_from_state};
use crate::replica::shard::offline::Tail;

/// The cluster information in a stopped node's data.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// The node that owns the data.
    pub node: NodeId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its last log entry. The survivor with the highest term, then index, is the most up to date.
    pub last: LogPosition,
    /// The last entry that it knows to be committed. Later ones may be writes that had failed.
    pub committed: Option<LogIndex>,
    /// All members that it knows of.
    pub members: BTreeMap<NodeId, Member>,
}

/// Why a cluster cannot be recovered from this node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The directory never belonged to a member.
    #[error("this is not the data of a member of a cluster")]
    NoMember,
    /// The node is the only voter, so no recovery is needed.
    #[error("node {0} is the only voter: it needs no one else")]
    Alone(NodeId),
    /// The engine failed.
    #[error("the database failed")]
    Storage(#[from] StorageError),
    /// The state cannot be read.
    #[error("the state cannot be read")]
    State(#[from] StateError),
    /// The state was not written.
    #[error(transparent)]
    Write(#[from] RestoreError),
    /// Something in the log cannot be read.
    #[error("the log cannot be understood: {0}")]
    Log(String),
    /// The node was copying a shard for a split.
    #[error("node {0} may be a new node of a split: recover one of the shard's own members")]
    NewNode(NodeId),
}

impl From<CodecError> for RecoverError {
    fn from(error: CodecError) -> Self {
        Self::Log(error.to_string())
    }
}

/// Reads a stopped node's cluster information, without changing anything.
///
/// # Errors
/// See [`RecoverError`].
pub fn survivor(database: &Database, group: GroupId) -> Result<Survivor, RecoverError> {
    let owner = database.owner().ok_or(RecoverError::NoMember)?;
    let (node, cluster) = decode_owner(owner)?;
    let log = database.log(LogNumber::new(group.get()))?;
    // An installed snapshot may be ahead of the log.
    let state = StateReader::open(database, group)?.view();
    let applied = state.applied_position()?;
    let last = log.last().or(log.purged()).max(applied);
    let last = last.ok_or(RecoverError::NoMember)?;
    let membership = newest_membership(&state, &log)?.ok_or(RecoverError::NoMember)?;
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    // In an election hold, an only voter waits for a leader, which may be lost.
    if voters.iter().eq([&raft_node(node)]) && vote_ahead_of_log(&log, node).is_none() {
        return Err(RecoverError::Alone(node));
    }
    if !voters.contains(&raft_node(node)) && may_be_new_node(&state, &log, node)? {
        return Err(RecoverError::NewNode(node));
    }
    let members = membership.nodes().map(|(id, member)| {
        let member = member.member(voters.contains(id));
        (node_of(*id), member)
    });
    Ok(Survivor {
        node,
        cluster,
        last,
        committed: log.committed().map(|committed| committed.index),
        members: members.collect(),
    })
}

/// Makes the node of `survivor` the only member of its cluster, durable when this returns. Blocks.
///
/// # Errors
/// See [`RecoverError`]. It may be tried again.
pub fn recover(
    database: &Database,
    group: GroupId,
    survivor: &Survivor,
) -> Result<(), RecoverError> {
    let own = survivor.members.get(&survivor.node);
    let member = own.ok_or(RecoverError::NoMember)?.clone();
    let log = database.log(LogNumber::new(group.get()))?;
    let state = StateReader::open(database, group)?;
    let keyspace = state.keyspace();
    let (applier, tail) = apply_all(&log, keyspace)?;
    let shards = tail.recovered();

    let node = raft_node(survivor.node);
    let voted = log.vote().map(vote_record::decode).transpose()?;
    let voted = voted.map_or(0, |vote| vote.leader_id.term);
    let term = voted.max(survivor.last.term.term) + 1;
    // Write the vote first: it must never be older than the log.
    let shard = shards.as_ref().map_or(FIRST_SHARD, |state| state.own);
    vote_record::save_blocking(&log, shard, &Vote::new(term, node))?;
    let first_member = FirstMember {
        shards,
        after: Revision::ABSENT,
        kept: applier.last_revision(),
        directory: database.id(),
        node: survivor.node,
        member,
        position: LogPosition {
            index: survivor.last.index.next(),
            term: EntryTerm { term, leader: node },
        },
        since: database.now(),
        command: format!(
            "recover --unsafe after entry {} of term {}, as the last of {} members",
            survivor.last.index,
            survivor.last.term.term,
            survivor.members.len()
        ),
    };
    let newest = state.view().newest_node()?;
    bootstrap_from_state(keyspace, &first_member, newest, applier.chain_hash())?;
    Ok(())
}

/// Applies all unapplied log entries.
fn apply_all(log: &Log, keyspace: &Keyspace) -> Result<(EntryApplier, Tail), RecoverError> {
    let state = || StateView::new(keyspace.view());
    let (mut tail, committed) = (Tail::after(&state())?, log.committed().map(|own| own.index));
    let mut applier = EntryApplier::load(&keyspace.view())?;
    let after = |last: Option<LogPosition>| last.map_or(LogIndex::new(0), |last| last.index.next());
    let end = after(log.last());
    let next = |applier: &EntryApplier| after(applier.applied());
    while next(&applier) < end && !mutant!("recover_without_log") {
        let entries = log.read(next(&applier)..end, READ_BYTES_MAX)?;
        if entries.is_empty() {
            let missing = next(&applier);
            return Err(RecoverError::Log(format!("entry {missing} is missing")));
        }
        for entry in entries {
            let mut batch = IndexedBatch::new();
            let view = keyspace.view();
            let done = applier.apply(entry.position(), &entry.payload, &view, &mut batch);
            done.map_err(|error| RecoverError::Log(chain(&error)))?;
            keyspace.write(batch.into_batch())?;
            match Some(entry.index).cmp(&committed) {
                Ordering::Greater => tail.add(&state())?,
                Ordering::Less if entry.index.next() < end => {}
                _ => tail = Tail::after(&state())?,
            }
        }
    }
    Ok((applier, tail))
}

/// Gives the empty database of a renewed member the vote for the current leader, so that it never
/// votes in an earlier term and never founds a cluster.
///
/// # Errors
/// The engine has failed.
pub fn vote_for_leader(
    database: &Database,
    group: GroupId,
    term: Term,
    leader: NodeId,
) -> Result<(), RecoverError> {
    let log = database.log(LogNumber::new(group.get()))?;
    let vote = Vote::new(term.get(), raft_node(leader));
    Ok(vote_record::save_blocking(&log, FIRST_SHARD, &vote)?)
}

/// The last membership in the log, else that of the state.
fn newest_membership(state: &StateView, log: &Log) -> Result<Option<Membership>, RecoverError> {
    let mut newest = state.membership()?.map(|record| record.payload);
    visit_unapplied(state, log, |entry| {
        if payload::is_membership(&entry) {
            newest = Some(entry);
        }
    })?;
    Ok(newest.map(payload::decode_membership).transpose()?)
}

/// Whether a learner may have joined for a split. The map has such a node in the child.
fn may_be_new_node(state: &StateView, log: &Log, node: NodeId) -> Result<bool, RecoverError> {
    let mut may_be = state
        .shard_state()?
        .is_some_and(|own| own.is_new_node(node));
    visit_unapplied(state, log, |entry| {
        may_be |= !ShardCommand::all_in(&entry).is_empty();
    })?;
    Ok(may_be)
}

/// Reads the payloads of the log after the state.
fn visit_unapplied(
    state: &StateView,
    log: &Log,
    mut visit: impl FnMut(Bytes),
) -> Result<(), RecoverError> {
    let end = log
        .last()
        .map_or(LogIndex::new(0), |last| last.index.next());
    let mut next = state.applied()?.map_or(LogIndex::new(0), LogIndex::next);
    while next < end {
        let entries = log.read(next..end, READ_BYTES_MAX)?;
        let Some(last) = entries.last() else {
            return Err(RecoverError::Log(format!("entry {next} is missing")));
        };
        next = last.index.next();
        for entry in entries {
            visit(entry.payload);
        }
    }
    Ok(())
}
