//! Creates or resumes a development cluster (directory, certificates, ports) and supervises it.

mod banner;
mod certificates;
mod directory;
mod memory;
mod resume;
mod topology;

use std::io;
use std::path::Path;
use std::time::Duration;

use banner::Banner;
use certificates::certify;
use directory::ClusterDir;
pub(crate) use directory::Place;
use kelp_command::{Exit, Failure, files, terminal};
use kelp_seams::OsRng;
use kelp_server::process::workers_per_node;
use resume::resume;
pub(crate) use topology::{Topology, TopologyOptions};

use super::cluster_file::{CLUSTER_FILE, ClusterFile, ClusterNode};
use super::http::ConsolePort;
use super::layout::Layout;
use super::monitoring::Monitoring;
use super::ports;
use super::ports::NodePorts;
use super::signals::Signals;
use super::supervisor::{Started, Supervisor};

/// Electing takes a second; re-applying a long log after a restart takes more.
pub(super) const READY_DEADLINE: Duration = Duration::from_mins(1);
/// The fewest nodes of which one may fail.
const NODES_DEFAULT: u16 = 3;
/// More nodes than a cluster of voters should have.
pub(crate) const NODES_MAX: u16 = 9;
/// The default base port.
pub(crate) const BASE_PORT: u16 = 4800;
/// The default first Redis port.
pub(crate) const RESP_PORT: u16 = 6379;
/// Attempts with new free ports, in case another process takes one before the node binds it.
const FREE_PORT_ATTEMPTS: u32 = 4;

/// The options of `kelp dev`.
#[derive(Clone, Debug)]
pub(crate) struct DevOptions {
    /// The number of nodes; by default that of the existing cluster, or three.
    pub(crate) nodes: Option<u16>,
    pub(crate) place: Place,
    /// The first port; 0 for any free ones.
    pub(crate) base_port: Option<u16>,
    /// The first Redis port; 0 for any free ones.
    pub(crate) resp_port: Option<u16>,
    /// Delete the cluster that is in the directory first.
    pub(crate) is_fresh: bool,
    /// Start killed nodes again.
    pub(crate) restart: bool,
}

/// Runs a development cluster until a signal ends it.
///
/// # Errors
/// `Usage` for options that do not fit the directory, `Unavailable` for taken ports, `Refused` for
/// a directory that is in use or a node that does not start.
pub(crate) async fn run(options: &DevOptions, wanted: TopologyOptions) -> Result<Exit, Failure> {
    let mut signals = Signals::new().map_err(|error| io_failure(Path::new("/"), &error))?;
    let cluster_dir = ClusterDir::open(&options.place)?;
    cluster_dir.wait_for_earlier_nodes().await?;
    if options.is_fresh {
        cluster_dir.clear()?;
    }
    let outcome = run_in(&cluster_dir.layout, options, wanted, &mut signals).await;
    // After a failure the logs are worth reading; before the first start there are none.
    let has_logs = files::exists(&cluster_dir.layout.root().join(CLUSTER_FILE));
    cluster_dir.close(outcome.is_err() && has_logs);
    outcome
}

async fn run_in(
    layout: &Layout,
    options: &DevOptions,
    wanted: TopologyOptions,
    signals: &mut Signals,
) -> Result<Exit, Failure> {
    let root = layout.root();
    let existing = ClusterFile::read(root).map_err(|error| io_failure(root, &error))?;
    let has_any_ports = existing.is_none() && ports::are_any(options.base_port, options.resp_port);
    let mut attempts_left = if has_any_ports { FREE_PORT_ATTEMPTS } else { 1 };
    let (mut cluster, mut topology) = match existing {
        Some(cluster) => wanted.resume(layout, cluster, options)?,
        None => wanted.create(layout, options)?,
    };
    loop {
        let count = cluster.nodes.len();
        attempts_left -= 1;
        let supervisor = Supervisor::new(cluster, layout, options.restart, topology)?;
        if let Some(exit) = supervise(supervisor, options, signals, attempts_left > 0).await? {
            return Ok(exit);
        }
        forget(layout, count)?;
        (cluster, topology) = wanted.create(layout, options)?;
    }
}

/// What `kelp verify` needs of its cluster.
#[derive(Clone, Copy)]
pub(crate) struct TestCluster {
    pub(crate) will_split: bool,
    /// Whether the nodes with even ids get `resp_outage = "errors"`.
    pub(crate) mixes_outages: bool,
}

/// Creates a cluster on free ports in the new directory `root`, and returns when it serves.
pub(crate) async fn start_new(
    root: &Path,
    count: u16,
    kind: TestCluster,
    signals: &mut Signals,
) -> Result<Supervisor, Failure> {
    let options = DevOptions {
        nodes: Some(count),
        place: Place::Kept(root.to_owned()),
        base_port: Some(0),
        resp_port: None,
        is_fresh: false,
        restart: false,
    };
    let layout = ClusterDir::open(&options.place)?.layout;
    let mut topology = if kind.will_split {
        Topology::for_later_splits(count)
    } else {
        Topology::default()
    };
    topology.mixes_outages = kind.mixes_outages;
    let mut attempts_left = FREE_PORT_ATTEMPTS;
    loop {
        attempts_left -= 1;
        let mut supervisor = Supervisor::new(create(&layout, &options)?, &layout, false, topology)?;
        let failure = match supervisor.start_all(signals, READY_DEADLINE).await {
            Ok(Started::Ready { .. }) => return Ok(supervisor),
            Ok(Started::PortTaken(_)) if attempts_left > 0 => None,
            Ok(Started::Ended(exit)) => Some(Signals::failure_of(exit)),
            Ok(Started::PortTaken(failure)) | Err(failure) => Some(failure),
        };
        supervisor
            .stop_all(signals)
            .await
            .map_err(|error| io_failure(root, &error))?;
        failure.map_or_else(|| forget(&layout, count.into()), Err)?;
    }
}

/// Removes a cluster that never served, to recreate it on other ports. Its node directories were
/// new or empty when this process started.
fn forget(layout: &Layout, count: usize) -> Result<(), Failure> {
    for id in (1..).take(count) {
        let path = layout.node(id);
        files::remove_directory(&path).map_err(|error| io_failure(&path, &error))?;
    }
    files::remove(&layout.root().join(CLUSTER_FILE))
        .map_err(|error| io_failure(layout.root(), &error))
}

/// Starts the nodes, announces readiness, supervises them until a signal, then stops them. With
/// `may_retry`, a port that was taken is no failure, and the result is `None`.
async fn supervise(
    mut supervisor: Supervisor,
    options: &DevOptions,
    signals: &mut Signals,
    may_retry: bool,
) -> Result<Option<Exit>, Failure> {
    let outcome = match supervisor.start_all(signals, READY_DEADLINE).await {
        Ok(Started::Ready { leaders }) => serve(&mut supervisor, options, &leaders, signals)
            .await
            .map(Some),
        Ok(Started::Ended(exit)) => Ok(Some(exit)),
        Ok(Started::PortTaken(_)) if may_retry => Ok(None),
        Ok(Started::PortTaken(failure)) | Err(failure) => Err(failure),
    };
    let stopped = supervisor.stop_all(signals).await;
    stopped.map_err(|error| supervisor.io_failure(&error))?;
    outcome
}

/// Serves the console and supervises a ready cluster until a signal. The console's port is opened
/// last, so that it never takes one that a node needs.
async fn serve(
    supervisor: &mut Supervisor,
    options: &DevOptions,
    leaders: &[u16],
    signals: &mut Signals,
) -> Result<Exit, Failure> {
    let layout = &supervisor.layout.clone();
    let wanted = supervisor.cluster().nodes.first().and_then(|node| {
        let client = ports_of(node)?.client;
        ports::console(node.id, client)
    });
    let (console, orders) = ConsolePort::open(wanted, layout, &supervisor.overview).await?;
    let monitoring = Monitoring::new(layout, wanted.unwrap_or(BASE_PORT + ports::CONSOLE_STEP));
    match monitoring.write() {
        Ok(()) => supervisor.monitoring = Some(monitoring),
        Err(error) => terminal::message(format!("no files for Prometheus and Grafana: {error}")),
    }
    supervisor.publish_console(&console.url)?;
    let banner = Banner {
        cluster: supervisor.cluster(),
        layout,
        topology: supervisor.topology,
        leaders,
        console_url: &console.url,
        monitoring: supervisor.monitoring.as_ref(),
        is_temporary: options.place == Place::Temporary,
    };
    banner.print()?;
    supervisor.run(signals, orders).await
}

fn ports_of(node: &ClusterNode) -> Option<NodePorts> {
    let port = |address: &str| address.strip_prefix("127.0.0.1:")?.parse().ok();
    Some(NodePorts {
        client: port(&node.client)?,
        peer: port(&node.peer)?,
        http: port(&node.http)?,
        resp: match &node.resp {
            Some(address) => Some(port(address)?),
            None => None,
        },
    })
}

/// Creates a cluster without shards.
fn create(layout: &Layout, options: &DevOptions) -> Result<ClusterFile, Failure> {
    let count = options.nodes.unwrap_or(NODES_DEFAULT);
    commit(layout, prepare(layout, options, count)?)
}

/// Allocates ports, certificates and directories for `count` nodes.
fn prepare(layout: &Layout, options: &DevOptions, count: u16) -> Result<ClusterFile, Failure> {
    let rng = rng()?;
    let (mut ports, resp_default) = match options.base_port.unwrap_or(BASE_PORT) {
        0 => (ports::any_free(count, &rng)?, 0),
        base => (ports::from_base(base, count)?, RESP_PORT),
    };
    ports::add_resp(&mut ports, options.resp_port.unwrap_or(resp_default), &rng)?;
    ports::check_free(&ports)?;
    let authority =
        certify(layout, count, &rng).map_err(|error| Failure::caused(Exit::Refused, &error))?;
    let mut nodes = Vec::new();
    for (id, ports) in (1..=count).zip(ports) {
        create_empty(&layout.node(id))?;
        nodes.push(ClusterNode::new(id, ports, layout));
    }
    Ok(ClusterFile {
        cluster_id: authority.cluster().to_string(),
        nodes,
        console: None,
    })
}

/// Writes `cluster.json`, the last step of creating a cluster.
fn commit(layout: &Layout, cluster: ClusterFile) -> Result<ClusterFile, Failure> {
    cluster
        .write(layout.root())
        .map_err(|error| io_failure(layout.root(), &error))?;
    Ok(cluster)
}

/// Creates a node's directory, or accepts an empty one from an interrupted start. Refuses one with
/// data, whose `cluster.json` must have been lost.
fn create_empty(path: &Path) -> Result<(), Failure> {
    files::create_directory(path).map_err(|error| io_failure(path, &error))?;
    let names = files::list(path).map_err(|error| io_failure(path, &error))?;
    if names.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "{} holds the data of an earlier cluster whose {CLUSTER_FILE} is gone: bring it back, \
         delete the rest with --fresh, or choose another --dir",
        path.display()
    )))
}

/// The child's arguments for `kelp start`.
pub(crate) fn arguments(
    layout: &Layout,
    node: &ClusterNode,
    cluster: &ClusterFile,
    topology: Topology,
) -> Result<Vec<String>, Failure> {
    let mut arguments = Vec::new();
    let mut add = |flag: &str, value: String| {
        arguments.push(format!("--{flag}"));
        arguments.push(value);
    };
    add("dir", node.data_dir.display().to_string());
    add("certs", layout.node_certs(node.id).display().to_string());
    add("name", node.name.clone());
    add("client", node.client.clone());
    add("peer", node.peer.clone());
    add("http", node.http.clone());
    if let Some(resp) = &node.resp {
        add("resp", resp.clone());
    }
    for (flag, address) in topology.optional_listeners(layout, node, cluster)? {
        add(flag, address);
    }
    if topology.mixes_outages && node.id.is_multiple_of(2) {
        add("resp-outage", "errors".to_owned());
    }
    if cluster.nodes.len() > 1 {
        add("workers", workers_per_node(cluster.nodes.len()).to_string());
    }
    if let Some(part) = memory::part_of_each(cluster.nodes.len()) {
        add("memory", part);
    }
    if let Some(shards) = topology.shards.filter(|shards| !shards.is_founder(node)) {
        let peers = shards.join_peers(node, cluster);
        if !peers.is_empty() {
            add("join", peers.join(","));
        }
        return Ok(arguments);
    }
    let is_listed = |node: &&ClusterNode| topology.shards.is_none_or(|all| all.is_founder(node));
    for member in cluster.nodes.iter().filter(is_listed) {
        let ClusterNode { id, name, .. } = member;
        let (peer, client, http) = (&member.peer, &member.client, &member.http);
        let text = format!("id={id},name={name},peer={peer},client={client},http={http}");
        add("member", text);
    }
    Ok(arguments)
}

pub(crate) fn rng() -> Result<OsRng, Failure> {
    OsRng::open().map_err(|error| io_failure(Path::new("/dev/urandom"), &error))
}

pub(crate) fn io_failure(path: &Path, error: &io::Error) -> Failure {
    Failure::file(Exit::Refused, path, error)
}

#[cfg(test)]
mod tests;
