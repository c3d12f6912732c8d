//! One node of a test cluster: its process, its files and its state.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use kelp_client::Transport as _;
use kelp_raft::{NewCluster, RestoreError};
use kelp_redis::{Direction, layout};
use kelp_seams::{SystemClock, ThreadExecutor};
use kelp_server::node::{
    Node, NodeNetwork, NodeOptions, RedisListener, StartError, database_options,
};
use kelp_state::{ChainHash, ClusterId, GroupId, LogIndex, Member, NodeId, StateKey, StateView};
use kelp_storage::raft::Renewal;
use kelp_storage::{BackupFolder, Database, Seams, WriteBatch};
use tokio::runtime::Runtime;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::{ClusterOptions, TIMEOUT, block_on, free_address, rng, runtime};
use crate::holding_executor::HoldingExecutor;
use crate::limited_fs::LimitedFs;
use crate::links::TestTransport;

/// The one Raft group.
const GROUP: GroupId = GroupId::new(0);

/// A node on its own runtime, so that all its tasks can be killed together.
pub(crate) struct TestNode {
    pub(crate) id: NodeId,
    pub(crate) member: Member,
    pub(crate) directory: PathBuf,
    pub(crate) transport: TestTransport,
    /// The Redis address.
    pub(crate) resp: String,
    /// The address for Redis Cluster clients.
    pub(crate) resp_cluster: Option<SocketAddr>,
    /// The address for Redis Sentinel clients.
    pub(crate) resp_sentinel: Option<SocketAddr>,
    /// What it advertises in place of `member`, which has the addresses that it listens on.
    pub(crate) other_member: Option<Member>,
    /// Seed addresses, used instead of a list of initial members.
    pub(crate) seeds: Option<Vec<String>>,
    pub(crate) disk: LimitedFs,
    /// If set, the next start uses it.
    pub(super) executor: Option<Arc<HoldingExecutor>>,
    running: Option<(Runtime, Node)>,
    pub(super) was_killed: bool,
}

impl TestNode {
    /// A node that does not run yet. Its directory is in `parent`.
    pub(super) fn new(id: NodeId, member: Member, parent: &Path, options: ClusterOptions) -> Self {
        let transport = TestTransport::default();
        transport.block_udp(options.udp_blocked);
        Self {
            id,
            directory: parent.join(&member.name),
            member,
            transport,
            resp: free_address().to_string(),
            resp_cluster: (id.get() <= options.cluster_port_count).then(free_address),
            resp_sentinel: (id.get() <= options.sentinel_port_count).then(free_address),
            other_member: None,
            seeds: None,
            disk: LimitedFs::default(),
            executor: None,
            running: None,
            was_killed: false,
        }
    }

    /// The member entry that it advertises.
    pub(super) fn advertised(&self) -> Member {
        self.other_member.as_ref().unwrap_or(&self.member).clone()
    }

    pub(super) fn start(&mut self, mut options: NodeOptions) -> Result<(), StartError> {
        let runtime = runtime();
        let network = NodeNetwork::new(Arc::new(self.transport.clone()));
        let listen = |address| {
            let listener = runtime.block_on(async { self.transport.listen(address).await });
            listener.expect("the port is free")
        };
        let tls = || options.resp_tls.clone();
        options.resp_cluster = self
            .resp_cluster
            .map(|address| RedisListener::cluster_mode(listen(address), tls()).unwrap());
        options.resp_sentinel = self
            .resp_sentinel
            .map(|address| RedisListener::sentinel_mode(listen(address), tls()).unwrap());
        let mut seams = self.seams();
        if let Some(executor) = &self.executor {
            seams.executor = Arc::clone(executor) as _;
        }
        match runtime.block_on(Node::start(options, seams, network)) {
            Ok(node) => self.running = Some((runtime, node)),
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        }
        Ok(())
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn stop(&mut self, grace: Duration) {
        if let Some((runtime, node)) = self.running.take() {
            block_in_place(move || runtime.block_on(node.stop(grace)));
        }
    }

    /// The worker runs further tasks until it sees the shutdown, and only then drops them. Dropping the
    /// node earlier would close its sessions while it can still tell its peers of that.
    pub(super) fn kill(&mut self) {
        if let Some((runtime, node)) = self.running.take() {
            let (alive, ended) = mpsc::channel::<()>();
            runtime.spawn(async move {
                let _alive = alive;
                std::future::pending::<()>().await;
            });
            runtime.shutdown_background();
            let has_ended =
                ended.recv_timeout(TIMEOUT) == Err(mpsc::RecvTimeoutError::Disconnected);
            assert!(has_ended || std::thread::panicking(), "the worker hangs");
            drop(node);
            self.was_killed = true;
        }
    }

    pub(super) fn wait_for_failure(&mut self) -> String {
        let (runtime, node) = self.running.take().expect("the node runs");
        block_in_place(|| {
            let ended = runtime.block_on(async { timeout(TIMEOUT, node.ended()).await });
            drop(node);
            // Its directory is free when this returns.
            runtime.shutdown_timeout(TIMEOUT);
            ended.expect("the node ends by itself").reason
        })
    }

    /// Stops the node's only worker thread, as an overloaded machine does, until the result is dropped.
    pub(crate) fn pause_tasks(&self) -> mpsc::Sender<()> {
        let ((resume, resumed), (pause, paused)) = (mpsc::channel(), mpsc::channel());
        let (runtime, _) = self.running.as_ref().expect("the node runs");
        runtime.spawn(async move {
            pause.send(()).expect("the test waits");
            resumed.recv().expect_err("nothing is sent");
        });
        paused.recv().expect("the task runs");
        resume
    }

    fn node(&self) -> &Node {
        &self.running.as_ref().expect("the node runs").1
    }

    pub(crate) fn view(&self) -> StateView {
        self.node().raft().state().view()
    }

    /// The chain hash after a recent entry, once the node has applied it.
    pub(crate) fn chain_hash_at(&self, index: LogIndex) -> Option<ChainHash> {
        block_on(self.node().raft().chain_hash_at(index, TIMEOUT))
    }

    /// The names of the readiness checks that fail.
    pub(crate) fn failed_checks(&self) -> Vec<&'static str> {
        let checks = self.node().readiness().checks().into_iter();
        let failed = checks.filter(|check| !check.ready);
        failed.map(|check| check.name).collect()
    }

    /// The file in which it has found damage.
    pub(crate) fn damaged_file(&self) -> Option<String> {
        Some(self.node().damage()?.file_name())
    }

    /// The number of rows that collections have outside their records.
    pub(crate) fn element_count(&self) -> usize {
        let span = layout::prefix_span(vec![layout::ELEMENT].into());
        let view = self.view();
        let redis = view.redis(0).expect("the state can be read");
        let count = redis.read(|store| Ok(store.scan(span, Direction::Forward).count()));
        count.expect("the state can be read")
    }

    /// The audit records, each as `user: command`.
    pub(crate) fn audit(&self) -> Vec<String> {
        let records = self.view().audit_records(0, usize::MAX).unwrap();
        let records = records.into_iter();
        let lines = records.map(|record| format!("{}: {}", record.user, record.command));
        lines.collect()
    }

    /// Deletes a key from this replica only, as a bug or bad memory would.
    pub(crate) fn falsify(&self, key: &str) {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let mut batch = WriteBatch::new();
        batch.delete(StateKey::Record { database: 0, key }.encode());
        self.write_bypassing_raft(batch);
    }

    /// Removes all counts of subscribers from the only replica, as a leader does with those of a node
    /// that it cannot reach.
    pub(crate) fn remove_subscriber_counts(&self) {
        let (mut batch, span) = (WriteBatch::new(), kelp_redis::subscribers::span());
        batch.delete_range(span.start, span.end);
        self.write_bypassing_raft(batch);
    }

    fn write_bypassing_raft(&self, batch: WriteBatch) {
        let keyspace = self.node().database().unlogged_keyspace("state.0");
        keyspace.unwrap().write(batch).expect("it is written");
    }

    /// The paths of its tables.
    pub(crate) fn tables(&self) -> Vec<PathBuf> {
        let files = fs::read_dir(&self.directory).expect("the directory can be read");
        let paths = files.filter_map(|file| Some(file.ok()?.path()));
        let is_table = |path: &PathBuf| path.extension().is_some_and(|end| end == "sst");
        paths.filter(is_table).collect()
    }

    /// Empties the directory of a stopped node.
    pub(crate) fn empty_directory(&self) {
        fs::remove_dir_all(&self.directory).expect("a stopped node holds no files");
    }

    /// Prepares to reset the directory of a quarantined node.
    pub(crate) fn renewal(&self) -> Renewal {
        Renewal::prepare(&self.directory, self.seams()).expect("it is quarantined")
    }

    /// Makes a stopped node the only member, as `kelp recover --unsafe` does.
    pub(crate) fn recover(&self) {
        let database = self.open_database();
        let survivor = kelp_raft::survivor(&database, GROUP).expect("it was a member");
        kelp_raft::recover(&database, GROUP, &survivor).expect("it is made the only one");
        database.close().expect("the disk does not fail");
    }

    /// Restores a backup into a stopped node's directory, as the first node of `cluster`.
    pub(crate) fn restore(
        &self,
        backup: &BackupFolder,
        cluster: ClusterId,
    ) -> Result<(), RestoreError> {
        self.empty_directory();
        let database = self.open_database();
        let new = NewCluster {
            cluster,
            group: GROUP,
            node: self.id,
            member: Member {
                name: self.member.name.clone(),
                ..Member::default()
            },
        };
        let restored = kelp_raft::restore(&database, backup, &new);
        database.close().expect("the disk does not fail");
        restored.map(drop)
    }

    fn open_database(&self) -> Database {
        Database::open(&self.directory, database_options(), self.seams()).expect("nobody uses it")
    }

    fn seams(&self) -> Seams {
        let clock = Arc::new(SystemClock::new());
        Seams {
            vfs: self.disk.clone().into_vfs(),
            clock: Arc::clone(&clock) as Arc<dyn kelp_seams::Clock>,
            rng: Arc::new(rng()),
            executor: Arc::new(ThreadExecutor::new(clock)),
        }
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        block_in_place(|| drop(self.running.take()));
    }
}

/// Flips a bit in the first block of a table, if it is there and has one. A second call undoes it.
pub(crate) fn flip_bit(path: &Path) -> bool {
    const POSITION: u64 = 20;
    let opened = fs::File::options().read(true).write(true).open(path);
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
