//! The data directories and backups that the programs of all releases have written.
//!
//! `scripts/checks/release-data` records them, with what the old program has reported of them. No
//! expected value comes from this program. `docs/develop/testing.md` describes the archives.

mod contents;

use std::fs::{self, File};
use std::path::Path;

use kelp_admin::status_report::ReportedMember;
use kelp_server::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};
use kelp_state::{ClusterId, LogIndex, Member, StateView};
use kelp_storage::Direction;
use kelp_test_kit::Kelp;
use ruzstd::decoding::StreamingDecoder;
use serde::Deserialize;

use crate::cluster::{ClusterOptions, TestCluster, eventually, wait_until};
use crate::terminal::program;
use contents::Contents;

macro_rules! releases {
    ($($module:ident: $release:literal,)*) => {$(
        mod $module {
            #[test]
            fn killed_nodes_start_with_all_their_data() {
                super::check_directories($release);
            }

            #[test]
            fn backups_are_restored_with_all_their_data() {
                super::check_backups($release);
            }
        }
    )*};
}

releases! {
    release_0_1_0: "0.1.0",
    release_0_2_0: "0.2.0",
    release_0_3_0: "0.3.0",
    release_0_4_0: "0.4.0",
}

#[test]
fn an_old_cluster_serves_while_a_member_and_a_shard_are_down() {
    for running in [[0, 1], [4, 5]] {
        let (kelp, recordings) = unpack("0.3.0");
        let recording = recordings
            .iter()
            .find(|own| own.folder == "shards")
            .unwrap();
        let mut cluster = recording.prepare(&kelp);
        for at in running {
            cluster.start_node(at);
        }
        // The slot of `b` is in the lower half, and that of `a` in the upper one.
        let key = if running[0] == 0 { "{b}new" } else { "{a}new" };
        for at in running {
            cluster.wire(at).until(&format!("SET {key} 1"), "OK");
            let used = cluster.nodes[at].view().features().unwrap();
            assert_eq!(used, SERVING_FEATURES);
        }
        for at in (0..recording.nodes.len()).filter(|at| !running.contains(at)) {
            cluster.start_node(at);
        }
        recording.check_replay(&cluster);
    }
}

/// One cluster of an archive, as its `expected.json` describes it.
#[derive(Deserialize)]
struct Recording {
    /// It holds the backups, and a data directory with the name of each node.
    folder: String,
    cluster_id: String,
    /// In the order of their ids, which start at 1.
    nodes: Vec<RecordedNode>,
    /// What the cluster held when it was killed, apart from the tail.
    contents: Contents,
    tail: Option<Tail>,
    restores: Vec<Restore>,
}

/// The last report of a node.
#[derive(Deserialize)]
struct RecordedNode {
    member: ReportedMember,
    shard: u32,
    applied: u64,
    chain_hash: String,
}

/// An uncommitted write, which only one node has in its log.
#[derive(Deserialize)]
struct Tail {
    node: u16,
    key: String,
}

#[derive(Deserialize)]
struct Restore {
    backup: String,
    /// A revision in the log archive.
    until: Option<u64>,
    contents: Contents,
}

/// Unpacks the archive of a release into the working directory of a `kelp`.
fn unpack(release: &str) -> (Kelp, Vec<Recording>) {
    let kelp = program();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/releases");
    let file = File::open(folder.join(format!("{release}.tar.zst"))).unwrap();
    let mut archive = tar::Archive::new(StreamingDecoder::new(file).unwrap());
    archive.unpack(kelp.path("")).unwrap();
    let expected = fs::read(kelp.path("expected.json")).unwrap();
    (kelp, serde_json::from_slice(&expected).unwrap())
}

fn check_directories(release: &str) {
    let (kelp, recordings) = unpack(release);
    for recording in &recordings {
        let mut cluster = recording.prepare(&kelp);
        match &recording.tail {
            Some(tail) => tail.start_and_commit(&mut cluster),
            None => cluster.start_all(),
        }
        recording.check_replay(&cluster);
        recording.contents.check(&cluster, &recording.folder);

        if let Some(tail) = &recording.tail {
            drop(cluster);
            let (kelp, _) = unpack(release);
            let mut cluster = recording.prepare(&kelp);
            tail.start_and_discard(&mut cluster);
            recording.check_replay(&cluster);
        }
    }
}

fn check_backups(release: &str) {
    let (kelp, recordings) = unpack(release);
    for recording in &recordings {
        for restore in &recording.restores {
            let name = format!("{}/{}", recording.folder, restore.backup);
            kelp.succeeds(&format!("backup verify {name}"));
            let shard_count = recording.shards().count();
            let cluster = start_restored(&kelp, &name, restore.until, shard_count);
            await_upgrade(&cluster);
            restore.contents.check(&cluster, &name);
        }
    }
}

/// Restores each shard onto one node of a new cluster.
fn start_restored(
    kelp: &Kelp,
    backup: &str,
    until: Option<u64>,
    shard_count: usize,
) -> TestCluster {
    let (id, count) = (ClusterId::new([7; 16]), shard_count.try_into().unwrap());
    let mut cluster = TestCluster::prepare(id, count, ClusterOptions::default());
    let first_peer = cluster.nodes[0].member.peer.clone();
    for shard in 0..shard_count {
        let certs = tempfile::tempdir().unwrap();
        cluster.node_certificate(shard).write(certs.path()).unwrap();
        let node = &mut cluster.nodes[shard];
        let mut command = kelp.command(&format!("restore {backup}"));
        command.arg("--dir").arg(&node.directory);
        command.arg("--certs").arg(certs.path());
        command.args(until.map(|revision| format!("--until=revision:{revision}")));
        command.args((shard_count > 1).then(|| format!("--shard={shard}")));
        kelp_test_kit::output(&mut command).unwrap();
        node.seeds = Some(Vec::from_iter((shard > 0).then(|| first_peer.clone())));
    }
    cluster.start_all();
    cluster
}

fn await_upgrade(cluster: &TestCluster) {
    for node in &cluster.nodes {
        wait_until(|| node.view().features().unwrap() == KNOWN_FEATURES.newest);
    }
}

impl Recording {
    /// The nodes of each shard.
    fn shards(&self) -> impl Iterator<Item = &[RecordedNode]> {
        self.nodes.chunk_by(|one, other| one.shard == other.shard)
    }

    /// Makes nodes for the unpacked directories. They keep the addresses in their logs, but listen
    /// on free ports. Their connections are redirected there, and their datagrams are dropped.
    fn prepare(&self, kelp: &Kelp) -> TestCluster {
        let options = ClusterOptions::with(|options| options.udp_blocked = true);
        let count = self.nodes.len().try_into().unwrap();
        let mut cluster = TestCluster::prepare(self.cluster_id.parse().unwrap(), count, options);
        let peers = cluster.nodes.iter().map(|node| node.member.peer.clone());
        let peers: Vec<_> = peers.collect();
        for (node, RecordedNode { member, .. }) in cluster.nodes.iter_mut().zip(&self.nodes) {
            node.directory = kelp.path(&self.folder).join(&member.name);
            node.seeds = Some(Vec::new());
            node.other_member = Some(Member {
                peer: member.peer.clone(),
                client: member.client.clone(),
                http: member.http.clone(),
                ..node.member.clone()
            });
            for (other, peer) in self.nodes.iter().zip(&peers) {
                node.transport.redirect(&other.member.peer, peer);
            }
        }
        cluster
    }

    /// Each node reaches the chain hash of the old program, and then the state of its replicas.
    fn check_replay(&self, cluster: &TestCluster) {
        for (node, recorded) in cluster.nodes.iter().zip(&self.nodes) {
            let hash = node.chain_hash_at(LogIndex::new(recorded.applied));
            assert_eq!(
                hash.expect("the node applies the entry").to_string(),
                recorded.chain_hash,
                "{}: node {} has not replayed its log as the old program did",
                self.folder,
                node.id,
            );
        }
        await_upgrade(cluster);
        for nodes in self.shards() {
            check_replicas_agree(cluster, nodes);
        }
    }
}

/// The chain hash covers the entries and their replies. The rows also show another layout.
fn check_replicas_agree(cluster: &TestCluster, nodes: &[RecordedNode]) {
    let views = eventually(|| {
        let view_of = |node: &RecordedNode| cluster.nodes[usize::from(node.member.id - 1)].view();
        let views: Vec<_> = nodes.iter().map(view_of).collect();
        let first = views[0].applied().unwrap();
        let is_level = views.iter().all(|view| view.applied().unwrap() == first);
        is_level.then_some(views)
    });
    let rows = |view: &StateView| {
        let rows = view.engine().prefix(b"", Direction::Forward);
        rows.map(Result::unwrap)
    };
    for (view, node) in views.iter().zip(nodes).skip(1) {
        let id = node.member.id;
        assert_eq!(view.chain_hash().unwrap(), views[0].chain_hash().unwrap());
        assert!(rows(view).eq(rows(&views[0])), "node {id} has other rows");
    }
}

impl Tail {
    /// The indices of the node with the tail, and of the two others.
    fn roles(&self) -> [usize; 3] {
        let at = usize::from(self.node - 1);
        [at, (at + 1) % 3, (at + 2) % 3]
    }

    /// Of two nodes, only the one with the longer log can be elected. The key is then deleted.
    fn start_and_commit(&self, cluster: &mut TestCluster) {
        let [holder, second, third] = self.roles();
        cluster.start_node(holder);
        cluster.start_node(second);
        cluster.wait_for_leader();
        assert!(cluster.has(second, &self.key));
        cluster.start_node(third);
        let mut wire = cluster.wire(second);
        wire.check(&format!("DEL {}", self.key), ":1");
    }

    /// The others commit an entry in place of the tail, before its node starts.
    fn start_and_discard(&self, cluster: &mut TestCluster) {
        let [holder, second, third] = self.roles();
        cluster.start_node(second);
        cluster.start_node(third);
        cluster.wait_for_leader();
        assert!(!cluster.has(second, &self.key));
        cluster.start_node(holder);
    }
}
