//! `kelp dev --shards`: founds shard 0, and splits it evenly before the cluster is announced.
//!
//! All nodes are created first, because a new cluster assigns ids in order: with three nodes in
//! each shard, shard 1 has nodes 4 to 6.

use std::io;

use kelp_command::{Failure, files};
use kelp_redis::cluster::SLOT_COUNT;
use kelp_server::ports::services::administration::{ReportedShard, ShardRequest, SplitRequest};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;

use super::cluster::{READY_DEADLINE, io_failure};
use super::cluster_file::{ClusterFile, ClusterNode};
use super::layout::Layout;
use crate::base::ClientArgs;
use crate::base::connection::Target;
use crate::cluster::member::parse_member;
use crate::cluster::shard::routing::JOIN_PEERS_MAX;
use crate::cluster::shard::split::Plan;
use crate::cluster::shard::{self, POLL_INTERVAL};

/// The nodes of all shards together. An idle node takes 50 MB.
pub(super) const SHARDED_NODES_MAX: u16 = 48;
/// The default first port for clients of Redis Cluster.
pub(super) const CLUSTER_PORT: u16 = 7000;
/// The file has a few numbers.
const FILE_BYTES_MAX: u64 = 4 << 10;

/// How a development cluster was divided: the contents of `shards.json`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct DevShards {
    pub(super) count: u16,
    pub(super) nodes_per_shard: u16,
    /// The cluster-mode port of node 1.
    pub(super) cluster_port: u16,
    /// Whether all splits are committed.
    pub(super) is_founded: bool,
}

impl DevShards {
    /// `None` for a cluster that was created without `--shards`.
    pub(super) fn read(layout: &Layout) -> Result<Option<Self>, Failure> {
        let path = layout.shards();
        let bytes = files::read(&path, FILE_BYTES_MAX);
        match bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map_err(|error| io_failure(&path, &error)),
        }
    }

    pub(super) fn write(self, layout: &Layout) -> Result<(), Failure> {
        let (path, json) = (layout.shards(), serde_json::to_vec(&self));
        files::write_atomically(&path, &json.expect("numbers always encode"))
            .map_err(|error| io_failure(&path, &error))
    }

    /// Whether the node is one of the first members of shard 0.
    pub(super) fn is_founder(self, node: &ClusterNode) -> bool {
        node.id <= self.nodes_per_shard
    }

    /// The peers that any other node joins: the first and the last of the shards before its own.
    pub(super) fn join_peers<'a>(
        self,
        node: &ClusterNode,
        cluster: &'a ClusterFile,
    ) -> Vec<&'a str> {
        let shard = |node: &ClusterNode| node.id.div_ceil(self.nodes_per_shard.max(1));
        let earlier = cluster
            .nodes
            .iter()
            .filter(|other| shard(other) < shard(node));
        let mut peers: Vec<_> = earlier.map(|other| other.peer.as_str()).collect();
        while peers.len() > JOIN_PEERS_MAX {
            peers.remove(JOIN_PEERS_MAX / 2);
        }
        peers
    }

    /// Enables the slot rule and makes the splits. `wanted` receives how many nodes must run.
    pub(super) async fn found(
        self,
        layout: &Layout,
        cluster: &ClusterFile,
        wanted: &watch::Sender<usize>,
    ) -> Result<(), Failure> {
        let mut target = ClientArgs::resolve_bundle(cluster.endpoints(), layout.node_certs(1))?;
        target.endpoints.truncate(1);
        target.timeout = READY_DEADLINE;
        let size = usize::from(self.nodes_per_shard);
        wanted.send_replace(size);
        wait_until_settled(&target).await?;
        shard::ask(&target, ShardRequest::Enable).await?;
        for (child, nodes) in (0_u16..).zip(cluster.nodes.chunks(size)).skip(1) {
            let at = SLOT_COUNT * usize::from(child) / usize::from(self.count);
            let members = nodes.iter().map(|node| parse_member(&node.peer));
            let members = members.collect::<Result<_, _>>()?;
            let plan = Plan::request(
                &target,
                (child - 1).into(),
                at.try_into().ok(),
                members,
                None,
            )
            .await?;
            if !plan
                .nodes
                .iter()
                .map(|node| node.id)
                .eq(nodes.iter().map(|node| node.id))
            {
                return Err(Failure::refused(
                    "a member was added while the shards were created",
                ));
            }
            wanted.send_modify(|count| *count += size);
            plan.wait(&target).await?;
            wait_until_settled(&target).await?;
        }
        Self {
            is_founded: true,
            ..self
        }
        .write(layout)
    }
}

/// Waits until each shard has a leader and can be split.
async fn wait_until_settled(target: &Target) -> Result<(), Failure> {
    let is_settled = |shard: &ReportedShard| {
        shard
            .load
            .as_ref()
            .is_some_and(|load| load.leader.is_some() && !load.is_cleaning)
    };
    loop {
        let report = shard::request(target, SplitRequest::List).await?;
        if report.shards.iter().all(is_settled) {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}
