//! `kelp dev node add`: adds a member to a running development cluster. The supervisor then starts
//! it from a description file in the node's directory.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

use kelp_admin::certs::{Authority, NodeRequest};
use kelp_client::RequestOptions;
use kelp_command::{Exit, Failure, files, terminal};
use kelp_seams::SystemClock;
use kelp_server::ports::services::members::{
    ChangeDone, ChangeRequest, RequestedChange, RequestedMember,
};
use kelp_state::NodeId;

use super::cluster::{NODES_MAX, io_failure, rng};
use super::cluster_file::{ClusterFile, ClusterNode};
use super::control::Order;
use super::layout::Layout;
use super::ports::NodePorts;
use super::shards::{DevShards, SHARDED_NODES_MAX};
use super::{control, ports};
use crate::base::ClientArgs;
use crate::base::connection::Target;
use crate::cluster::join::Join;
use crate::cluster::shard::routing::ShardChoice;
use crate::cluster::shard::split::Plan;

/// A description is a few hundred bytes.
const DESCRIPTION_BYTES_MAX: u64 = 64 << 10;

/// Far longer than a node takes to open its ports, or an election.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Adds a node to a shard of the cluster in `directory` and starts it. It becomes a voter once caught up.
///
/// # Errors
/// `Unavailable` without a supervisor or a leader; `Refused` if the cluster rejects the change.
pub(super) async fn add_to_shard(
    directory: &Path,
    choice: ShardChoice,
) -> Result<ClusterNode, Failure> {
    let cluster = control::running_cluster(directory)?;
    // The supervisor may have another working directory.
    let layout =
        Layout::new(&files::absolute(directory).map_err(|error| io_failure(directory, &error))?);
    let node = prepare_node(&layout, &cluster, choice).await?;
    control::deliver(directory, Order::Adopt, node.id).await?;
    Ok(node)
}

/// The most nodes that the cluster may have.
pub(super) fn nodes_max(layout: &Layout) -> Result<u16, Failure> {
    Ok(DevShards::read(layout)?.map_or(NODES_MAX, |_| SHARDED_NODES_MAX))
}

/// Adds a member, and writes all that the supervisor needs to adopt it.
pub(crate) async fn prepare_node(
    layout: &Layout,
    cluster: &ClusterFile,
    choice: ShardChoice,
) -> Result<ClusterNode, Failure> {
    let nodes_max = nodes_max(layout)?;
    if cluster.nodes.len() >= usize::from(nodes_max) {
        let message = format!("the cluster has {nodes_max} nodes, the most on one machine");
        return Err(Failure::refused(message));
    }
    let ports = next_ports(cluster).map_or_else(|| free_ports(1).map(|ports| ports[0]), Ok)?;
    describe(
        layout,
        add_member(layout, cluster, choice, ports).await?,
        ports,
    )
}

/// Like [`prepare_node`], for the `count` new nodes of a split of `shard`.
pub(crate) async fn prepare_split(
    layout: &Layout,
    target: &Target,
    shard: u32,
    count: usize,
) -> Result<(Plan, Vec<ClusterNode>), Failure> {
    let ports = free_ports(count.try_into().unwrap_or(NODES_MAX))?;
    let members = ports.iter().copied().map(member_at).collect();
    let plan = Plan::request(target, shard, None, members, None).await?;
    let nodes = plan
        .nodes
        .iter()
        .zip(ports)
        .map(|(node, ports)| describe(layout, node.id, ports));
    let nodes = nodes.collect::<Result<_, _>>()?;
    Ok((plan, nodes))
}

fn free_ports(count: u16) -> Result<Vec<NodePorts>, Failure> {
    let rng = rng()?;
    let found = ports::any_free(count, &rng)
        .and_then(|mut ports| ports::add_resp(&mut ports, 0, &rng).map(|()| ports));
    found.map_err(|error| Failure::unavailable(error.to_string()))
}

fn member_at(ports: NodePorts) -> RequestedMember {
    RequestedMember {
        name: String::new(),
        peer: ports::address(ports.peer),
        client: ports::address(ports.client),
        http: ports::address(ports.http),
    }
}

/// Writes the certificate and the description of a new node.
fn describe(layout: &Layout, id: u16, ports: NodePorts) -> Result<ClusterNode, Failure> {
    let (request, rng) = (NodeRequest::local(NodeId::new(id)), rng()?);
    Authority::open(&layout.authority())
        .and_then(|authority| authority.issue_node(&request, &SystemClock::new(), &rng))
        .and_then(|bundle| bundle.replace(&layout.node_certs(id)))
        .map_err(|error| Failure::caused(Exit::Refused, &error))?;
    let node = ClusterNode::new(id, ports, layout);
    let path = layout.node(id);
    files::create_directory(&path).map_err(|error| io_failure(&path, &error))?;
    let description = serde_json::to_vec(&node).expect("names, numbers and paths always encode");
    files::write_atomically(&layout.description(id), &description)
        .map_err(|error| io_failure(&path, &error))?;
    Ok(node)
}

/// The ports that follow those of the nodes, if they are free and no node that is down has them.
fn next_ports(cluster: &ClusterFile) -> Option<NodePorts> {
    let port = |address: &str| address.rsplit_once(':')?.1.parse::<u16>().ok();
    let first = cluster.nodes.first()?;
    let steps = cluster.nodes.iter().map(|node| node.id).max()? + 1 - first.id;
    let mut ports = ports::from_base(port(&first.client)?, steps + 1)
        .ok()?
        .pop()?;
    ports.resp = Some(port(first.resp.as_deref()?)?.checked_add(steps)?);
    let used = cluster.nodes.iter().flat_map(|node| {
        [&node.client, &node.peer, &node.http]
            .into_iter()
            .chain(&node.resp)
    });
    let is_unused = used
        .filter_map(|address| port(address))
        .all(|used| !ports.all().any(|own| own == used));
    (is_unused && ports::are_distinct(&[ports]) && ports::check_free(&[ports]).is_ok())
        .then_some(ports)
}

/// On a terminal, shows how far an added node has caught up, until it is a voter.
pub(crate) async fn show_join(
    directory: &Path,
    node: &ClusterNode,
    choice: ShardChoice,
) -> Result<(), Failure> {
    if !io::stderr().is_terminal() {
        return Ok(());
    }
    let followed = async {
        let cluster = control::running_cluster(directory)?;
        let bundle = Layout::new(directory).node_certs(node.id);
        let target = ClientArgs::resolve_bundle(cluster.endpoints(), bundle)?;
        let join = Join {
            node: node.id,
            stays_learner: false,
            silence_max: Some(SILENCE_MAX),
        };
        join.wait(&choice.target(&target, None).await?).await
    };
    // The node has been added, so the exit code is the same as without a terminal.
    match followed.await {
        Ok(()) => terminal::message(format!("node {} has joined", node.id)),
        Err(failure) => terminal::message(failure),
    }
    Ok(())
}

/// Adds the member to the cluster and returns its id.
async fn add_member(
    layout: &Layout,
    cluster: &ClusterFile,
    choice: ShardChoice,
    ports: NodePorts,
) -> Result<u16, Failure> {
    // The certificate of a member is an administrator also after `kelp auth enable`.
    let Some(running) = cluster.nodes.iter().find(|node| node.pid.is_some()) else {
        let text = "no node runs: start them with `kelp dev node start`";
        return Err(Failure::unavailable(text));
    };
    let bundle = layout.node_certs(running.id);
    let all = ClientArgs::resolve_bundle(cluster.endpoints(), bundle)?;
    let client = choice.target(&all, None).await?.client()?;
    let request = ChangeRequest {
        expected: None,
        change: RequestedChange::Add {
            id: None,
            member: member_at(ports),
            stays_learner: false,
            join_within_ms: None,
        },
    };
    let options = RequestOptions::default();
    let reply = client.change_members(&request.encode(), &options).await?;
    let done = ChangeDone::decode(&reply);
    done.map(|done| done.id)
        .map_err(|error| Failure::caused(Exit::Refused, &error))
}

/// Reads the description of an added node.
pub(crate) fn described(layout: &Layout, id: u16) -> Result<ClusterNode, String> {
    let bytes = files::read(&layout.description(id), DESCRIPTION_BYTES_MAX);
    let bytes = bytes.map_err(|error| error.to_string())?;
    serde_json::from_slice(&bytes).map_err(|error| error.to_string())
}
