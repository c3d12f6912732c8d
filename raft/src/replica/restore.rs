//! Restores a backup into a new cluster.
//!
//! The new cluster keeps all records, deadlines and users, but no members, CAs, sessions or replies.
//! Its log starts from scratch, with the state as entry 0. Its revisions start far above those of
//! the old cluster, which may have continued after the backup, so no revision is reused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::{WallMillis, mutant};
use kelp_state::access::{
    AUDIT_RECORDS_MAX, AuditCounts, AuditKind, AuditRecord, trust_range, users_range,
};
use kelp_state::shard::{FIRST_SHARD, ShardState};
use kelp_state::{
    AppliedRecord, ApplyError, ChainHash, ChainRecord, ClusterId, EpochRow, GroupId, KnownFeatures,
    Member, MembershipRecord, MetaKey, NodeId, Revision, StateError, StateKey, StateReader,
    StateView, UnknownFeatures, cluster_ranges, encode_newest_node, encode_revision_base,
};
use kelp_storage::raft::{EntryTerm, LogIndex, LogNumber, LogPosition, StagedVersion};
use kelp_storage::{
    Backup, BackupError, BackupFolder, Database, DatabaseId, Direction, Keyspace, StorageError,
    WriteBatch,
};

use crate::base::payload;
use crate::base::type_config::{LogPayload, MemberNode, Membership, Vote, raft_node};
use crate::log::vote_record;
use crate::replica::archive::ENTRY_REVISIONS;
use crate::replica::shard::offline::RestoreAs;
use crate::replica::{Replay, encode_owner};

/// The revision gap after a restore. It covers later writes of the old cluster, at 65,536 revisions
/// per entry. 31 restores fit below 2^53, where JavaScript starts to round.
const REVISION_GAP: u64 = 1 << 48;

/// Keys deleted per write batch.
const BATCH_KEYS_MAX: usize = 10_000;

/// The timeout for the final, small flush; a slower disk is full or broken.
const FLUSH_TIME_MAX: Duration = Duration::from_mins(1);

/// The user in the audit record of a command that works on a node's files.
const OFFLINE_USER: &str = "(offline)";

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
    /// An archived entry cannot be applied.
    #[error("an archived entry cannot be applied")]
    Apply(#[from] ApplyError),
    /// A newer release wrote the archived entries.
    #[error(transparent)]
    Features(#[from] UnknownFeatures),
    /// The flush timed out.
    #[error("the state was not flushed within {FLUSH_TIME_MAX:?}")]
    NotFlushed,
    /// The backup has these shards, and none was chosen.
    #[error("the cluster had the shards {}: restore each with --shard", list(.0))]
    Sharded(Vec<GroupId>),
    /// The backup cannot become the chosen shard.
    #[error("{0}")]
    Shard(String),
}

fn list(shards: &[GroupId]) -> String {
    let numbers: Vec<_> = shards.iter().map(ToString::to_string).collect();
    numbers.join(", ")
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
    Restoration::begin(database, &backup, new, RestoreAs::Cluster)?
        .finish_from(folder, &backup, true)
}

/// A restore in steps, for any kind of backup and for shards. All of them block.
pub struct Restoration<'a> {
    database: &'a Database,
    reader: StateReader,
    old_cluster: ClusterId,
    new: &'a NewCluster,
    role: RestoreAs,
}

impl<'a> Restoration<'a> {
    /// Prepares an empty `database` for the tables of `backup`.
    pub fn begin(
        database: &'a Database,
        backup: &Backup,
        new: &'a NewCluster,
        role: RestoreAs,
    ) -> Result<Self, RestoreError> {
        Self::check(backup, new.cluster, role)?;
        Ok(Self {
            database,
            reader: StateReader::open(database, new.group)?,
            old_cluster: ClusterId::new(backup.owner),
            new,
            role,
        })
    }

    /// Only a lost shard is restored into the cluster of its backup.
    pub fn check(backup: &Backup, cluster: ClusterId, role: RestoreAs) -> Result<(), RestoreError> {
        let owner = ClusterId::new(backup.owner);
        match (matches!(role, RestoreAs::LostShard(..)), owner == cluster) {
            (false, true) => Err(RestoreError::SameCluster(cluster)),
            (true, false) => Err(RestoreError::Shard(format!(
                "the backup is of cluster {owner}, and the certificate of cluster {cluster}"
            ))),
            _ => Ok(()),
        }
    }

    /// All further steps, for the `backup` in `folder`.
    pub fn finish_from(
        self,
        folder: &BackupFolder,
        backup: &Backup,
        keeps_users: bool,
    ) -> Result<Revision, RestoreError> {
        self.install(folder.stage(backup, self.database, self.keyspace())?)?;
        self.finish(Revision::new(backup.revision), keeps_users)
    }

    /// The keyspace for which the tables must be staged.
    pub fn keyspace(&self) -> &Keyspace {
        self.reader.keyspace()
    }

    /// Makes the staged tables the state.
    pub fn install(&self, staged: StagedVersion) -> Result<(), RestoreError> {
        Ok(install(self.keyspace(), staged)?)
    }

    /// Continues the installed state with later entries of its log.
    pub fn replay(&self, known: KnownFeatures) -> Result<Replay, RestoreError> {
        Replay::new(self.keyspace().clone(), known)
    }

    /// Makes the state, which ends with the revision `reached`, that of the new cluster. Returns the
    /// revision after which that continues.
    pub fn finish(self, reached: Revision, keeps_users: bool) -> Result<Revision, RestoreError> {
        let (keyspace, new) = (self.keyspace(), self.new);
        let command = format!(
            "restore the backup of cluster {} up to revision {reached}{}",
            self.old_cluster,
            if keeps_users { "" } else { ", without users" },
        );
        let shards = self.role.record(self.reader.view().shard_state()?, new)?;
        let is_new = self.old_cluster != new.cluster;
        let map = kelp_redis::layout::prefix_span(MetaKey::ShardState.to_bytes());
        // A lost shard keeps the directories of its old nodes. They show that it continues its backups.
        let directory = StateKey::NodeDirectory { node: new.node }.encode();
        let of_old_cluster = cluster_ranges()
            .into_iter()
            .filter(|(start, end)| is_new || !(start..end).contains(&&directory))
            .chain([(map.start, map.end)])
            .chain(is_new.then(trust_range));
        let dropped = of_old_cluster.chain((!keeps_users).then(users_range));
        let before = self.reader.view();
        delete_ranges(keyspace, &before, dropped)?;
        if matches!(self.role, RestoreAs::LostShard(..)) {
            // The clients of the other shards may still repeat a write.
            let mut batch = WriteBatch::new();
            for (key, bound) in before.bounds_of_all_sessions()? {
                batch.put(key, bound);
            }
            if !batch.is_empty() {
                keyspace.write(batch)?;
            }
        }
        let first_member = FirstMember {
            node: new.node,
            member: new.member.clone(),
            position: LogPosition {
                index: LogIndex::new(0),
                term: EntryTerm {
                    term: 0,
                    leader: raft_node(new.node),
                },
            },
            since: self.database.now(),
            command,
            shards,
            kept: reached,
            directory: self.database.id(),
            after: match self.role {
                RestoreAs::LostShard(_, after) => after,
                _ => Revision::ABSENT,
            },
        };
        if self.role.shard() != FIRST_SHARD {
            let log = self.database.log(LogNumber::new(new.group.get()))?;
            vote_record::save_blocking(
                &log,
                self.role.shard(),
                &Vote::new(0, raft_node(new.node)),
            )?;
        }
        bootstrap_from_state(keyspace, &first_member, new.node, ChainHash::START)?;
        // The owner comes last, so an interrupted restore leaves no directory that claims a cluster.
        self.database.bind(&encode_owner(new.node, new.cluster))?;
        Ok(self.reader.view().revision()?)
    }
}

/// The only member of a cluster that is started from an existing state.
pub(crate) struct FirstMember {
    pub(crate) node: NodeId,
    pub(crate) member: Member,
    /// The log position that the state is assigned.
    pub(crate) position: LogPosition,
    /// When it became the only member, and by what: both go into an audit record.
    pub(crate) since: WallMillis,
    pub(crate) command: String,
    pub(crate) shards: Option<ShardState>,
    /// A revision that the cluster has reached, and the state may not have.
    pub(crate) after: Revision,
    /// The last revision that the state has. It may be within an entry.
    pub(crate) kept: Revision,
    pub(crate) directory: DatabaseId,
}

/// Durably turns the state into that of a one-node cluster, with a much higher revision base.
pub(crate) fn bootstrap_from_state(
    keyspace: &Keyspace,
    first_member: &FirstMember,
    newest_node: NodeId,
    chain: ChainHash,
) -> Result<(), RestoreError> {
    let old = StateView::new(keyspace.view());
    let applied = AppliedRecord {
        position: first_member.position,
        time: old.time()?,
    };
    let last = old.revision()?.get();
    // In whole entries, as the archive counts them.
    let last = last
        + first_member
            .after
            .get()
            .saturating_sub(last)
            .next_multiple_of(ENTRY_REVISIONS);
    // The base excludes the log index's share of each revision.
    let gap = if mutant!("restore_over_revisions") {
        0
    } else {
        REVISION_GAP
    };
    let base = last.saturating_add(gap);
    let chain = ChainRecord {
        index: first_member.position.index,
        hash: chain,
    };
    let membership = MembershipRecord {
        position: first_member.position,
        payload: only_member(first_member),
    };
    let mut batch = WriteBatch::new();
    batch.put(MetaKey::Applied.to_bytes(), applied.encode());
    batch.put(MetaKey::Chain.to_bytes(), chain.encode());
    batch.put(MetaKey::Membership.to_bytes(), membership.encode());
    let newest_node = encode_newest_node(newest_node);
    batch.put(MetaKey::NewestNode.to_bytes(), newest_node);
    let base = encode_revision_base(Revision::new(base));
    batch.put(MetaKey::RevisionBase.to_bytes(), base);
    if let Some(shards) = &first_member.shards {
        batch.put(MetaKey::ShardState.to_bytes(), shards.record());
    }
    add_audit_record(&old, first_member, &mut batch)?;
    if old.rules()?.has_epochs() && !mutant!("recover_in_open_epoch") {
        begin_epoch(&old, first_member, &mut batch)?;
    }
    keyspace.write(batch)?;
    flush(keyspace, &applied)
}

/// What the old cluster has written after the state is not the past of the new one.
fn begin_epoch(
    state: &StateView,
    first_member: &FirstMember,
    batch: &mut WriteBatch,
) -> Result<(), StateError> {
    let previous = EpochRow::all(state.engine()).next().transpose()?;
    // One directory can be recovered twice, from a copy.
    let random = u128::from_be_bytes(*first_member.directory.as_bytes());
    let random = (random ^ u128::from(first_member.since.get())).to_be_bytes();
    let start = (first_member.kept, state.chain_hash()?);
    EpochRow::begin(previous, start, random, &mut |key, value| match value {
        Some(value) => batch.put(key, value),
        None => batch.delete(key),
    });
    Ok(())
}

/// The record shares the batch of the new membership: no other replica has a state without it.
fn add_audit_record(
    state: &StateView,
    first_member: &FirstMember,
    batch: &mut WriteBatch,
) -> Result<(), StateError> {
    let (mut counts, kind) = (
        AuditCounts::load(state.engine())?,
        AuditKind::Administration,
    );
    let record = AuditRecord {
        number: counts.end(),
        time: first_member.since.get(),
        node: first_member.node,
        user: OFFLINE_USER.to_owned(),
        source: String::new(),
        command: first_member.command.clone(),
    };
    let position = counts.add(kind);
    batch.put(kind.key(position), record.encode());
    if let Some(oldest) = position.checked_sub(AUDIT_RECORDS_MAX) {
        batch.delete(kind.key(oldest));
    }
    Ok(())
}

fn install(keyspace: &Keyspace, staged: StagedVersion) -> Result<(), StorageError> {
    let (sender, installed) = mpsc::channel();
    keyspace.install(staged, Box::new(move |result| drop(sender.send(result))));
    installed.recv().unwrap_or(Err(StorageError::Closed))
}

fn delete_ranges(
    keyspace: &Keyspace,
    state: &StateView,
    ranges: impl Iterator<Item = (Bytes, Bytes)>,
) -> Result<(), RestoreError> {
    for (start, end) in ranges {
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

fn only_member(first_member: &FirstMember) -> Bytes {
    let node = raft_node(first_member.node);
    let nodes = BTreeMap::from([(node, MemberNode::from(first_member.member.clone()))]);
    let membership = Membership::new(vec![BTreeSet::from([node])], nodes);
    let membership = membership.expect("the only voter is a member");
    payload::encode(&LogPayload::Membership(membership))
}

/// Waits until the tables hold `last`, which was written last.
fn flush(keyspace: &Keyspace, last: &AppliedRecord) -> Result<(), RestoreError> {
    let (sender, flushed) = mpsc::channel();
    keyspace.on_flushed(Arc::new(move || {
        // The receiver is dropped once the state is flushed.
        let _ = sender.send(());
    }));
    keyspace.flush();
    loop {
        if StateView::new(keyspace.pin().view()).applied_record()? == Some(*last) {
            return Ok(());
        }
        let waited = flushed.recv_timeout(FLUSH_TIME_MAX);
        waited.map_err(|_| RestoreError::NotFlushed)?;
    }
}
