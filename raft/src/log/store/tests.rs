//! openraft's storage test suite on the engine's log and state, plus cases that it lacks.

mod filled;
mod suite;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use kelp_seams::{Clock, ManualClock, SeededRng, SteppedExecutor};
use kelp_storage::raft::LogNumber;
use kelp_storage::testing::MemFs;
use kelp_storage::{Database, DatabaseOptions, Seams};
use openraft::type_config::TypeConfigExt;

use super::*;
use crate::base::type_config::{EntryBytes, LogPayload};
use crate::log::unread::Payloads;
use crate::testing::{log_id, vote};

/// An engine on a disk in memory that a test steps by hand.
pub(super) struct Engine {
    pub(super) executor: Arc<SteppedExecutor>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) log: Log,
    pub(super) database: Database,
    seams: Seams,
}

impl Engine {
    pub(super) fn open(disk: &MemFs) -> Self {
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
        let executor = Arc::new(SteppedExecutor::new(Arc::clone(&clock)));
        Self::open_on(disk, executor, clock)
    }

    /// An engine that is stepped together with others.
    pub(super) fn open_on(
        disk: &MemFs,
        executor: Arc<SteppedExecutor>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let seams = Seams {
            vfs: Arc::new(disk.clone()),
            clock: Arc::clone(&clock),
            rng: Arc::new(SeededRng::new(1)),
            executor: Arc::clone(&executor) as Arc<dyn Executor>,
        };
        let options = DatabaseOptions::for_tests();
        let database = Database::open(Path::new("/data"), options, seams.clone()).unwrap();
        let log = database.log(LogNumber::new(0)).unwrap();
        Self {
            executor,
            clock,
            log,
            database,
            seams,
        }
    }

    pub(super) fn executor(&self) -> Arc<dyn Executor> {
        Arc::clone(&self.executor) as Arc<dyn Executor>
    }

    pub(super) fn store(&self) -> LogStore {
        LogStore::new(self.log.clone(), &self.seams, self.database.directory())
    }

    /// Runs `work` while stepping the engine.
    pub(super) async fn drive<T>(&self, work: impl Future<Output = T>) -> T {
        crate::testing::stepping(&self.executor, work).await
    }
}

fn normal(index: u64, bytes: usize) -> RaftEntry {
    let mut payload = vec![0; bytes];
    payload[0] = 1;
    RaftEntry {
        log_id: log_id(1, 1, index),
        payload: LogPayload::Normal(EntryBytes(Bytes::from(payload))),
    }
}

/// Appends entries of these sizes from `first` on, without waiting for the disk.
async fn append(store: &mut LogStore, first: u64, sizes: &[usize]) {
    let entries = (first..)
        .zip(sizes)
        .map(|(index, bytes)| normal(index, *bytes));
    let entries: Vec<_> = entries.collect();
    store.append(entries, IOFlushed::noop()).await.unwrap();
}

#[tokio::test]
async fn an_append_is_readable_before_it_is_durable_and_its_callback_waits_for_the_sync() {
    let engine = Engine::open(&MemFs::new());
    let mut store = engine.store();
    let (flushed, mut durable) = TypeConfig::oneshot();
    store
        .append([normal(0, 10)], IOFlushed::signal(flushed))
        .await
        .unwrap();
    let read = store.limited_get_log_entries(0, 1).await.unwrap();
    assert_eq!(read, [normal(0, 10)]);
    assert!(
        durable.try_recv().is_err(),
        "the callback came before the sync"
    );
    engine.executor.run_until_idle();
    durable.try_recv().unwrap().unwrap();
}

#[tokio::test]
async fn a_vote_is_on_disk_when_it_is_saved() {
    let disk = MemFs::new();
    let vote = vote(3, 1, false);
    let engine = Engine::open(&disk);
    let mut store = engine.store();
    let saving = store.save_vote(&vote);
    tokio::pin!(saving);
    assert!(
        futures_util::poll!(&mut saving).is_pending(),
        "no vote without a sync"
    );
    engine.drive(saving).await.unwrap();
    for seed in 0..8 {
        let engine = Engine::open(&disk.crash_clone(&SeededRng::new(seed)));
        assert_eq!(engine.store().read_vote().await.unwrap(), Some(vote));
    }
}

#[tokio::test]
async fn a_replica_that_was_asked_to_save_a_vote_confirms_no_earlier_leader() {
    let disk = MemFs::new();
    let vote = |term| vote(term, 1, true);
    let engine = Engine::open(&disk);
    let mut store = engine.store();
    let given = Arc::clone(&store.submitted_vote);
    assert!(given.confirms(&vote(2)));
    let newer = vote(3);
    let saving = store.save_vote(&newer);
    tokio::pin!(saving);
    assert!(futures_util::poll!(&mut saving).is_pending());
    assert!(!given.confirms(&vote(2)), "the disk was waited for");
    engine.drive(saving).await.unwrap();
    // Nor does it after a restart.
    let mut store = Engine::open(&disk.crash_clone(&SeededRng::new(1))).store();
    store.read_vote().await.unwrap();
    let given = Arc::clone(&store.submitted_vote);
    assert!(!given.confirms(&vote(2)) && given.confirms(&newer));
}

#[tokio::test]
async fn reads_are_cut_by_bytes_but_never_empty() {
    let engine = Engine::open(&MemFs::new());
    let mut store = engine.store();
    let half = READ_BYTES_MAX / 2;
    let sizes = [half, half, half, READ_BYTES_MAX + 1, 10];
    for (index, bytes) in (0..).zip(sizes) {
        append(&mut store, index, &[bytes]).await;
        engine.executor.run_until_idle();
    }
    let mut counts = Vec::new();
    let mut next = 0;
    while next < 5 {
        let read = engine.drive(store.limited_get_log_entries(next, 5)).await;
        let read = read.unwrap();
        let bytes_of = |entry: &RaftEntry| payload::entry_bytes(&entry.payload);
        let bytes: usize = read.iter().map(bytes_of).sum();
        assert!(
            read.len() == 1 || bytes <= READ_BYTES_MAX,
            "{bytes} bytes at once"
        );
        assert_eq!(read[0].log_id.index, next);
        next += u64::try_from(read.len()).unwrap();
        counts.push(read.len());
    }
    assert!(counts.len() >= 3, "{counts:?}");
    let all = engine.drive(store.try_get_log_entries(0..5)).await.unwrap();
    assert_eq!(all.len(), 5);
    let mut reader = store.clone();
    let mut entries = Box::pin(engine.drive(reader.entries_stream(1..5)).await);
    let mut payloads = Payloads::default();
    for (whole, following) in all[1..].iter().zip((0..4).rev()) {
        let entry = engine.drive(entries.next()).await.unwrap().unwrap();
        assert_eq!(payload::entry_bytes(&entry.payload), 0, "openraft holds it");
        let completed = engine.drive(payloads.complete(&store, entry, following));
        assert_eq!(&completed.await.unwrap(), whole);
    }
}

#[tokio::test]
async fn committed_is_written_behind_and_never_ahead_of_the_log() {
    let disk = MemFs::new();
    let engine = Engine::open(&disk);
    let mut store = engine.store();
    append(&mut store, 0, &[10, 10]).await;
    store.save_committed(Some(log_id(1, 1, 1))).await.unwrap();
    engine.executor.run_until_idle();
    for seed in 0..16 {
        let engine = Engine::open(&disk.crash_clone(&SeededRng::new(seed)));
        let committed = engine.store().read_committed().await.unwrap();
        let last = engine.store().get_log_state().await.unwrap().last_log_id;
        assert!(committed.map(|id| id.index) <= last.map(|id| id.index));
    }
}

#[tokio::test]
async fn committed_entries_are_never_replaced() {
    let engine = Engine::open(&MemFs::new());
    let mut store = engine.store();
    append(&mut store, 0, &[10; 4]).await;
    let id = |index| log_id(1, 1, index);
    store.save_committed(Some(id(1))).await.unwrap();
    store.truncate_after(Some(id(2))).await.unwrap();
    store.truncate_after(Some(id(1))).await.unwrap();
    let refused = store.truncate_after(Some(id(0))).await.unwrap_err();
    let refused = refused.to_string();
    assert!(refused.contains("do not rebuild"), "{refused}");
    let reason = crate::StopReason::of_storage(format!("when Write Logs: {refused}"));
    assert!(matches!(reason, crate::StopReason::CommittedElsewhere(_)));
    assert_eq!(engine.log.last().map(|last| last.index.get()), Some(1));
}
