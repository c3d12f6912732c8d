//! This node among the shards: its calls to other groups, and the tasks of a split (docs/adr/0067).
//!
//! ```text
//! parent's leader    adds the new nodes -> waits for the copy -> suspend -> asks for abort after 10 s
//! child's leader     all nodes have its first entry -> asks for commit
//! shard 0            decides, and sends the map and the shared tables to all shards
//! each leader        reports its members, drops the learners of a split, deletes foreign rows
//! ```
//!
//! Each step follows from the replicated state and can be repeated, so the next leader continues.

mod affected;
mod busiest;
mod calls;
mod copy;
mod message;
mod rejoin;
mod report;
mod requests;
mod tables;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kelp_raft::{PeerBus, Raft, Role};
use kelp_state::shard::Members;
use kelp_state::{GroupId, NodeId};
use kelp_storage::Seams;
use tokio::sync::Semaphore;

use super::proposer::Proposer;

pub(crate) use affected::Affected;
pub use affected::AffectedClients;
pub(crate) use calls::ShardError;
pub(crate) use message::{SHARDS, decode_all, is_for_any_group};
pub(crate) use report::{Host, ShardReport};
pub(crate) use requests::{RequestSampler, SlotRequests};
pub(crate) use tables::TableChange;

/// Its tasks do nothing before the first split is planned.
pub(crate) struct Shards {
    pub(crate) raft: Raft,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) seams: Seams,
    pub(crate) host: Host,
    pub(crate) requests: SlotRequests,
    /// A node measures the sizes of keys for one caller at a time, so it takes one thread.
    pub(crate) measuring: Arc<Semaphore>,
    pub(crate) affected: Affected,
    /// What the leader of a parent, or of a shard that rejoins, waits for.
    progress: Mutex<String>,
    contacts: Mutex<rejoin::Contacts>,
}

impl Shards {
    pub(crate) fn new(
        raft: Raft,
        bus: Arc<dyn PeerBus>,
        proposer: Arc<Proposer>,
        seams: Seams,
        host: Host,
    ) -> Arc<Self> {
        let (progress, requests) = (
            Mutex::default(),
            SlotRequests::new(Arc::clone(&seams.clock)),
        );
        Arc::new(Self {
            raft,
            bus,
            proposer,
            seams,
            host,
            requests,
            measuring: Arc::new(Semaphore::new(1)),
            affected: Affected::default(),
            progress,
            contacts: Mutex::default(),
        })
    }

    /// Runs until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        drop(self.raft.shard_watch().wait_for(Option::is_some).await);
        self.rejoin().await;
        tokio::join!(
            self.drive_splits(),
            self.follow_members(),
            self.clean_up(),
            self.send_tables()
        );
    }

    /// The shard that lists `node` as a member, or else this one.
    pub(crate) fn group_of(&self, node: NodeId) -> GroupId {
        let state = self.raft.shard_state();
        let mut shards = state.iter().flat_map(|state| &state.map.shards);
        let found = shards.find(|(_, shard)| shard.members.contains_key(&node));
        found.map_or(self.raft.group(), |(number, _)| *number)
    }

    fn leads(&self) -> bool {
        self.raft.status().role == Role::Leader
    }
}

/// The members of this node's group, and the nodes of the map.
pub(crate) fn all_nodes(raft: &Raft) -> Members {
    let mut nodes: BTreeMap<NodeId, _> = BTreeMap::new();
    if let Some(state) = raft.shard_state() {
        let others = state.map.nodes().filter(|(shard, ..)| *shard != state.own);
        nodes.extend(others.map(|(_, node, member)| (node, member.clone())));
    }
    nodes.extend(raft.status().members);
    nodes
}

/// The members of a shard, without the new nodes of a split.
pub(crate) fn shard_nodes(raft: &Raft, shard: GroupId) -> Vec<NodeId> {
    let members = raft.status().members.into_keys();
    match raft.shard_state() {
        None => members.collect(),
        Some(state) if state.own == shard => {
            members.filter(|node| !state.is_new_node(*node)).collect()
        }
        Some(state) => {
            let nodes = state.map.nodes().filter(|(own, ..)| *own == shard);
            nodes.map(|(_, node, _)| node).collect()
        }
    }
}
