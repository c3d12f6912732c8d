//! Creates or resumes a cluster with the options `--shards`, `--resp-cluster-port` and
//! `--resp-sentinel-port`.

use std::collections::BTreeSet;

use kelp_command::words::counted;
use kelp_command::{Failure, files, terminal};

use super::directory::mismatch;
use super::{
    DevOptions, NODES_DEFAULT, commit, create, io_failure, ports_of, prepare, resume, rng,
};
use crate::dev::cluster_file::{ClusterFile, ClusterNode};
use crate::dev::layout::Layout;
use crate::dev::ports;
use crate::dev::shards::{CLUSTER_PORT, DevShards, SHARDED_NODES_MAX};

/// The options for shards, and for the ports that not every cluster has.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TopologyOptions {
    pub(crate) shards: Option<u16>,
    pub(crate) cluster_port: Option<u16>,
    pub(crate) sentinel_port: Option<u16>,
}

/// What the nodes' arguments depend on, beside `cluster.json`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Topology {
    pub(crate) shards: Option<DevShards>,
    /// The first port for clients of Redis Cluster.
    cluster_port: Option<u16>,
    /// The first port for clients of Redis Sentinel.
    sentinel_port: Option<u16>,
    /// Whether the nodes with even ids get `resp_outage = "errors"`.
    pub(super) mixes_outages: bool,
}

impl TopologyOptions {
    pub(super) fn create(
        self,
        layout: &Layout,
        options: &DevOptions,
    ) -> Result<(ClusterFile, Topology), Failure> {
        let Some(count) = self.shards else {
            // An interrupted start may have left it.
            let path = layout.shards();
            if files::exists(&path) {
                files::remove(&path).map_err(|error| io_failure(&path, &error))?;
            }
            return Ok((create(layout, options)?, self.with(None)));
        };
        let nodes_per_shard = options.nodes.unwrap_or(NODES_DEFAULT);
        let total = count.saturating_mul(nodes_per_shard);
        if total > SHARDED_NODES_MAX {
            return Err(Failure::usage(format!(
                "{count} shards of {} are more than {SHARDED_NODES_MAX} nodes: lower --shards or --nodes",
                counted(nodes_per_shard, "node")
            )));
        }
        let cluster = prepare(layout, options, total)?;
        let used: Vec<_> = cluster.nodes.iter().filter_map(ports_of).collect();
        let default = (options.base_port != Some(0)).then_some(CLUSTER_PORT);
        let shards = DevShards {
            count,
            nodes_per_shard,
            cluster_port: ports::cluster_mode(&used, self.cluster_port.or(default), &rng()?)?,
            is_founded: false,
        };
        shards.write(layout)?;
        Ok((commit(layout, cluster)?, self.with(Some(shards))))
    }

    pub(super) fn resume(
        self,
        layout: &Layout,
        cluster: ClusterFile,
        options: &DevOptions,
    ) -> Result<(ClusterFile, Topology), Failure> {
        let mut options = options.clone();
        let shards = DevShards::read(layout)?;
        let differs = |given: Option<u16>, own| given.is_some_and(|given| given != own);
        let has_other_options = shards.map_or(self.shards.is_some(), |shards| {
            differs(self.shards, shards.count)
                || differs(options.nodes.take(), shards.nodes_per_shard)
        });
        if has_other_options {
            let property = shards.map_or_else(
                || "without shards".to_owned(),
                |own| format!("of --shards {} --nodes {}", own.count, own.nodes_per_shard),
            );
            return Err(mismatch(layout.root(), &property));
        }
        if shards.is_some_and(|shards| !shards.is_founded) {
            return Err(Failure::refused(format!(
                "the first start in {} ended before all shards existed: start again with --fresh",
                layout.root().display()
            )));
        }
        Ok((resume(layout, cluster, &options)?, self.with(shards)))
    }

    fn with(self, shards: Option<DevShards>) -> Topology {
        let cluster_port = self
            .cluster_port
            .or(shards.map(|shards| shards.cluster_port));
        Topology {
            shards,
            cluster_port,
            sentinel_port: self.sentinel_port,
            mixes_outages: false,
        }
    }
}

impl Topology {
    /// One shard under the slot rule, without cluster-mode ports.
    pub(super) fn for_later_splits(nodes_per_shard: u16) -> Self {
        let shards = DevShards {
            count: 1,
            nodes_per_shard,
            cluster_port: CLUSTER_PORT,
            is_founded: false,
        };
        Self {
            shards: Some(shards),
            ..Self::default()
        }
    }

    /// The address of a node's cluster-mode port, if it has one.
    pub(super) fn cluster_address(self, node: &ClusterNode) -> Option<String> {
        Some(address(port_from(self.cluster_port?, node)))
    }

    /// The flags and addresses of a node's cluster-mode and Sentinel ports, where it has them.
    ///
    /// An added node gets a free port in place of a taken one, because the user chose the first
    /// ports without it. Clients learn its port from the other nodes, so it need not be stored.
    pub(super) fn optional_listeners(
        self,
        layout: &Layout,
        node: &ClusterNode,
        cluster: &ClusterFile,
    ) -> Result<Vec<(&'static str, String)>, Failure> {
        let is_added = files::exists(&layout.description(node.id));
        let listener = |(flag, planned)| {
            if !is_added {
                return Ok((flag, address(planned)));
            }
            let reserved = self.ports_beside(cluster, node, flag);
            let port = ports::planned_or_free(planned, &reserved, &rng()?)?;
            if u32::from(port) != planned {
                terminal::message(format!(
                    "port {planned} is not free: node {} gets {port} for --{flag}",
                    node.id
                ));
            }
            Ok((flag, ports::address(port)))
        };
        self.planned_ports(node).map(listener).collect()
    }

    fn planned_ports(self, node: &ClusterNode) -> impl Iterator<Item = (&'static str, u32)> {
        [
            ("resp-cluster", self.cluster_port),
            ("resp-sentinel", self.sentinel_port),
        ]
        .into_iter()
        .filter_map(|(flag, first)| Some((flag, port_from(first?, node))))
    }

    /// All ports of the cluster, also of nodes that are down, but that of `node` for `flag`.
    fn ports_beside(self, cluster: &ClusterFile, node: &ClusterNode, flag: &str) -> BTreeSet<u32> {
        let stored = cluster.nodes.iter().filter_map(ports_of);
        let planned = cluster.nodes.iter().flat_map(|other| {
            self.planned_ports(other)
                .filter(|&(other_flag, _)| (other.id, other_flag) != (node.id, flag))
                .map(|(_, port)| port)
        });
        let stored = stored.flat_map(|ports| ports.all()).map(u32::from);
        stored.chain(planned).collect()
    }
}

/// The port of a node, if node 1 has the port `first` and the others follow.
fn port_from(first: u16, node: &ClusterNode) -> u32 {
    u32::from(first) + u32::from(node.id) - 1
}

/// The node refuses a number that is too large for a port.
fn address(port: u32) -> String {
    format!("127.0.0.1:{port}")
}
