//! Nodes in one process.
//!
//! The methods block. A test that awaits a [`Client`] may call them too, if its runtime has a worker
//! thread.

mod node;
mod options;
mod waiting;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::certs::{Authority, Bundle, NodeRequest, node_name};
use kelp_admin::status_report::StatusReport;
use kelp_client::{Client, ClientError, Login, RequestOptions, Status, Tls};
use kelp_raft::RestoreError;
use kelp_seams::{OsRng, SystemClock};
use kelp_server::node::{NodeAddresses, NodeOptions, StartError, resident_memory};
use kelp_server::security::tls::{ClientAuth, PortTls, TlsMaterial, default_provider};
use kelp_state::{ClusterId, Member, NodeId};
use kelp_storage::seams::RealFs;
use kelp_storage::{BackupFolder, OpenError};
use kelp_test_kit::Kelp;
use tempfile::TempDir;
use tokio::task::block_in_place;

use crate::holding_executor::HoldingExecutor;
use crate::raw::metric;
use crate::socket::client_config;
use crate::terminal::program;

pub(crate) use kelp_test_kit::free_address;
pub(crate) use node::{TestNode, flip_bit};
pub(crate) use options::ClusterOptions;
pub(crate) use waiting::{TIMEOUT, block_on, eventually, eventually_async, runtime, wait_until};

/// A cluster of test nodes. Its directory is removed on drop.
pub(crate) struct TestCluster {
    pub(crate) nodes: Vec<TestNode>,
    directory: TempDir,
    pub(crate) authority: Authority,
    members: BTreeMap<NodeId, Member>,
    /// A change holds for the nodes that start later.
    pub(crate) options: ClusterOptions,
    /// The certificates with which the first nodes start, if the test has its own. Their ports are
    /// then those of `kelp start` on loopback.
    pub(crate) materials: Vec<TlsMaterial>,
}

/// The nodes' disk reserve.
const DISK_FREE_MIN: u64 = 1 << 20;

fn member(id: u16) -> (NodeId, Member) {
    let address = || free_address().to_string();
    let member = Member {
        name: format!("n{id}"),
        peer: address(),
        client: address(),
        http: address(),
        voter: true,
        ..Member::default()
    };
    (NodeId::new(id), member)
}

pub(crate) fn rng() -> OsRng {
    OsRng::open().expect("the system has randomness")
}

impl TestCluster {
    /// Starts `count` nodes and waits until one leads and all know it.
    pub(crate) fn start(count: u16) -> Self {
        Self::configured(count, |_| {})
    }

    /// The same with options that differ from the defaults.
    pub(crate) fn configured(count: u16, change: impl FnOnce(&mut ClusterOptions)) -> Self {
        let cluster = Self::start_with(count, ClusterOptions::with(change));
        cluster.wait_for_leader();
        cluster
    }

    /// Starts `count` nodes and waits until their ports are open.
    pub(crate) fn start_with(count: u16, options: ClusterOptions) -> Self {
        Self::start_certified(count, options, Vec::new())
    }

    /// The same, with the test's own certificates for cluster 0707….
    pub(crate) fn start_certified(
        count: u16,
        options: ClusterOptions,
        materials: Vec<TlsMaterial>,
    ) -> Self {
        let mut cluster = Self::prepare(ClusterId::new([7; 16]), count, options);
        cluster.materials = materials;
        let mut nodes = cluster.nodes.iter_mut();
        if let Some(hidden) = nodes.find(|node| Some(node.id.get()) == options.hidden) {
            hidden.other_member = Some(Member {
                client: free_address().to_string(),
                ..hidden.member.clone()
            });
            cluster.members.insert(hidden.id, hidden.advertised());
        }
        cluster.start_all();
        cluster
    }

    /// Makes a cluster of `count` nodes that do not run yet.
    pub(crate) fn prepare(id: ClusterId, count: u16, options: ClusterOptions) -> Self {
        let authority = Authority::generate(id, &SystemClock::new(), &rng());
        let mut cluster = Self {
            nodes: Vec::new(),
            directory: tempfile::tempdir().expect("a temporary directory can be made"),
            authority: authority.expect("keys can be made"),
            members: (1..=count).map(member).collect(),
            options,
            materials: Vec::new(),
        };
        for (id, member) in cluster.members.clone() {
            cluster.prepare_node(id, member);
        }
        cluster
    }

    /// Makes a node that does not run yet.
    fn prepare_node(&mut self, id: NodeId, member: Member) -> usize {
        let node = TestNode::new(id, member, self.directory.path(), self.options);
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Prepares a new node with its own certificate and directory, seeded with the first node.
    pub(crate) fn newcomer(&mut self, id: u16) -> usize {
        self.newcomer_at(id, 0)
    }

    /// The same, joining at the node at `known`.
    pub(crate) fn newcomer_at(&mut self, id: u16, known: usize) -> usize {
        let (id, member) = member(id);
        let at = self.prepare_node(id, member);
        self.nodes[at].seeds = Some(vec![self.nodes[known].member.peer.clone()]);
        at
    }

    /// Switches to a new CA, which the existing nodes do not trust.
    pub(crate) fn change_authority(&mut self) {
        let cluster = ClusterId::new([8; 16]);
        let authority = Authority::generate(cluster, &SystemClock::new(), &rng());
        self.authority = authority.expect("keys can be made");
    }

    /// Starts a node that is not running.
    pub(crate) fn start_node(&mut self, at: usize) {
        self.launch_when_free(at).expect("the node starts");
    }

    /// Starts all nodes, none of which is running.
    pub(crate) fn start_all(&mut self) {
        (0..self.nodes.len()).for_each(|at| self.start_node(at));
    }

    /// Starts a node that must not serve, and returns why it does not.
    pub(crate) fn start_refused(&mut self, at: usize) -> String {
        match self.launch_when_free(at) {
            Err(error) => error.to_string(),
            Ok(()) => self.wait_for_failure(at),
        }
    }

    /// Waits for a node to fail, shuts it down and returns the reason.
    pub(crate) fn wait_for_failure(&mut self, at: usize) -> String {
        self.nodes[at].wait_for_failure()
    }

    /// A place for a backup, which is removed with the cluster.
    pub(crate) fn backup_folder(&self) -> BackupFolder {
        BackupFolder::new(Arc::new(RealFs), &self.backup_path())
    }

    pub(crate) fn backup_path(&self) -> PathBuf {
        self.directory.path().join("backup")
    }

    /// Stops the first node, and makes it the first node of another cluster with a backup's data.
    pub(crate) fn replace_by(&mut self, backup: &BackupFolder) -> Result<(), RestoreError> {
        self.stop(0);
        self.change_authority();
        self.nodes[0].restore(backup, self.authority.cluster())
    }

    /// A node's certificates, and the TLS of its client, Redis and HTTP ports.
    fn tls(&self, at: usize) -> (TlsMaterial, [PortTls; 3]) {
        if let Some(material) = self.materials.get(at) {
            let port = || PortTls::with_logins(material, &[], true).expect("usable bundle");
            return (
                material.clone(),
                [port(), port().with_tls12(), port().with_tls12()],
            );
        }
        let clock = SystemClock::new();
        let bundle = self.node_certificate(at);
        let material = TlsMaterial::from_bundle(&bundle, default_provider(), Arc::new(clock))
            .expect("usable bundle");
        let client_tls = if self.options.tls_only {
            PortTls::new(&material, ClientAuth::Required, &[], false).expect("usable bundle")
        } else if self.options.logins {
            PortTls::with_logins(&material, &[], true).expect("usable bundle")
        } else {
            PortTls::plaintext()
        };
        let http_tls = PortTls::with_logins(&material, &[], !self.options.is_http_public);
        let http_tls = http_tls.expect("usable bundle");
        (material, [client_tls.clone(), client_tls, http_tls])
    }

    /// A kill does not end this process, so the node's threads hold its directory a little longer.
    fn launch_when_free(&mut self, at: usize) -> Result<(), StartError> {
        let was_killed = std::mem::take(&mut self.nodes[at].was_killed);
        eventually(|| match block_in_place(|| self.launch(at)) {
            Err(StartError::Directory(OpenError::Locked { .. })) if was_killed => None,
            result => Some(result),
        })
    }

    fn launch(&mut self, at: usize) -> Result<(), StartError> {
        let test_node = &self.nodes[at];
        let (material, [client_tls, resp_tls, http_tls]) = self.tls(at);
        let address = |text: &str| text.parse().expect("members have socket addresses here");
        let addresses = NodeAddresses {
            client: address(&test_node.member.client),
            peer: address(&test_node.member.peer),
            http: address(&test_node.member.http),
            resp: Some(address(&test_node.resp)),
        };
        let (cluster, directory) = (self.authority.cluster(), test_node.directory.clone());
        let options = NodeOptions {
            members: match test_node.seeds {
                Some(_) => BTreeMap::new(),
                None => self.members.clone(),
            },
            advertised: Some(test_node.advertised()),
            seeds: test_node.seeds.clone().unwrap_or_default(),
            telemetry: self.options.telemetry,
            client_tls,
            resp_tls,
            http_tls,
            limits: self.options.limits,
            database: self.options.database(),
            disk_free_min: DISK_FREE_MIN,
            snapshot_bytes_per_second: self.options.snapshot_bytes_per_second(),
            features: self.options.features(),
            memory: resident_memory,
            memory_bytes: self.options.memory_bytes,
            frame_time_max: self.options.frame_seconds.map(Duration::from_secs),
            resp_outage: self.options.resp_outage,
            http_names: vec!["console.example".to_owned()],
            console: Some(kelp_console::open),
            ..NodeOptions::new(test_node.id, cluster, directory, addresses, material)
        };
        self.nodes[at].start(options)
    }

    /// Restarts a node with an executor that the test can hold.
    pub(crate) fn restart_holdable(&mut self, at: usize) -> Arc<HoldingExecutor> {
        let executor = Arc::new(HoldingExecutor::new(Arc::new(SystemClock::new())));
        self.stop(at);
        self.nodes[at].executor = Some(Arc::clone(&executor));
        self.start_node(at);
        executor
    }

    /// Stops a node abruptly.
    pub(crate) fn kill(&mut self, at: usize) {
        self.nodes[at].kill();
    }

    /// Stops a node gracefully.
    pub(crate) fn stop(&mut self, at: usize) {
        self.nodes[at].stop(Duration::from_secs(5));
    }

    /// Stops a node gracefully and starts it again.
    pub(crate) fn restart(&mut self, at: usize) {
        self.stop(at);
        self.start_node(at);
    }

    /// Stops all nodes gracefully, one after the other.
    pub(crate) fn stop_all(&mut self) {
        self.stop_together(0..self.nodes.len());
    }

    /// Stops a majority of idle nodes. The last leader looks for a successor for half of the grace
    /// period, so that is short.
    pub(crate) fn stop_together(&mut self, nodes: impl Iterator<Item = usize>) {
        nodes.for_each(|at| self.nodes[at].stop(Duration::from_millis(400)));
    }

    /// Runs `kelp` against the first node, in a new folder. Only a hang reaches its timeout.
    pub(crate) fn kelp(&self) -> Kelp {
        let kelp = program().with_long_timeout();
        kelp.with_endpoints(&self.nodes[0].member.client)
    }

    /// Writes `key` through a node.
    pub(crate) fn put(&self, at: usize, key: &str) {
        block_on(self.client(at).put(key, "v")).expect("executed");
    }

    /// Writes `key` through a node, in `count` log entries.
    pub(crate) fn put_often(&self, at: usize, key: &str, count: u64) {
        let client = self.client(at);
        block_on(async {
            for _ in 0..count {
                client.put(key, "v").await.expect("executed");
            }
        });
    }

    /// Reads through a node whether `key` exists.
    pub(crate) fn has(&self, at: usize, key: &str) -> bool {
        let found = block_on(self.client(at).get(key));
        found.expect("served").is_some()
    }

    /// A client of one node only.
    pub(crate) fn client(&self, at: usize) -> Client {
        self.client_of([at], true)
    }

    /// A client that knows these nodes, and sends writes again when it may. Only a hang reaches
    /// its timeout.
    pub(crate) fn client_of(
        &self,
        nodes: impl IntoIterator<Item = usize>,
        exactly_once: bool,
    ) -> Client {
        let nodes = nodes.into_iter();
        Client::builder()
            .endpoints(nodes.map(|at| self.nodes[at].member.client.clone()))
            .exactly_once(exactly_once)
            .timeout(TIMEOUT)
            .build()
            .expect("valid endpoints")
    }

    /// A client of the first node that logs in with a password.
    pub(crate) fn client_as(&self, user: &str, password: &str) -> Client {
        let [user, password] = [user, password].map(str::to_owned);
        let builder = Client::builder().endpoints([&self.nodes[0].member.client]);
        builder.login(Login { user, password }).build().unwrap()
    }

    /// A new certificate of a node.
    pub(crate) fn node_certificate(&self, at: usize) -> Bundle {
        let (clock, request) = (SystemClock::new(), NodeRequest::local(self.nodes[at].id));
        let bundle = self.authority.issue_node(&request, &clock, &rng());
        bundle.expect("the request is valid")
    }

    /// A new client certificate.
    pub(crate) fn certificate(&self, name: &str) -> Bundle {
        let (clock, lifetime) = (SystemClock::new(), Duration::from_hours(1));
        let bundle = self.authority.issue_client(name, lifetime, &clock, &rng());
        bundle.expect("the name is valid")
    }

    /// The TLS of a client that connects to a node and shows `own`.
    pub(crate) fn client_tls(&self, at: usize, own: Option<&Bundle>) -> Tls {
        let own = own.map(|own| [&*own.certificate_pem, &*own.key_pem]);
        let name = node_name(self.authority.cluster(), self.nodes[at].id);
        let authority = self.authority.certificate_pem();
        Tls {
            config: client_config(rustls::DEFAULT_VERSIONS, authority, own),
            server_name: Some(name.try_into().unwrap()),
        }
    }

    /// The value of a metric of a node.
    pub(crate) fn metric(&self, at: usize, name: &str) -> u64 {
        metric(&self.nodes[at].member.http, name)
    }

    /// A node's status report.
    pub(crate) fn report(&self, at: usize) -> Result<StatusReport, ClientError> {
        let text = block_on(self.client(at).status())?;
        Ok(StatusReport::decode(text.as_bytes()).expect("a node's report is valid"))
    }

    /// Waits for a report of a node that satisfies the predicate.
    pub(crate) fn report_when(
        &self,
        at: usize,
        holds: impl Fn(&StatusReport) -> bool,
    ) -> StatusReport {
        eventually(|| self.report(at).ok().filter(&holds))
    }

    /// The indices of the leader and of the two followers in a cluster of three.
    pub(crate) fn roles(&self) -> [usize; 3] {
        let leader = self.wait_for_leader();
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// The index of the leader, once all running nodes agree on it.
    pub(crate) fn wait_for_leader(&self) -> usize {
        let leader = eventually(|| {
            let mut leaders = Vec::new();
            for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].is_running()) {
                let report = self.report(at).ok()?;
                leaders.push(report.leader.filter(|_| report.applied.is_some())?);
            }
            leaders.dedup();
            (leaders.len() == 1).then(|| leaders[0])
        });
        self.nodes
            .iter()
            .position(|node| node.id.get() == leader)
            .expect("the leader is a member")
    }
}

#[track_caller]
pub(crate) fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text:?}");
}

/// Asserts the status of a refusal, and a part of its message.
#[track_caller]
pub(crate) fn assert_refused<T: Debug>(
    result: Result<T, ClientError>,
    expected: Status,
    part: &str,
) {
    match result {
        Err(ClientError::Refused { status, message }) => {
            assert_eq!(status, expected, "{message}");
            assert_has(&message, part);
        }
        other => panic!("expected a refusal, got {other:?}"),
    }
}

/// Options for a request that may take long.
pub(crate) fn long_timeout() -> RequestOptions {
    RequestOptions {
        timeout: Some(TIMEOUT),
        ..RequestOptions::default()
    }
}
