//! Tests the quarantine of a node whose disk hangs.

use std::path::Path;
use std::sync::{Mutex, mpsc as threads};

use kelp_raft::{ApplyObserver, OwnSubBatch, Raft, Role};
use kelp_seams::{SeededRng, SystemClock, ThreadExecutor};
use kelp_state::{
    BatchNumber, Boot, EntryBuilder, GroupId, LogIndex, Operation, SubBatchBuilder, SubBatchId,
};
use kelp_storage::testing::MemFs;
use kelp_storage::{DatabaseOptions, Seams, WriteBatch};
use tokio::sync::mpsc;

use super::*;
use crate::testing::replica::{NoPeers, start_raft};

const GROUP: GroupId = GroupId::new(0);
const NODE: NodeId = NodeId::new(1);

/// Blocks the applier's thread, like a hung disk read.
struct Holding {
    held: mpsc::UnboundedSender<()>,
    /// Ends with the test.
    released: Mutex<threads::Receiver<()>>,
}

impl ApplyObserver for Holding {
    fn applied(&self, _index: LogIndex, _own: &[OwnSubBatch<'_>]) {
        let _ = self.held.send(());
        let _ = self.released.lock().unwrap().recv();
    }

    fn installed(&self, _index: LogIndex, _own_last: Option<(Boot, BatchNumber)>) {}
}

/// The leader of a single-node group.
async fn leader(database: &Database, seams: &Seams, observer: Holding) -> Raft {
    let raft = start_raft(database, seams, Arc::new(observer)).await;
    let member = Member {
        name: "n1".to_owned(),
        voter: true,
        ..Member::default()
    };
    raft.initialize(BTreeMap::from([(NODE, member)]))
        .await
        .unwrap();
    let mut status = raft.status_watch();
    while raft.status().role != Role::Leader {
        status.changed().await.unwrap();
    }
    raft
}

fn entry(raft: &Raft) -> Bytes {
    let mut sub_batch = SubBatchBuilder::new();
    let operation = Operation::put("key".into(), "value".into());
    sub_batch.append(&operation.command(0)).unwrap();
    let id = SubBatchId {
        node: NODE,
        boot: Boot::new(1),
        batch: BatchNumber::FIRST,
    };
    let mut entry = EntryBuilder::new();
    entry.push(sub_batch.take(id, BatchNumber::FIRST)).unwrap();
    entry.finish(raft.now_stamp())
}

/// Damages a table, and lets it be read.
async fn damage(database: &Database, disk: &MemFs) {
    let keyspace = database.unlogged_keyspace("damaged").unwrap();
    let (notify, mut flushed) = mpsc::unbounded_channel();
    keyspace.on_flushed(Arc::new(move || {
        let _ = notify.send(());
    }));
    let mut batch = WriteBatch::new();
    batch.put("key", vec![7; 500]);
    keyspace.write(batch).unwrap();
    keyspace.flush();
    flushed.recv().await.unwrap();
    for (path, _) in disk.files() {
        if path.extension().is_some_and(|extension| extension == "sst") {
            disk.corrupt(&path, |bytes| bytes[20] ^= 1).unwrap();
        }
    }
    assert!(keyspace.view().get(b"key").is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_ends_in_time_although_its_applier_waits_for_the_disk() {
    let disk = MemFs::new();
    let clock = Arc::new(SystemClock::new());
    let seams = Seams {
        vfs: Arc::new(disk.clone()),
        clock: clock.clone(),
        rng: Arc::new(SeededRng::new(1)),
        executor: Arc::new(ThreadExecutor::new(clock.clone())),
    };
    let options = DatabaseOptions {
        block_cache_bytes: 0,
        ..DatabaseOptions::for_tests()
    };
    let database = Database::open(Path::new("/data"), options, seams.clone()).unwrap();
    let damage_stop = Arc::new(DamageStop::new(&database));
    let (tell_held, mut held) = mpsc::unbounded_channel();
    let (release, released) = threads::channel();
    let observer = Holding {
        held: tell_held,
        released: Mutex::new(released),
    };
    let raft = leader(&database, &seams, observer).await;
    let parts = QuarantineParts {
        node: NODE,
        boot: database.boot(),
        group: GROUP,
        raft: raft.clone(),
        bus: Arc::new(NoPeers),
        clock,
    };
    let watching = Arc::clone(&damage_stop);
    tokio::spawn(async move { watching.run(parts).await });
    let _proposal = raft.propose(entry(&raft)).await.unwrap();
    held.recv().await.unwrap();

    damage(&database, &disk).await;
    let ended = timeout(END_TIME_MAX * 5, damage_stop.ended()).await;
    // Else the threads of this test would never end.
    drop(release);
    let reason = ended.expect("the disk keeps nobody");
    assert!(reason.contains("cannot be trusted"), "{reason}");
}
