//! Tests the first backup of a new cluster.

use std::path::Path;

use kelp_backup::Target;
use kelp_raft::Timing;
use kelp_seams::{SeededRng, SystemClock, ThreadExecutor};
use kelp_state::{Boot, Member};
use kelp_storage::testing::MemFs;
use kelp_storage::{Database, DatabaseOptions, Seams};

use super::*;
use crate::replica::proposer::outbox::OutboxLimits;
use crate::replica::proposer::packer::Packer;
use crate::replica::proposer::{Proposer, announce, sender};
use crate::replica::rollback::RaftGate;
use crate::testing::replica::{NoPeers, shards, start_raft};

const NODE: NodeId = NodeId::new(1);

/// The only member of a new cluster, which has not announced its directory.
async fn found(database: &Database, seams: &Seams) -> Arc<Replica> {
    let proposer = Arc::new(Proposer::new(NODE, Boot::new(1), OutboxLimits::default()));
    let raft = start_raft(database, seams, proposer.clone()).await;
    let member = Member {
        voter: true,
        ..Member::default()
    };
    raft.initialize([(NODE, member)].into()).await.unwrap();
    let metrics = proposer.metrics();
    let (packer, packing) = Packer::new(raft.clone(), database.clone(), metrics, NonZeroUsize::MIN);
    let replica = Replica::new(
        shards(&raft, &proposer, seams),
        proposer,
        packer,
        seams,
        Timing::default(),
    );
    let replica = Arc::new(replica);
    tokio::spawn(packing);
    let gate = Arc::new(RaftGate::new());
    gate.open();
    tokio::spawn(sender::run(Arc::clone(&replica), Arc::new(NoPeers), gate));
    replica
}

#[tokio::test]
async fn the_first_generation_has_the_directory_of_a_leader_that_announces_late() {
    let (vfs, clock) = (Arc::new(MemFs::new()), Arc::new(SystemClock::new()));
    let seams = Seams {
        vfs,
        clock: clock.clone(),
        rng: Arc::new(SeededRng::new(1)),
        executor: Arc::new(ThreadExecutor::new(clock)),
    };
    let options = DatabaseOptions::for_tests();
    let database = Database::open(Path::new("/data"), options, seams.clone()).unwrap();
    let replica = found(&database, &seams).await;
    let target = Target::parse(Path::new("/backups")).unwrap();
    let repository = Repository::open(target, &|_| None, &seams).unwrap();
    let backups = Backups::new(Some(BackupSchedule {
        repository: repository.clone(),
        executor: seams.executor,
        every: Duration::from_hours(1),
        keep: NonZeroUsize::MIN,
    }));
    let task = BackupTask {
        backups: Arc::clone(&backups),
        cluster: ClusterId::new([1; 16]),
        replica: Arc::clone(&replica),
        bus: Arc::new(NoPeers),
        disk_space: Arc::default(),
        rng: seams.rng,
    };
    tokio::spawn(task.run());

    let backed_up = async || {
        while lock(&backups.progress).last_ms.is_none() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let early = timeout(2 * POLL_INTERVAL, backed_up()).await;
    assert!(early.is_err(), "the backup waits for the announcement");
    announce::run(replica, NODE, database.id()).await;
    timeout(Duration::from_mins(1), backed_up()).await.unwrap();
    let name = repository.generations().await.unwrap()[0];
    let history = repository.generation(name).await.unwrap().unwrap().history;
    assert_eq!(history.0, [(1, *database.id().as_bytes())].into());
}
