//! Nodes in one process.
//!
//! The methods block. A test that awaits a [`Client`] may call them too, if its runtime has a worker
//! thread.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use kelp_client::{Client, ClientError, Login, RequestOptions, Status, Tls, Transport as _};
use kelp_node::certs::{Authority, Bundle, NodeRequest, node_name};
use kelp_node::features::KNOWN_FEATURES;
use kelp_node::node::{
    EntryLimits, Node, NodeExtras, NodeLimits, NodeNetwork, NodeOptions, RedisListener, StartError,
    TelemetryMode, database_options, resident_memory,
};
use kelp_node::status_report::StatusReport;
use kelp_node::tls::{ClientAuth, PortTls, TlsMaterial, default_provider};
use kelp_raft::{
    ClusterId, Deadline, GroupId, LogRetention, Member, NewCluster, NodeId, RestoreError,
    SNAPSHOT_BYTES_PER_SECOND, StampMillis, Survivor, Timing,
};
use kelp_seams::{OsRng, SystemClock, ThreadExecutor};
use kelp_storage::{BackupFolder, Database, DatabaseOptions, RealFs, Renewal, Seams, WriteBatch};
use kelp_test_kit::Kelp;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::block_in_place;

use crate::holding_executor::HoldingExecutor;
use crate::limited_fs::LimitedFs;
use crate::links::TestTransport;
use crate::raw::metric;
use crate::socket::client_config;
use crate::terminal::program;

pub(crate) use kelp_test_kit::free_address;

/// Long enough that only a hang reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A node on its own runtime, so that all its tasks can be killed together.
pub(crate) struct TestNode {
    pub(crate) id: NodeId,
    pub(crate) member: Member,
    pub(crate) transport: TestTransport,
    /// The Redis address.
    pub(crate) resp: String,
    /// The address for Redis Cluster clients.
    pub(crate) resp_cluster: Option<SocketAddr>,
    /// Overrides the advertised client address.
    advertised_client: Option<String>,
    /// Seed addresses, used instead of a list of initial members.
    seeds: Option<Vec<String>>,
    pub(crate) disk: LimitedFs,
    /// If set, the next start uses it.
    pub(crate) executor: Option<Arc<HoldingExecutor>>,
    runtime: Option<Runtime>,
    node: Option<Node>,
}

impl TestNode {
    /// Stops the node's only worker thread, as an overloaded machine does, until the result is dropped.
    pub(crate) fn pause_tasks(&self) -> mpsc::Sender<()> {
        let ((resume, resumed), (pause, paused)) = (mpsc::channel(), mpsc::channel());
        let runtime = self.runtime.as_ref().expect("the node runs");
        runtime.spawn(async move {
            pause.send(()).expect("the test waits");
            resumed.recv().expect_err("nothing is sent");
        });
        paused.recv().expect("the task runs");
        resume
    }

    pub(crate) fn raft(&self) -> &kelp_raft::Raft {
        self.node.as_ref().expect("the node runs").raft()
    }

    /// The member entry that it advertises.
    fn advertised(&self) -> Member {
        let client = self
            .advertised_client
            .as_ref()
            .unwrap_or(&self.member.client);
        Member {
            client: client.clone(),
            ..self.member.clone()
        }
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        block_in_place(|| drop((self.runtime.take(), self.node.take())));
    }
}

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

/// Per-test overrides.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(crate) struct ClusterOptions {
    pub(crate) limits: NodeLimits,
    /// The memory ceiling of each node.
    pub(crate) memory_bytes: Option<u64>,
    /// The client ports speak nothing but TLS.
    pub(crate) tls_only: bool,
    /// The HTTP port follows the rules for an address that other hosts can reach.
    pub(crate) is_http_public: bool,
    /// The client ports also speak TLS, with or without a client certificate.
    pub(crate) logins: bool,
    /// Drops all datagrams from the start.
    pub(crate) udp_blocked: bool,
    pub(crate) telemetry: TelemetryMode,
    /// Flushes early, and reads table blocks from disk every time.
    pub(crate) small_tables: bool,
    /// Overrides the size at which a memtable is flushed.
    pub(crate) memtable_bytes: Option<usize>,
    /// Overrides the interval of the replica consistency check.
    pub(crate) compared_every: Option<Duration>,
    /// The node that advertises an unreachable client address.
    pub(crate) hidden: Option<u16>,
    /// The nodes up to this id have a port for Redis Cluster clients.
    pub(crate) cluster_port_count: u16,
    pub(crate) resp_outage: kelp_node::node::RespOutage,
    /// Overrides the feature versions that the nodes support.
    pub(crate) features: Option<kelp_raft::KnownFeatures>,
    /// A snapshot is sent so slowly that its receiver never catches up.
    pub(crate) stalls_snapshots: bool,
    /// Overrides the 10 s in which a client must complete a frame or a login.
    pub(crate) frame_seconds: Option<u64>,
}

impl ClusterOptions {
    /// The defaults, with a change.
    pub(crate) fn with(change: impl FnOnce(&mut Self)) -> Self {
        let mut options = Self::default();
        change(&mut options);
        options
    }

    fn snapshot_bytes_per_second(self) -> u64 {
        if self.stalls_snapshots {
            1
        } else {
            SNAPSHOT_BYTES_PER_SECOND
        }
    }

    fn database(self) -> DatabaseOptions {
        let mut options = database_options();
        options.memtable_bytes = self.memtable_bytes.unwrap_or(options.memtable_bytes);
        if self.small_tables {
            options.flush_interval = Duration::from_millis(100);
            options.block_cache_bytes = 0;
        }
        if self.compared_every.is_some() {
            options.scrub_interval = self.compared_every;
        }
        options
    }
}

/// The one Raft group.
const GROUP: GroupId = GroupId::new(0);

/// The nodes' disk reserve.
pub(crate) const DISK_FREE_MIN: u64 = 1 << 20;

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

fn seams(disk: LimitedFs) -> Seams {
    let clock = Arc::new(SystemClock::new());
    Seams {
        vfs: disk.into_vfs(),
        clock: Arc::clone(&clock) as Arc<dyn kelp_seams::Clock>,
        rng: Arc::new(rng()),
        executor: Arc::new(ThreadExecutor::new(clock)),
    }
}

/// Flips a bit in the first block of a table, if it is there and has one.
pub(crate) fn flip_bit(path: &Path) -> bool {
    const POSITION: u64 = 20;
    let opened = std::fs::File::options().read(true).write(true).open(path);
    let Ok(file) = opened else {
        return false;
    };
    let mut byte = [0];
    if file.read_exact_at(&mut byte, POSITION).is_err() {
        return false;
    }
    byte[0] ^= 1;
    file.write_all_at(&byte, POSITION).is_ok()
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
        let clock = SystemClock::new();
        let authority =
            Authority::generate(ClusterId::new([7; 16]), &clock, &rng()).expect("keys can be made");
        let members: BTreeMap<NodeId, Member> = (1..=count).map(member).collect();
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let mut cluster = Self {
            nodes: Vec::new(),
            directory,
            authority,
            members,
            options,
            materials,
        };
        for (id, member) in cluster.members.clone() {
            cluster.prepare_node(id, member, None);
        }
        let mut nodes = cluster.nodes.iter_mut();
        if let Some(hidden) = nodes.find(|node| Some(node.id.get()) == options.hidden) {
            hidden.advertised_client = Some(free_address().to_string());
            cluster.members.insert(hidden.id, hidden.advertised());
        }
        cluster.start_all();
        cluster
    }

    /// Makes a node that does not run yet.
    fn prepare_node(&mut self, id: NodeId, member: Member, seeds: Option<Vec<String>>) -> usize {
        let transport = TestTransport::default();
        transport.block_udp(self.options.udp_blocked);
        self.nodes.push(TestNode {
            id,
            member,
            transport,
            resp: free_address().to_string(),
            resp_cluster: (id.get() <= self.options.cluster_port_count).then(free_address),
            advertised_client: None,
            seeds,
            disk: LimitedFs::default(),
            executor: None,
            runtime: None,
            node: None,
        });
        self.nodes.len() - 1
    }

    /// Prepares a new node with its own certificate and directory, seeded with the first node.
    pub(crate) fn newcomer(&mut self, id: u16) -> usize {
        self.newcomer_at(id, 0)
    }

    /// The same, joining at the node at `known`.
    pub(crate) fn newcomer_at(&mut self, id: u16, known: usize) -> usize {
        let seeds = vec![self.nodes[known].member.peer.clone()];
        let (id, member) = member(id);
        self.prepare_node(id, member, Some(seeds))
    }

    /// Moves a stopped node to new ports. It gets only seeds, not the member list.
    pub(crate) fn move_to_other_ports(&mut self, at: usize, seeds: Vec<String>) {
        let node = &mut self.nodes[at];
        let name = node.member.name.clone();
        (_, node.member) = member(node.id.get());
        node.member.name = name;
        node.seeds = Some(seeds);
    }

    /// Switches to a new CA, which the existing nodes do not trust.
    pub(crate) fn change_authority(&mut self) {
        let cluster = ClusterId::new([8; 16]);
        let authority = Authority::generate(cluster, &SystemClock::new(), &rng());
        self.authority = authority.expect("keys can be made");
    }

    /// Starts a node that is not running.
    pub(crate) fn start_node(&mut self, at: usize) {
        let (runtime, node) = block_in_place(|| self.launch(at)).expect("the node starts");
        let test_node = &mut self.nodes[at];
        test_node.runtime = Some(runtime);
        test_node.node = Some(node);
    }

    /// Starts all nodes, none of which is running.
    pub(crate) fn start_all(&mut self) {
        (0..self.nodes.len()).for_each(|at| self.start_node(at));
    }

    /// Starts a node that must not serve, and returns why it does not.
    pub(crate) fn start_refused(&mut self, at: usize) -> String {
        match block_in_place(|| self.launch(at)) {
            Err(error) => error.to_string(),
            Ok((runtime, node)) => {
                self.nodes[at].runtime = Some(runtime);
                self.nodes[at].node = Some(node);
                self.wait_for_failure(at)
            }
        }
    }

    /// Waits for a node to fail, shuts it down and returns the reason.
    pub(crate) fn wait_for_failure(&mut self, at: usize) -> String {
        let node = &mut self.nodes[at];
        let runtime = node.runtime.take().expect("the node runs");
        let running = node.node.take().expect("the node runs");
        block_in_place(|| {
            let failed =
                runtime.block_on(async { tokio::time::timeout(TIMEOUT, running.failed()).await });
            drop(running);
            // Its directory is free when this returns.
            runtime.shutdown_timeout(TIMEOUT);
            failed.expect("the node ends by itself")
        })
    }

    /// Empties the data directory of a node that is not running.
    pub(crate) fn empty_directory(&self, at: usize) {
        std::fs::remove_dir_all(self.directory(at)).expect("a stopped node holds no files");
    }

    /// The data directory of a node.
    pub(crate) fn directory(&self, at: usize) -> PathBuf {
        self.directory.path().join(&self.nodes[at].member.name)
    }

    /// The names of the tables of a node.
    pub(crate) fn tables(&self, at: usize) -> Vec<String> {
        let files = std::fs::read_dir(self.directory(at)).expect("the directory can be read");
        let names = files.filter_map(|file| file.ok()?.file_name().into_string().ok());
        let is_table = |name: &String| name.split_once('.').is_some_and(|(_, end)| end == "sst");
        names.filter(is_table).collect()
    }

    /// Flips a bit in the first block of a node's table, if any. A second call undoes it.
    pub(crate) fn flip_bit(&self, at: usize, name: &str) -> bool {
        flip_bit(&self.directory(at).join(name))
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
        self.restore(0, backup)
    }

    /// Restores a backup into a stopped node's directory, as the first node of a new cluster.
    pub(crate) fn restore(&self, at: usize, backup: &BackupFolder) -> Result<(), RestoreError> {
        self.empty_directory(at);
        let node = &self.nodes[at];
        let database = self.open_database(at);
        let new = NewCluster {
            cluster: self.authority.cluster(),
            group: GROUP,
            node: node.id,
            member: Member {
                name: node.member.name.clone(),
                ..Member::default()
            },
        };
        let restored = kelp_raft::restore(&database, backup, &new);
        database.close();
        restored.map(drop)
    }

    fn running(&self, at: usize) -> &Node {
        self.nodes[at].node.as_ref().expect("the node runs")
    }

    /// The names of the readiness checks that fail on a running node.
    pub(crate) fn failed_checks(&self, at: usize) -> Vec<&'static str> {
        let failed = self
            .running(at)
            .readiness()
            .checks()
            .into_iter()
            .filter(|check| !check.ready);
        failed.map(|check| check.name).collect()
    }

    /// The file in which a running node has found damage.
    pub(crate) fn damaged_file(&self, at: usize) -> Option<String> {
        Some(self.running(at).damage()?.file_name())
    }

    /// The number of rows that collections have outside their records, on a running node.
    pub(crate) fn element_count(&self, at: usize) -> usize {
        use kelp_redis::{Direction, layout};
        let node = self.running(at);
        let (view, span) = (
            node.raft().state().view(),
            layout::prefix_span(vec![layout::ELEMENT].into()),
        );
        let count = view
            .redis(0)
            .and_then(|view| view.read(|store| Ok(store.scan(span, Direction::Forward).count())));
        count.expect("the state can be read")
    }

    /// The earliest key expiry in a running node's state.
    pub(crate) fn first_deadline(&self, at: usize) -> Option<Deadline> {
        let view = self.running(at).raft().state().view();
        view.first_deadline(Deadline::Clock(StampMillis::default()))
            .expect("the state can be read")
    }

    /// Removes the quarantine marker, as an operator does after repairing a disk.
    pub(crate) fn remove_marker(&self, at: usize) {
        std::fs::remove_file(self.directory(at).join("QUARANTINE")).expect("it is there");
    }

    /// Writes directly to one replica's state, bypassing Raft, as a bug or bad memory would.
    pub(crate) fn falsify(&self, at: usize, key: &str) {
        let keyspace = self
            .running(at)
            .database()
            .unlogged_keyspace("state.0")
            .expect("it is there");
        let mut batch = WriteBatch::new();
        let record = kelp_raft::StateKey::Record {
            database: 0,
            key: bytes::Bytes::copy_from_slice(key.as_bytes()),
        };
        batch.delete(record.encode());
        keyspace.write(batch).expect("it is written");
    }

    /// Removes all counts of subscribers from the only replica, as a leader does with those of a node
    /// that it cannot reach.
    pub(crate) fn remove_subscriber_counts(&self, at: usize) {
        let keyspace = self.running(at).database().unlogged_keyspace("state.0");
        let (mut batch, span) = (WriteBatch::new(), kelp_redis::subscribers::span());
        batch.delete_range(span.start, span.end);
        let written = keyspace.expect("it is there").write(batch);
        written.expect("it is written");
    }

    /// Prepares to reset the directory of a quarantined node.
    pub(crate) fn renewal(&self, at: usize) -> Renewal {
        Renewal::prepare(&self.directory(at), seams(self.nodes[at].disk.clone()))
            .expect("it is quarantined")
    }

    /// Makes a stopped node the only member, as `kelp recover --unsafe` does.
    pub(crate) fn recover(&self, at: usize) -> Survivor {
        let database = self.open_database(at);
        let survivor = kelp_raft::survivor(&database, GROUP).expect("it was a member");
        kelp_raft::recover(&database, GROUP, &survivor).expect("it is made the only one");
        database.close();
        survivor
    }

    /// The data of a node that is not running.
    fn open_database(&self, at: usize) -> Database {
        let node = &self.nodes[at];
        let options = database_options();
        let database = Database::open(&self.directory(at), options, seams(node.disk.clone()));
        database.expect("nobody uses it")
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
        let bundle = self
            .authority
            .issue_node(&NodeRequest::local(self.nodes[at].id), &clock, &rng())
            .expect("certificate");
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

    fn launch(&self, at: usize) -> Result<(Runtime, Node), StartError> {
        let test_node = &self.nodes[at];
        let (material, [client_tls, resp_tls, http_tls]) = self.tls(at);
        let address = |text: &str| text.parse().expect("members have socket addresses here");
        let options = NodeOptions {
            node: test_node.id,
            cluster: self.authority.cluster(),
            directory: self.directory(at),
            client: address(&test_node.member.client),
            peer: address(&test_node.member.peer),
            http: address(&test_node.member.http),
            resp: Some(address(&test_node.resp)),
            members: match test_node.seeds {
                Some(_) => BTreeMap::new(),
                None => self.members.clone(),
            },
            advertised: Some(test_node.advertised()),
            seeds: test_node.seeds.clone().unwrap_or_default(),
            timing: Timing::default(),
            telemetry: self.options.telemetry,
            client_tls,
            resp_tls,
            http_tls,
            material,
            limits: self.options.limits,
            database: self.options.database(),
            disk_free_min: DISK_FREE_MIN,
            retention: LogRetention::default(),
            snapshot_bytes_per_second: self.options.snapshot_bytes_per_second(),
            features: self.options.features.unwrap_or(KNOWN_FEATURES),
            entries: EntryLimits::default(),
            memory: resident_memory,
        };
        let runtime = runtime();
        let network = NodeNetwork::new(Arc::new(test_node.transport.clone()));
        let resp_cluster = test_node.resp_cluster.map(|address| {
            let listener = runtime.block_on(async { test_node.transport.listen(address).await });
            listener
                .and_then(|listener| {
                    RedisListener::cluster_mode(listener, options.resp_tls.clone())
                })
                .expect("the port is free")
        });
        let mut seams = seams(test_node.disk.clone());
        if let Some(executor) = &test_node.executor {
            seams.executor = Arc::clone(executor) as _;
        }
        let mut extras = NodeExtras::default();
        extras.resp_cluster = resp_cluster;
        extras.memory_bytes = self.options.memory_bytes;
        extras.frame_time_max = self.options.frame_seconds.map(Duration::from_secs);
        extras.resp_outage = self.options.resp_outage;
        extras.http_names = vec!["console.example".to_owned()];
        let node = runtime.block_on(Node::start_with(options, seams, network, extras));
        match node {
            Ok(node) => Ok((runtime, node)),
            Err(error) => {
                runtime.shutdown_background();
                Err(error)
            }
        }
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
        let node = &mut self.nodes[at];
        if let Some(runtime) = node.runtime.take() {
            runtime.shutdown_background();
        }
        drop(node.node.take());
    }

    /// Stops a node gracefully.
    pub(crate) fn stop(&mut self, at: usize) {
        self.stop_within(at, Duration::from_secs(5));
    }

    fn stop_within(&mut self, at: usize, grace: Duration) {
        let node = &mut self.nodes[at];
        if let (Some(runtime), Some(running)) = (node.runtime.take(), node.node.take()) {
            block_in_place(move || runtime.block_on(running.stop(grace)));
        }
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
        nodes.for_each(|at| self.stop_within(at, Duration::from_millis(400)));
    }

    /// Runs `kelp` against the first node, in a new folder.
    pub(crate) fn kelp(&self) -> Kelp {
        program().with_endpoints(&self.nodes[0].member.client)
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

    /// The audit records in a running node's state, each as `user: command`.
    pub(crate) fn audit(&self, at: usize) -> Vec<String> {
        let records = self
            .running(at)
            .raft()
            .state()
            .view()
            .audit_records(0, usize::MAX);
        let records = records.expect("the state can be read").into_iter();
        records
            .map(|record| format!("{}: {}", record.user, record.command))
            .collect()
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
            for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].node.is_some()) {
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

/// A runtime for a test or for one node.
pub(crate) fn runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build();
    runtime.expect("a runtime can be made")
}

/// Runs `work` on this thread. The tasks that it spawns end with it.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    // As a trait object, the runtime's code is not compiled again for each caller.
    let work: Pin<&mut dyn Future<Output = T>> = pin!(work);
    block_in_place(|| builder.enable_all().build().unwrap().block_on(work))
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

/// Polls `ask` until it returns a value.
#[track_caller]
pub(crate) fn eventually<T>(mut ask: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(started.elapsed() < TIMEOUT, "it does not happen in time");
        // A report or a scrape costs a node milliseconds, so a long wait polls less often.
        let pause = (started.elapsed() / 8).max(Duration::from_millis(10));
        std::thread::sleep(pause.min(Duration::from_millis(100)));
    }
}

/// Polls until the condition holds.
#[track_caller]
pub(crate) fn wait_until(mut holds: impl FnMut() -> bool) {
    eventually(|| holds().then_some(()));
}

/// Like [`eventually`], for a question that awaits.
pub(crate) async fn eventually_async<T>(ask: impl AsyncFnMut() -> Option<T>) -> T {
    kelp_test_kit::eventually_within(TIMEOUT, ask).await
}
