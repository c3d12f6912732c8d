//! Injects faults into the cluster that `kelp verify` has started, through its supervisor.

use std::io::{self, BufRead as _, BufReader};

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use kelp_command::{Exit, files};
use kelp_history::{Anomaly, Finding};
use kelp_verify::{Action, Nemesis};

use crate::cluster::shard::routing::ShardChoice;
use crate::dev::control::Order;
use crate::dev::growth::prepare_node;
use crate::dev::supervisor::{Supervisor, last_line};

pub(super) struct Local<'a>(pub(super) &'a mut Supervisor);

impl Local<'_> {
    async fn execute(&mut self, action: Action) -> Result<(), String> {
        let supervisor = &mut *self.0;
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
                    ShardChoice::default(),
                )
                .await;
                let node = node.map_err(|failure| format!("cannot add a node: {failure}"))?;
                supervisor.order(Order::Adopt, node.id).await
            }
        }
    }

    /// The first line about a panic in each log.
    fn panic_lines(&self) -> io::Result<Vec<String>> {
        let (layout, mut found) = (&self.0.layout, Vec::new());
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

impl Nemesis for Local<'_> {
    fn act(&mut self, action: Action) -> LocalBoxFuture<'_, Result<(), String>> {
        self.execute(action).boxed_local()
    }

    fn crashes(&mut self) -> Vec<Finding> {
        let exits = match self.0.take_exits() {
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
            let last = last_line(&self.0.layout.log(id)).unwrap_or_default();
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
        let nodes = self.0.cluster().nodes.iter();
        nodes
            .filter(|node| node.pid.is_none())
            .map(|node| node.id)
            .collect()
    }
}
