//! The text that `kelp dev` prints when its cluster is ready.

use std::path::PathBuf;

use kelp_command::words::{counted, for_shell};

use super::{ClusterFile, ClusterNode, Exit, Failure, Layout, Monitoring, Topology, terminal};
use crate::cluster::shard::ORDER_ADVICE;

/// What there is to say about a cluster that is ready.
pub(super) struct Banner<'a> {
    pub(super) cluster: &'a ClusterFile,
    pub(super) layout: &'a Layout,
    pub(super) topology: Topology,
    pub(super) leaders: &'a [u16],
    pub(super) console_url: &'a str,
    pub(super) monitoring: Option<&'a Monitoring>,
    /// Whether the directory is deleted at the end.
    pub(super) is_temporary: bool,
}

impl Banner<'_> {
    /// Prints `ready`, the address of the console, the place of the data, the endpoints and what to try next.
    pub(super) fn print(&self) -> Result<(), Failure> {
        match terminal::data(self.text(&program()).as_bytes()) {
            // Keep the cluster running even if the reader closed the pipe.
            Err(failure) if failure.exit == Exit::Done => Ok(()),
            other => other,
        }
    }

    pub(super) fn text(&self, program: &str) -> String {
        let mut lines = vec![
            "ready".to_owned(),
            format!("console {}", self.console_url),
            format!(
                "cluster {} of {} in {}",
                self.cluster.cluster_id,
                counted(self.cluster.nodes.len(), "node"),
                self.layout.root().display()
            ),
        ];
        lines.push(if self.is_temporary {
            "the data is deleted at the end".to_owned()
        } else {
            "the data stays there: the same command resumes it, and --fresh deletes it".to_owned()
        });
        lines.extend(self.cluster.nodes.iter().map(|node| self.node_line(node)));
        lines.push("try, in another terminal:".to_owned());
        let commands = self.commands(program).into_iter();
        lines.extend(commands.map(|command| format!("  {command}")));
        if self.topology.shards.is_some() {
            lines.push(format!("{ORDER_ADVICE}; here, set KELP_RESP_ORDER=slot"));
        }
        if let Some(monitoring) = self.monitoring {
            let url = monitoring.grafana_url();
            lines.push(format!("for dashboards at {url}, run these two:"));
            lines.extend(monitoring.commands().map(|command| format!("  {command}")));
        }
        lines.push("stop the cluster with Ctrl-C".to_owned());
        lines.join("\n") + "\n"
    }

    fn node_line(&self, node: &ClusterNode) -> String {
        let role = match node.pid {
            _ if self.leaders.contains(&node.id) => "leader",
            Some(_) => "follower",
            None => "quarantined",
        };
        format!(
            "  node {} {role:<8}  client {}  redis {}  peer {}  http {}  pid {}",
            node.id,
            node.client,
            node.resp.as_deref().unwrap_or("-"),
            node.peer,
            node.http,
            node.pid
                .map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
        )
    }

    fn commands(&self, program: &str) -> Vec<String> {
        let mut commands = vec![
            format!("export KELP_ENDPOINTS={}", self.cluster.endpoints()),
            format!("{program} put greeting 'hello, kelp'"),
            format!("{program} get greeting"),
        ];
        let topology = self.topology;
        let first = self.cluster.nodes.first();
        let first = first.filter(|_| topology.shards.is_some());
        if let Some(address) = first.and_then(|node| topology.cluster_address(node)) {
            commands.push(format!("redis-cli -c -u redis://{address} get greeting"));
            commands.push(format!("{program} shard list"));
        }
        commands.push(format!("{program} status"));
        commands.push(format!(
            "{program} dev node kill {} --dir {}",
            self.leaders.first().unwrap_or(&1),
            for_shell(self.layout.root().display())
        ));
        commands
    }
}

/// The name under which this binary was invoked.
fn program() -> String {
    let path = std::env::args_os().next().map(PathBuf::from);
    path.map_or_else(|| "kelp".to_owned(), |path| for_shell(path.display()))
}
