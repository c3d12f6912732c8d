//! The handle to a replica: the Raft API for the rest of Kelp.

mod access;
mod archive;
mod backup;
mod disk_end;
mod history;
mod inspect;
pub(crate) mod inspection;
mod integrity;
mod lag;
pub(crate) mod member_change;
mod members;
pub(crate) mod options;
mod owner;
mod propose;
mod recovery;
mod redis;
mod replay;
pub(crate) mod restore;
pub(crate) mod shard;
mod start;
mod status;
pub(crate) mod survivor;
mod sync;
mod throttle;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_seams::{Clock, Executor, mutant};
use kelp_state::{
    Boot, Changes, KnownFeatures, LogIndex, Member, NodeId, Operation, ReplicatedTime, StampMillis,
    StateError, StateReader, StateView,
};
use kelp_storage::raft::Log;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError as OpenraftError};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::applier::{Applier, Progress, Published, Unflushed};
use crate::base::error::{RaftError, ReadError};
use crate::base::ticks::Ticks;
use crate::base::type_config::{MemberNode, raft_node};
use crate::log::sync_mode::LogSync;
use crate::network::leader_contact::LeaderContact;
use crate::network::server::Server;
use crate::reads::clocks::ReplicatedClock;
use crate::reads::proofs::ConfirmedPoint;
use crate::reads::read_index::ReadIndex;
use crate::rpc::bus::PeerHandler;
use crate::rpc::links::Links;
use crate::rpc::message::ReadPoint;
use crate::snapshot::Shipping;
use crate::snapshot::state_machine::{Ending, OpenRaft};

pub use archive::{ArchiveError, ArchivedEntries, ENTRY_REVISIONS};
pub use backup::{PinError, PinnedState};
pub use disk_end::DiskEnd;
pub use history::{ArchiveEnd, committed_position};
pub use owner::owner_of;
pub(crate) use owner::{decode_owner, encode_owner};
pub use propose::Proposal;
pub use replay::{Replay, Trial, Until};
pub use status::{FormerLeader, RaftStatus, Role, SnapshotStatus, StopReason};

/// How long a read waits for apply before it asks again: longer than a follower needs to decline a sync notice.
const ROUND_AGAIN_TIME: Duration = Duration::from_millis(20);

/// A replica of one Raft group. Clones refer to the same replica.
///
/// Dropping the last clone does not stop the replica; [`Raft::shutdown`] does.
#[derive(Clone)]
pub struct Raft {
    inner: Arc<Inner>,
}

struct Inner {
    raft: OpenRaft,
    links: Arc<Links>,
    log: Log,
    sync: Arc<LogSync>,
    shipping: Arc<Shipping>,
    reads: Arc<ReadIndex>,
    server: Arc<Server>,
    contact: Arc<LeaderContact>,
    clock: Arc<dyn Clock>,
    executor: Arc<dyn Executor>,
    state: StateReader,
    applier: Applier,
    published: Arc<Published>,
    progress: watch::Receiver<Progress>,
    unflushed: Arc<Unflushed>,
    changes: Changes,
    status_changes: watch::Receiver<u64>,
    ending: Arc<OnceLock<Ending>>,
    time: Arc<ReplicatedClock>,
    /// Reads that came before their entry was applied.
    reads_waited: AtomicU64,
    known: KnownFeatures,
    serves_from: u32,
    /// See [`Raft::wrote_in`].
    wrote_in: Boot,
    /// Held while the membership or the sync mode is being changed by this node.
    changing_members: tokio::sync::Mutex<()>,
    log_ends: members::lag::RecentLogEnds,
}

impl Raft {
    /// Makes `members`, all of them voters, the first membership of the group.
    ///
    /// Call once per cluster, on one empty node that is among the members. On a node that already
    /// has a log, it changes nothing and returns [`RaftError::AlreadyInitialized`].
    pub async fn initialize(&self, members: BTreeMap<NodeId, Member>) -> Result<(), RaftError> {
        let mut nodes = BTreeMap::new();
        for (node, member) in members {
            if !member.voter {
                return Err(RaftError::Invalid(format!("node {node} is not a voter")));
            }
            members::check_texts(&member).map_err(RaftError::Invalid)?;
            nodes.insert(raft_node(node), MemberNode::from(member));
        }
        match self.inner.raft.initialize(nodes).await {
            Ok(()) => Ok(()),
            Err(OpenraftError::APIError(InitializeError::NotAllowed(_))) => {
                Err(RaftError::AlreadyInitialized)
            }
            Err(OpenraftError::APIError(error)) => Err(RaftError::Invalid(error.to_string())),
            Err(OpenraftError::Fatal(_)) => Err(RaftError::Stopped),
        }
    }

    /// Finds the position that a linearizable read which begins now must see.
    ///
    /// Reads are batched: one quorum round on the leader, or one request from a follower, serves
    /// all reads that arrived before it started. A single voter sends no message. Call
    /// [`Raft::wait_applied`] before reading.
    pub async fn read_index(&self, deadline: Duration) -> Result<ReadPoint, ReadError> {
        self.inner.reads.point(deadline).await
    }

    /// Like [`Raft::read_index`], and then waits until that position is applied. `time_max` bounds
    /// each of the two waits.
    pub async fn applied_read_index(&self, time_max: Duration) -> Result<ReadPoint, ReadError> {
        let point = self.read_index(time_max).await?;
        if self.is_visible(&self.inner.progress.borrow(), point.index) {
            return Ok(point);
        }
        // Boxed, so that the usual read has a small future.
        Box::pin(self.wait_for_point(point, time_max)).await
    }

    async fn wait_for_point(
        &self,
        point: ReadPoint,
        time_max: Duration,
    ) -> Result<ReadPoint, ReadError> {
        // The entry may not be committed, and never be. A later round can then name an earlier one.
        let earlier = async {
            loop {
                tokio::time::sleep(ROUND_AGAIN_TIME).await;
                if let Ok(again) = self.read_index(time_max).await
                    && again.index < point.index
                    && self
                        .wait_applied(again.index, ROUND_AGAIN_TIME)
                        .await
                        .is_ok()
                {
                    return again;
                }
            }
        };
        tokio::select! {
            biased;
            applied = self.wait_applied(point.index, time_max) => applied.map(|()| point),
            again = earlier => Ok(again),
        }
    }

    /// Call it before writes are sent to the leader. A far follower then commits them by itself.
    pub fn note_forwarding(&self) {
        self.inner.reads.note_forwarding();
    }

    /// A linearizable view for all reads that arrived before this call, if this node leads as the
    /// only voter. Otherwise, and for the first read of a term, use [`Raft::read_index`].
    #[inline]
    pub fn view_alone(&self) -> Option<StateView> {
        let inner = &self.inner;
        // The progress is read before the view is taken, so the view includes at least that much.
        let Progress {
            applied, features, ..
        } = *inner.progress.borrow();
        let is_running = inner.status_changes.has_changed().is_ok();
        if !is_running
            || features < inner.serves_from
            || !inner.reads.leader_cache.may_read_alone(applied)
        {
            return None;
        }
        Some(inner.state.view().asked_at(inner.time.known_now()?))
    }

    /// A view that is at most `max_age` stale and includes the entry at `index`, if given. `None`
    /// if that cannot be proved locally; use [`Raft::read_index`] then.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn stale_view(
        &self,
        max_age: Duration,
        index: Option<LogIndex>,
    ) -> Result<Option<StateView>, StateError> {
        let view = self.inner.state.view();
        let applied = view.applied()?;
        let proof = self.inner.reads.proofs().newest(applied);
        let Some(ConfirmedPoint { asked, point }) =
            proof.filter(|_| applied >= index && self.serves())
        else {
            return Ok(None);
        };
        let now = self.inner.clock.monotonic();
        let age = now.saturating_duration_since(asked);
        let is_fresh = age <= max_age || mutant!("stale_without_proof");
        if !is_fresh {
            return Ok(None);
        }
        // The time of the point was taken within its round, so this is not before now.
        let elapsed = u64::try_from(age.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        let time = StampMillis::new(point.time.get().saturating_add(elapsed));
        Ok(Some(view.asked_at(time)))
    }

    /// Waits until the entry at `index` is applied and visible to readers, and the replica
    /// [serves](Raft::serves).
    pub async fn wait_applied(&self, index: LogIndex, deadline: Duration) -> Result<(), ReadError> {
        if mutant!("read_before_apply") {
            return Ok(());
        }
        let mut progress = self.inner.progress.clone();
        if progress.borrow().applied < Some(index) {
            self.inner.reads_waited.fetch_add(1, Ordering::Relaxed);
            self.inner.reads.note_wait_for(index);
        }
        let reached = progress.wait_for(|progress| self.is_visible(progress, index));
        match tokio::time::timeout(deadline, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ReadError::Stopped),
            Err(_) => Err(ReadError::Timeout),
        }
    }

    fn is_visible(&self, progress: &Progress, index: LogIndex) -> bool {
        progress.applied >= Some(index) && progress.features >= self.inner.serves_from
    }

    /// The newest changes to users' keys.
    pub fn changes(&self) -> Changes {
        self.inner.changes.clone()
    }

    /// The replicated state, for reading.
    pub fn state(&self) -> StateReader {
        self.inner.state.clone()
    }

    /// The replicated clock, for stamping a new entry. Never below the stamp of an applied entry.
    pub fn now_stamp(&self) -> StampMillis {
        self.inner.time.now()
    }

    /// Like `now_stamp`, but `None` while the time elapsed since the last entry is unknown.
    pub fn known_stamp(&self) -> Option<StampMillis> {
        self.inner.time.known_now()
    }

    /// [`now_stamp`](Self::now_stamp), with the Unix offset as of the last applied entry.
    pub fn now(&self) -> ReplicatedTime {
        let unix_offset = self.inner.progress.borrow().time.unix_offset;
        let clock = self.now_stamp();
        ReplicatedTime { clock, unix_offset }
    }

    /// On the leader, waits until the time is known, which may need a committed entry; earlier
    /// stamps would be too old. Returns immediately on other nodes.
    pub async fn clock_known(&self) {
        self.inner.time.known().await;
    }

    /// The deadlines for the periodic tasks of this node.
    pub fn ticks(&self) -> Ticks {
        self.inner.links.ticks
    }

    /// The clock offset updates that this node should propose; usually none.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn clock_notes(&self) -> Result<Vec<Operation>, StateError> {
        let written = self.inner.state.view().machine_of(self.inner.links.node)?;
        let mut notes = self.inner.time.offset_updates(written);
        // A leader that is cut off has old readings of the wall clocks, and its write would reach the
        // next leader.
        let lease = self.inner.links.timing.election_max;
        let has_majority = || self.status().leader_contact.is_some_and(|age| age < lease);
        notes.retain(|note| !matches!(note, Operation::SetUnixOffset { .. }) || has_majority());
        Ok(notes)
    }

    /// Transfers leadership to `to`. Returns once this node knows a new leader.
    ///
    /// The target must have all of the leader's entries, or under write load be about to get them.
    /// Once the transfer starts, this node refuses writes; if the target then fails, the group
    /// waits for an election, which this node can also win.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), RaftError> {
        let deadline = self.inner.links.timing.election_max.saturating_mul(2);
        let status = self.status();
        if status.role != Role::Leader {
            return Err(RaftError::NotLeader {
                leader: status.leader,
            });
        }
        if to == status.node {
            return Ok(());
        }
        if !status.members.get(&to).is_some_and(|member| member.voter) {
            return Err(RaftError::Invalid(format!("node {to} is not a voter")));
        }
        if mutant!("keep_office") {
            return Ok(());
        }
        // The transfer stops writes, so it starts only when the target can win soon.
        self.wait_matched(to, deadline).await?;
        self.start_transfer(to).await?;
        let mut metrics = self.inner.raft.server_metrics();
        let own = raft_node(status.node);
        let changed = async {
            loop {
                let leader = metrics.borrow_watched().current_leader;
                if leader.is_some_and(|leader| leader != own) {
                    return Ok(());
                }
                metrics.changed().await.map_err(|_| RaftError::Stopped)?;
            }
        };
        tokio::time::timeout(deadline, changed)
            .await
            .unwrap_or(Err(RaftError::Timeout(deadline)))
    }

    /// Asks `to` to take over. If it has not after an election timeout, this node campaigns again.
    fn start_transfer(&self, to: NodeId) -> BoxFuture<'_, Result<(), RaftError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let now = inner.clock.monotonic();
            inner.contact.note_transfer(inner.links.node, now);
            let started = inner.raft.trigger().transfer_leader(raft_node(to)).await;
            started.map_err(|_| RaftError::Stopped)
        })
    }

    /// Waits until `to` has the last log entry, or has needed little time for what was the last.
    ///
    /// Under steady writes some entry is always in flight. The target waits for those for
    /// `election_min`, before it campaigns.
    fn wait_matched(&self, to: NodeId, deadline: Duration) -> BoxFuture<'_, Result<(), RaftError>> {
        Box::pin(async move {
            let mut metrics = self.inner.raft.metrics();
            let (target, lag_max) = (raft_node(to), self.inner.links.timing.election_min / 2);
            let matched = async {
                let (mut end, mut since) =
                    (metrics.borrow_watched().last_log_index, Instant::now());
                loop {
                    {
                        let now = metrics.borrow_watched();
                        if since.elapsed() > lag_max {
                            (end, since) = (now.last_log_index, Instant::now());
                        }
                        let replication = now.replication.as_ref();
                        let matched =
                            replication.and_then(|all| all.get(&target).copied().flatten());
                        if matched.map(|id| id.index) >= end {
                            return Ok(());
                        }
                    }
                    metrics.changed().await.map_err(|_| RaftError::Stopped)?;
                }
            };
            tokio::time::timeout(deadline, matched)
                .await
                .unwrap_or(Err(RaftError::Lagging { to }))
        })
    }

    /// The receiver of peer requests for this replica.
    pub fn handler(&self) -> Arc<dyn PeerHandler> {
        Arc::clone(&self.inner.server) as Arc<dyn PeerHandler>
    }

    /// Stops the replica: no more votes, appends or applies. Proposals in flight end as unknown.
    ///
    /// Waits for a running apply, which blocks forever on a hung disk. Callers that must not block
    /// need a timeout; votes and appends stop before that wait.
    pub async fn shutdown(&self) {
        self.inner.ending.get_or_init(|| Ending::Shutdown);
        // The core stops first: it must append nothing after the last sync, and it would take a
        // stopped applier for a storage failure.
        if let Err(error) = self.inner.raft.try_shutdown().await {
            tracing::error!(%error, "raft core did not end cleanly");
        }
        self.end_relaxed_sync().await;
        let applier = self.inner.applier.clone();
        let stopped = kelp_seams::blocking(&*self.inner.executor, move || applier.stop());
        // If the executor has stopped, so has the job.
        let _ = stopped.await;
        self.inner.server.snapshots.stop().await;
    }
}

#[cfg(test)]
mod tests;
