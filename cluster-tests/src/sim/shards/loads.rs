//! The workloads of queues and subscribers that `kelp verify` has, each on the keys of one tag.

use std::sync::Arc;

use kelp_state::NodeId;
use kelp_workloads::{JOBS, Target};
use tokio::sync::watch;

use super::board::slot;
use super::sharded::Sharded;
use crate::sim::workload::{self, Env, EnvParts, Workload};
use crate::sim::{Failure, Host};

/// Calls per second. A message goes to all nodes, so it costs more time to simulate.
const JOB_RATE: u32 = 10;
const MESSAGE_RATE: u32 = 4;

/// A running workload. It has a history of its own.
pub(super) struct Load {
    workload: Arc<dyn Workload>,
    env: Env,
    stop: watch::Sender<bool>,
}

impl Sharded {
    /// Starts workers and subscribers on all present nodes.
    pub(super) fn start_loads(&mut self) {
        // Most splits move the upper half.
        let tags = &self.board.tags;
        let tag = self.rng.pick(&tags[tags.len() / 2..]).clone();
        for name in ["redis-pubsub", JOBS] {
            let workload = kelp_workloads::named(name).expect("it is a workload");
            self.start_load(workload, &tag, self.world.cluster.ids());
        }
    }

    /// Starts workers with large jobs, on the nodes that relay for `tag`.
    pub(super) fn start_large_jobs(&mut self, tag: &str) {
        let shards = self
            .groups
            .map()
            .into_iter()
            .flat_map(|map| map.shards.values());
        let others = shards.filter(|shard| !shard.slots.contains(&slot(tag)));
        let nodes: Vec<_> = others
            .flat_map(|shard| shard.members.keys().copied())
            .collect();
        if !nodes.is_empty() {
            self.start_load(kelp_workloads::large_jobs(), tag, nodes);
        }
    }

    /// Passes on what the checks of the workloads must know. It must follow each tick.
    pub(super) fn inform_loads(&self) {
        let cluster = &self.world.cluster;
        for Load { env, .. } in &self.loads {
            env.set_splitting(!self.groups.pending().is_empty());
            for node in env.nodes().iter().copied() {
                if !cluster.has(node) {
                    env.give_up(node);
                } else if cluster.node(node).is_serving() {
                    continue;
                }
                env.record_down(node);
            }
        }
    }

    /// Stops the workloads and checks them. The faults must have ended.
    pub(super) fn finish_loads(&mut self) -> Result<(), Failure> {
        // A removed node can do nothing more for its clients, also before it learns that and ends.
        let members: Vec<_> = self
            .shards()
            .into_iter()
            .flat_map(|shard| self.members(shard))
            .collect();
        for Load { env, .. } in &self.loads {
            for node in env.nodes().iter().filter(|node| !members.contains(node)) {
                env.give_up(*node);
                env.record_down(*node);
            }
        }
        let reads = self.loads.iter().map(|load| {
            load.stop.send_replace(true);
            load.workload.last_reads(&load.env)
        });
        let reads = futures_util::future::try_join_all(reads);
        self.complete("the last reads of the workloads", reads)??;
        for Load { workload, env, .. } in std::mem::take(&mut self.loads) {
            env.verify(&*workload)?;
            let name = format!("writes of {}", workload.name());
            *self.board.notes().counters.entry(name).or_default() += env.tally().acknowledged();
        }
        Ok(())
    }

    fn start_load(&mut self, workload: Arc<dyn Workload>, tag: &str, nodes: Vec<NodeId>) {
        let (cluster, (stop, stopped)) = (&self.world.cluster, watch::channel(false));
        let network = cluster.network().clone();
        let prefix = self.board.new_key("load", tag);
        let env = Env::new(EnvParts {
            transports: Arc::new(move |host| network.transport(Host::Client(host.0))),
            nodes,
            clients: 1,
            nodes_leave: true,
            rng: self.rng.fork(&prefix),
            target: Target {
                prefix,
                redis_database: 0,
                reports_down: true,
                ..workload::target(None)
            },
            clock: Arc::new(cluster.clock().clone()),
            stop: stopped,
        })
        .of(&*workload);
        let rate = if workload.name() == JOBS {
            JOB_RATE
        } else {
            MESSAGE_RATE
        };
        let clients = workload.clients(&env);
        cluster
            .clients()
            .inside(|| env.limit_rate(rate, clients.len()));
        for client in clients {
            cluster.clients().spawn(client);
        }
        self.loads.push(Load {
            workload,
            env,
            stop,
        });
        self.inform_loads();
    }
}
