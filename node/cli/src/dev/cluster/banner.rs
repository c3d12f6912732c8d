//! The text that `kelp dev` prints when its cluster is ready.

use std::path::PathBuf;

use super::{ClusterFile, Exit, Failure, Layout, Topology, terminal};

/// Prints `ready`, the address of the console, the endpoints and what to try next.
pub(super) fn announce(
    cluster: &ClusterFile,
    layout: &Layout,
    topology: Topology,
    leaders: &[u16],
    url: &str,
) -> Result<(), Failure> {
    let text = announcement(cluster, layout, topology, leaders, url, &program());
    match terminal::data(text.as_bytes()) {
        // Keep the cluster running even if the reader closed the pipe.
        Err(failure) if failure.exit == Exit::Done => Ok(()),
        other => other,
    }
}

pub(super) fn announcement(
    cluster: &ClusterFile,
    layout: &Layout,
    topology: Topology,
    leaders: &[u16],
    url: &str,
    program: &str,
) -> String {
    let mut lines = vec![
        "ready".to_owned(),
        format!("console {url}"),
        format!(
            "cluster {} of {} nodes in {}",
            cluster.cluster_id,
            cluster.nodes.len(),
            layout.root().display()
        ),
    ];
    for node in &cluster.nodes {
        let role = match node.pid {
            _ if leaders.contains(&node.id) => "leader",
            Some(_) => "follower",
            None => "fenced",
        };
        lines.push(format!(
            "  node {} {role:<8}  client {}  redis {}  peer {}  http {}  pid {}",
            node.id,
            node.client,
            node.resp.as_deref().unwrap_or("-"),
            node.peer,
            node.http,
            node.pid
                .map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
        ));
    }
    lines.push("try, in another terminal:".to_owned());
    lines.push(format!("  export KELP_ENDPOINTS={}", cluster.endpoints()));
    lines.push(format!("  {program} put greeting 'hello, kelp'"));
    lines.push(format!("  {program} get greeting"));
    let first = cluster.nodes.first().filter(|_| topology.shards.is_some());
    if let Some(address) = first.and_then(|node| topology.cluster_address(node)) {
        lines.push(format!("  redis-cli -c -u redis://{address} get greeting"));
        lines.push(format!("  {program} shard list"));
    }
    lines.push(format!("  {program} status"));
    lines.push(format!(
        "  {program} dev node kill {} --dir {}",
        leaders.first().unwrap_or(&1),
        layout.root().display()
    ));
    lines.push("stop the cluster with Ctrl-C".to_owned());
    lines.join("\n") + "\n"
}

/// The name under which this binary was invoked.
fn program() -> String {
    let path = std::env::args_os().next().map(PathBuf::from);
    path.map_or_else(|| "kelp".to_owned(), |path| path.display().to_string())
}
