//! Restores a backup into a new cluster.
//!
//! The new cluster keeps all records and deadlines, but no members, sessions or sub-batch results.
//! Its log starts from scratch, with the state as entry 0. Its revisions start far above those of
//! the old cluster, which may have continued after the backup, so no revision is reused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::mutant;
use kelp_storage::{
    BackupError, BackupFolder, Database, Direction, EntryTerm, Keyspace, LogIndex, LogPosition,
    StagedVersion, StorageError, WriteBatch,
};

use crate::model::{ChainHash, ClusterId, GroupId, Member, NodeId, Revision};
use crate::payload;
use crate::raft::encode_owner;
use crate::state::{
    AppliedRecord, ChainRecord, MembershipRecord, MetaKey, StateError, StateReader, StateView,
    cluster_ranges, encode_newest_node, encode_revision_base,
};
use crate::type_config::{LogPayload, MemberNode, Membership, raft_node};

/// The revision gap after a restore. It covers later writes of the old cluster, at 65,536 revisions
/// per entry. 31 restores fit below 2^53, where JavaScript starts to round.
const REVISIONS_APART: u64 = 1 << 48;

/// Keys deleted per write batch.
const BATCH_KEYS_MAX: usize = 10_000;

/// The timeout for the final, small flush; a slower disk is full or broken.
const FLUSH_TIME_MAX: Duration = Duration::from_mins(1);

/// The first and only member of the new cluster.
#[derive(Clone, Debug)]
pub struct NewCluster {
    /// The cluster id, which must differ from the old cluster's.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// The id of the member.
    pub node: NodeId,
    /// Its name and addresses.
    pub member: Member,
}

/// Why a backup was not restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The backup cannot be used.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The new database failed.
    #[error("the new database failed")]
    Storage(#[from] StorageError),
    /// The backup does not hold a valid cluster state.
    #[error("the backup does not hold the state of a cluster")]
    State(#[from] StateError),
    /// The new cluster has the same id as the backup's cluster.
    #[error("the backup is of this very cluster, {0}")]
    SameCluster(ClusterId),
    /// The flush timed out.
    #[error("the state was not flushed within {FLUSH_TIME_MAX:?}")]
    NotFlushed,
}

/// Restores the backup in `folder` into an empty `database`. Blocks until it is durable.
///
/// Returns the revision after which the new cluster continues.
///
/// # Errors
/// See [`RestoreError`]. The database is of no use then.
pub fn restore(
    database: &Database,
    folder: &BackupFolder,
    new: &NewCluster,
) -> Result<Revision, RestoreError> {
    let backup = folder.read()?;
    if backup.owner == new.cluster.get() {
        return Err(RestoreError::SameCluster(new.cluster));
    }
    let reader = StateReader::open(database, new.group)?;
    let keyspace = reader.keyspace();
    let staged = folder.stage(&backup, database, keyspace)?;
    install(keyspace, staged)?;
    let old = reader.view();
    forget_cluster(keyspace, &old)?;
    let founder = Founder {
        node: new.node,
        member: new.member.clone(),
        position: LogPosition {
            index: LogIndex::new(0),
            term: EntryTerm {
                term: 0,
                leader: raft_node(new.node),
            },
        },
    };
    begin_anew(keyspace, &founder, new.node, ChainHash::START)?;
    database.bind(&encode_owner(new.node, new.cluster))?;
    Ok(reader.view().revision()?)
}

/// The only member of a cluster that is started from an existing state.
pub(crate) struct Founder {
    pub(crate) node: NodeId,
    pub(crate) member: Member,
    /// The log position that the state is assigned.
    pub(crate) position: LogPosition,
}

/// Durably turns the state into that of a one-node cluster, with a much higher revision base.
pub(crate) fn begin_anew(
    keyspace: &Keyspace,
    founder: &Founder,
    newest_node: NodeId,
    chain: ChainHash,
) -> Result<(), RestoreError> {
    let old = StateView::new(keyspace.view());
    let applied = AppliedRecord {
        position: founder.position,
        time: old.time()?,
    };
    let last = old.revision()?.get();
    // The base excludes the log index's share of each revision.
    let apart = if mutant!("restore_over_revisions") {
        0
    } else {
        REVISIONS_APART
    };
    let base = last.saturating_add(apart);
    let chain = ChainRecord {
        index: founder.position.index,
        hash: chain,
    };
    let membership = MembershipRecord {
        position: founder.position,
        payload: only_member(founder),
    };
    let mut batch = WriteBatch::new();
    batch.put(MetaKey::Applied.to_bytes(), applied.encode());
    batch.put(MetaKey::Chain.to_bytes(), chain.encode());
    batch.put(MetaKey::Membership.to_bytes(), membership.encode());
    let newest_node = encode_newest_node(newest_node);
    batch.put(MetaKey::NewestNode.to_bytes(), newest_node);
    let base = encode_revision_base(Revision::new(base));
    batch.put(MetaKey::RevisionBase.to_bytes(), base);
    keyspace.write(batch)?;
    flush(keyspace, &applied)
}

fn install(keyspace: &Keyspace, staged: StagedVersion) -> Result<(), StorageError> {
    let (tell, installed) = mpsc::channel();
    keyspace.install(staged, Box::new(move |result| drop(tell.send(result))));
    installed.recv().unwrap_or(Err(StorageError::Closed))
}

/// Deletes the records about nodes and client sessions.
fn forget_cluster(keyspace: &Keyspace, state: &StateView) -> Result<(), RestoreError> {
    for (start, end) in cluster_ranges() {
        let bounds = (Bound::Included(start), Bound::Excluded(end));
        let mut batch = WriteBatch::new();
        for entry in state.engine().range(bounds, Direction::Forward) {
            let (key, _): (Bytes, Bytes) = entry?;
            batch.delete(key);
            if batch.len() == BATCH_KEYS_MAX {
                keyspace.write(std::mem::take(&mut batch))?;
            }
        }
        if !batch.is_empty() {
            keyspace.write(batch)?;
        }
    }
    Ok(())
}

fn only_member(founder: &Founder) -> Bytes {
    let node = raft_node(founder.node);
    let nodes = BTreeMap::from([(node, MemberNode::from(founder.member.clone()))]);
    let membership = Membership::new(vec![BTreeSet::from([node])], nodes);
    let membership = membership.expect("the only voter is a member");
    payload::encode(&LogPayload::Membership(membership))
}

/// Waits until the tables hold `last`, which was written last.
fn flush(keyspace: &Keyspace, last: &AppliedRecord) -> Result<(), RestoreError> {
    let (tell, flushed) = mpsc::channel();
    keyspace.on_flushed(Arc::new(move || {
        // The receiver is dropped once the state is flushed.
        let _ = tell.send(());
    }));
    keyspace.flush();
    loop {
        if StateView::new(keyspace.pin().view()).applied_record()? == Some(*last) {
            return Ok(());
        }
        let told = flushed.recv_timeout(FLUSH_TIME_MAX);
        told.map_err(|_| RestoreError::NotFlushed)?;
    }
}
