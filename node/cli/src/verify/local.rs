//! Injects faults into the cluster that `kelp verify` has started, through its supervisor.

use std::io::{self, BufRead as _, BufReader};

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use kelp_command::{Exit, Failure, files};
use kelp_history::{Anomaly, Finding};
use kelp_server::process::removal;
use kelp_verify::{Action, Nemesis, NewShard};

use super::{torn_tail, usage};
use crate::base::ClientArgs;
use crate::base::connection::Target;
use crate::cluster::shard::routing::ShardChoice;
use crate::cluster::shard::split::Plan;
use crate::dev::cluster_file::ClusterNode;
use crate::dev::control::Order;
use crate::dev::growth::{prepare_node, prepare_split};
use crate::dev::supervisor::{Supervisor, last_line};

pub(super) struct Local<'a> {
    supervisor: &'a mut Supervisor,
    nodes_per_shard: usize,
    /// The shard that has the keys.
    shard: u32,
    split: Option<Plan>,
}

impl<'a> Local<'a> {
    pub(super) fn new(supervisor: &'a mut Supervisor) -> Self {
        Self {
            nodes_per_shard: supervisor.cluster().nodes.len(),
            supervisor,
            shard: 0,
            split: None,
        }
    }

    /// The nodes of shard 0.
    fn first_shard(&self) -> Result<Target, Failure> {
        let bundle = self.supervisor.layout.node_certs(1);
        let mut target = ClientArgs::resolve_bundle(self.supervisor.cluster().endpoints(), bundle)?;
        target.endpoints.truncate(self.nodes_per_shard);
        Ok(target)
    }

    async fn begin_split(&mut self) -> Result<NewShard, Failure> {
        let (target, layout) = (self.first_shard()?, &self.supervisor.layout);
        let (plan, nodes) =
            prepare_split(layout, &target, self.shard, self.nodes_per_shard).await?;
        self.split = Some(plan);
        for node in &nodes {
            self.supervisor
                .order(Order::Adopt, node.id)
                .await
                .map_err(Failure::refused)?;
        }
        Ok(shard_of(nodes))
    }

    async fn execute(&mut self, action: Action) -> Result<(), String> {
        let supervisor = &mut *self.supervisor;
        match action {
            Action::Kill(node) => supervisor.order(Order::Kill, node).await,
            Action::Start(node) => supervisor.order(Order::Start, node).await,
            Action::Halt(node) => supervisor.order(Order::Halt, node).await,
            Action::Resume(node) => supervisor.order(Order::Resume, node).await,
            Action::Cut { node, other } => {
                supervisor.change_faults(|faults| faults.cuts.extend([(other, node)]))
            }
            Action::Slow { node, millis } => {
                supervisor.change_faults(|faults| faults.delay_millis.extend([(node, millis)]))
            }
            Action::Heal(node) => supervisor.change_faults(|faults| faults.heal(node)),
            Action::Clock { node, seconds } => supervisor.change_faults(|faults| {
                *faults.clock_millis.entry(node).or_default() += i64::from(seconds) * 1_000;
            }),
            Action::Add => {
                let node = prepare_node(
                    &supervisor.layout,
                    supervisor.cluster(),
                    ShardChoice {
                        shard: Some(self.shard),
                    },
                )
                .await;
                let node = node.map_err(|failure| format!("cannot add a node: {failure}"))?;
                supervisor.order(Order::Adopt, node.id).await
            }
        }
    }

    /// The first line about a panic in each log.
    fn panic_lines(&self) -> io::Result<Vec<String>> {
        let (layout, mut found) = (&self.supervisor.layout, Vec::new());
        for id in layout.ids()? {
            for line in BufReader::new(files::open(&layout.log(id))?).split(b'\n') {
                let line = String::from_utf8_lossy(&line?).into_owned();
                if line.contains(" panicked at ") {
                    found.push(format!("n{id}: {line}"));
                    break;
                }
            }
        }
        Ok(found)
    }
}

fn shard_of(nodes: Vec<ClusterNode>) -> NewShard {
    let mut shard = NewShard::default();
    for node in nodes {
        shard.ids.push(node.id);
        shard.endpoints.push(node.client);
        shard.redis.extend(node.resp);
    }
    shard
}

impl Nemesis for Local<'_> {
    fn act(&mut self, action: Action) -> LocalBoxFuture<'_, Result<(), String>> {
        self.execute(action).boxed_local()
    }

    fn tear_log(&mut self, node: u16) -> Result<(), String> {
        torn_tail::append(&self.supervisor.layout.data(node))
            .map_err(|error| format!("cannot tear the log of n{node}: {error}"))
    }

    fn usage(&self) -> LocalBoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async {
            let mut lines = Vec::new();
            for node in &self.supervisor.cluster().nodes {
                let line = usage::line(node).await;
                lines.push(line.map_err(|error| format!("cannot measure n{}: {error}", node.id))?);
            }
            Ok(lines)
        })
    }

    fn members(&self) -> NewShard {
        let mut nodes = self.supervisor.cluster().nodes.clone();
        nodes.retain(|node| node.pid.is_some() || !removal::is_removed(&node.data_dir));
        shard_of(nodes)
    }

    fn split(&mut self) -> LocalBoxFuture<'_, Result<NewShard, String>> {
        Box::pin(async {
            self.begin_split()
                .await
                .map_err(|failure| format!("cannot split: {failure}"))
        })
    }

    fn is_split_committed(&mut self) -> LocalBoxFuture<'_, Result<bool, String>> {
        Box::pin(async {
            let plan = self.split.take().ok_or("no split is planned")?;
            match async { plan.wait(&self.first_shard()?).await }.await {
                Ok(()) => self.shard = plan.child,
                Err(failure) if failure.exit == Exit::Refused => return Ok(false),
                Err(failure) => return Err(failure.message),
            }
            Ok(true)
        })
    }

    fn crashes(&mut self) -> Vec<Finding> {
        let exits = match self.supervisor.take_exits() {
            Ok(exits) => exits,
            Err(error) => {
                return vec![Finding::new(
                    Anomaly::Undecided,
                    format!("cannot watch the nodes: {error}"),
                )];
            }
        };
        let describe = |(id, status): (u16, std::process::ExitStatus)| {
            // Another program has taken a port while the node was down.
            let is_port_taken = status.code().and_then(Exit::from_code) == Some(Exit::Unavailable);
            let anomaly = if is_port_taken {
                Anomaly::Undecided
            } else {
                Anomaly::Crash
            };
            let last = last_line(&self.supervisor.layout.log(id)).unwrap_or_default();
            Finding::new(
                anomaly,
                format!("n{id} ended by itself, {status}; its log ends with: {last}"),
            )
        };
        exits.into_iter().map(describe).collect()
    }

    fn panics(&self) -> Vec<Finding> {
        match self.panic_lines() {
            Ok(lines) => lines
                .into_iter()
                .map(|line| Finding::new(Anomaly::Crash, line))
                .collect(),
            Err(error) => vec![Finding::new(
                Anomaly::Undecided,
                format!("cannot read the logs: {error}"),
            )],
        }
    }

    fn down(&self) -> Vec<u16> {
        let nodes = self.supervisor.cluster().nodes.iter();
        nodes
            .filter(|node| node.pid.is_none())
            .map(|node| node.id)
            .collect()
    }
}
