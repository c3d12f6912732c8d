//! What a node tells other groups, and the leader of a split, about itself.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_admin::lock::lock;
use kelp_raft::HandleError;
use kelp_state::shard::{ShardState, SharedTable};
use kelp_state::{LogIndex, NodeId, Revision};
use serde::{Deserialize, Serialize};

use super::Shards;
use super::calls::COMMAND_TIME_MAX;
use super::message::{self, Request};
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};

/// A leader that was silent for longer does not count: a few elections.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The options of a node that matter for a split.
#[derive(Default)]
pub(crate) struct Host {
    pub(crate) directory: PathBuf,
    pub(crate) disk_free_min: u64,
    pub(crate) snapshot_rate: u64,
    pub(crate) takes_backups: bool,
    /// The optional ports that are open, by the names of their options.
    pub(crate) ports: Vec<String>,
    /// The names and texts of the options that new nodes should have too.
    pub(crate) inherited: Vec<(String, String)>,
}

/// The versions and slots are of one committed state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent facts of a message"
)]
pub(crate) struct ShardReport {
    pub(crate) node: u16,
    pub(crate) leader: Option<u16>,
    pub(crate) features: u32,
    pub(crate) applied: Option<u64>,
    pub(crate) map: u64,
    pub(crate) tables: [u64; SharedTable::ALL.len()],
    /// It serves the slots from `first` to `end`. Those up to `paused_end` are suspended.
    pub(crate) first: u16,
    pub(crate) end: u16,
    pub(crate) paused_end: u16,
    pub(crate) voter_count: usize,
    /// On the leader, the voters that do not answer it.
    pub(crate) silent: Vec<u16>,
    /// Whether the log has its directory and its machine's clock.
    pub(crate) is_announced: bool,
    pub(crate) is_flushing: bool,
    pub(crate) is_cleaning: bool,
    pub(crate) takes_backups: bool,
    /// The size of its tables.
    pub(crate) bytes: u64,
    /// How much data it can hold. Only a node that may be new measures it.
    pub(crate) capacity: Option<u64>,
    /// The changes of keys that it has applied since its start.
    pub(crate) changes: u64,
    pub(crate) snapshot_rate: u64,
    pub(crate) progress: String,
    /// What it waits for after a recovery or a restore.
    pub(crate) rejoining: Option<String>,
    /// Those of [`Host::ports`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ports: Option<Vec<String>>,
}

impl ShardReport {
    pub(crate) fn leads(&self) -> bool {
        self.leader == Some(self.node)
    }

    /// Names the ports of `member` that this new node lacks, if there are any.
    pub(super) fn lack_of_ports(&self, member: &Self) -> Option<String> {
        let (own, mut lacking) = (self.ports.as_ref()?, member.ports.clone()?);
        lacking.retain(|port| !own.contains(port));
        let (node, member, names) = (self.node, member.node, lacking.join(" and "));
        (!lacking.is_empty())
            .then(|| format!("node {node} lacks the option {names}, which node {member} has"))
    }
}

impl Shards {
    /// Handles the peer message.
    pub(crate) fn answer_peer(
        self: Arc<Self>,
        body: &Bytes,
    ) -> Result<BoxFuture<'static, Result<Bytes, HandleError>>, HandleError> {
        let request = Request::decode(body)?;
        let answer = async move {
            let clock = &self.seams.clock;
            match request {
                // A newer table of another shard would replace the change.
                Request::Execute(..) if self.is_rejoining() => {
                    let refusal = WriteOutcome::NotExecuted(WriteRefusal::NoLeader);
                    return Ok(message::encode_outcome(clock.wall(), &refusal));
                }
                Request::Newer(known) => {
                    let newer = self.newer_than(known).await;
                    return Ok(message::encode_newer(clock.wall(), newer.as_ref()));
                }
                Request::Execute(credential, command) => {
                    let outcome = self
                        .execute_here(credential, &command, COMMAND_TIME_MAX)
                        .await;
                    return Ok(message::encode_outcome(clock.wall(), &outcome));
                }
                Request::Flush => self.raft.state().keyspace().flush(),
                Request::Report => {}
            }
            let capacity = self.capacity().await;
            let report = ShardReport {
                capacity,
                ..self.own_report()
            };
            Ok(message::encode_report(clock.wall(), &report))
        };
        Ok(answer.boxed())
    }

    /// The applied state, also before the first split is planned.
    pub(crate) fn state(&self) -> Arc<ShardState> {
        let undivided = || Arc::new(ShardState::undivided(&self.raft.status().members));
        self.raft.shard_state().unwrap_or_else(undivided)
    }

    pub(crate) fn own_report(&self) -> ShardReport {
        let (raft, state) = (&self.raft, self.state());
        let (status, served, reader) = (raft.status(), state.served(), raft.state());
        let is_heard = status.leader_contact.is_some_and(|age| age <= SILENCE_MAX);
        let has_learners = state
            .leaving
            .iter()
            .any(|node| status.members.contains_key(node));
        let voters = status.members.iter().filter(|(_, member)| member.voter);
        let answering = self.leads().then(|| raft.answering());
        let is_silent = |node| answering.as_ref().is_some_and(|all| !all.contains(node));
        ShardReport {
            rejoining: self.rejoin_progress(),
            ports: Some(self.host.ports.clone()),
            node: status.node.get(),
            leader: status.leader.filter(|_| is_heard).map(NodeId::get),
            features: raft.features(),
            applied: status.applied.map(LogIndex::get),
            map: state.map.version.get(),
            tables: state.tables.map(Revision::get),
            first: served.first,
            end: served.end,
            paused_end: served.paused_end,
            voter_count: voters.clone().count(),
            silent: voters
                .filter(|(node, _)| is_silent(node))
                .map(|(node, _)| node.get())
                .collect(),
            is_announced: matches!(reader.view().directory_of(status.node), Ok(Some(_)))
                && raft.known_stamp().is_some()
                && raft.clock_notes().is_ok_and(|notes| notes.is_empty()),
            is_flushing: reader.keyspace().frozen_memtables() > 0,
            is_cleaning: state.cleanup.is_some() || has_learners,
            takes_backups: self.host.takes_backups,
            bytes: reader.keyspace().disk_bytes(),
            capacity: None,
            changes: raft.write_volume().changes,
            snapshot_rate: self.host.snapshot_rate,
            progress: lock(&self.progress).clone(),
        }
    }

    /// The free space above the node's minimum, and what it has copied already.
    async fn capacity(&self) -> Option<u64> {
        let status = self.raft.status();
        if status
            .members
            .get(&status.node)
            .is_some_and(|own| own.voter)
        {
            return None;
        }
        let (vfs, directory) = (Arc::clone(&self.seams.vfs), self.host.directory.clone());
        let free = kelp_seams::blocking(&*self.seams.executor, move || vfs.free_space(&directory));
        let free = free.await.ok()?.ok()?;
        let received = self.raft.incoming_snapshot().map_or(0, |(done, _)| done);
        let held = self.raft.state().keyspace().disk_bytes() + received;
        Some(
            free.saturating_add(held)
                .saturating_sub(self.host.disk_free_min),
        )
    }
}
