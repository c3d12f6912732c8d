//! Applier shutdown and write stalls.

mod shards;

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_seams::{Clock, ManualClock, SteppedExecutor};
use kelp_state::testing::{SteppedDatabase, keyspace};
use kelp_state::{LogIndex, Operation, StateView, VALUE_BYTES_MAX};
use kelp_storage::testing::{Fault, FaultFs, FaultOperation, FaultRule, MemFs};
use kelp_storage::{Database, DatabaseOptions, WriteBatch};

use super::*;
use crate::base::type_config::{EntryBytes, LogPayload, RaftEntry};
use crate::testing::{Recorder, applier_parts, log_id};

#[test]
fn chunk_that_comes_after_the_stop_fails_at_once() {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
    let executor = SteppedExecutor::new(Arc::clone(&clock));
    let unflushed = Arc::new(Unflushed::new(1));
    let spawned = Applier::spawn(&executor, applier_parts(clock, keyspace(), unflushed));
    let applier = spawned.unwrap();
    let before = applier.apply(Chunk::default(), ApplyMode::Running);
    let mut before = Box::pin(before);
    assert!(before.as_mut().now_or_never().is_none());
    applier.stop();
    let after = applier.apply(Chunk::default(), ApplyMode::Running);
    for late in [before.now_or_never(), after.now_or_never()] {
        assert!(late.expect("nobody will answer later").is_err());
    }
}

/// A keyspace in a write stall, on a disk that temporarily fails to create tables.
struct Full {
    clock: Arc<ManualClock>,
    executor: Arc<SteppedExecutor>,
    database: Database,
    applier: Applier,
}

/// How many table creations fail.
const FAILURES: u64 = 5;

const ENOSPC: i32 = 28;

impl Full {
    fn new() -> Self {
        let faults = FaultFs::over(MemFs::new());
        faults.add(FaultRule {
            name: Some("*.sst".to_owned()),
            count: FAILURES,
            ..FaultRule::once(Some(FaultOperation::Create), 0, Fault::Errno(ENOSPC))
        });
        let opened = SteppedDatabase::open(Arc::new(faults), DatabaseOptions::for_tests());
        let keyspace = opened.keyspace();
        let (database, clock, executor) = (opened.database, opened.clock, opened.executor);
        let unflushed = Arc::new(Unflushed::new(u64::MAX));
        let applier = Applier::spawn(
            &*executor,
            applier_parts(clock.clone(), keyspace.clone(), unflushed),
        );
        while keyspace.has_room() {
            let mut batch = WriteBatch::new();
            batch.put("key", vec![0; 1024]);
            keyspace.write(batch).unwrap();
        }
        assert!(!database.admission_open(), "new work is refused early");
        Self {
            clock,
            executor,
            database,
            applier: applier.unwrap(),
        }
    }
}

#[test]
fn chunk_waits_until_a_flush_ends_the_write_stall() {
    let full = Full::new();
    let mut done = Box::pin(full.applier.apply(Chunk::default(), ApplyMode::Running));
    let mut pauses = 0;
    let result = loop {
        full.executor.run_until_idle();
        if let Some(result) = done.as_mut().now_or_never() {
            break result;
        }
        pauses += 1;
        full.clock.advance(Duration::from_secs(5));
    };
    assert!(result.is_ok());
    assert_eq!(pauses, FAILURES, "it waited for each try of the flush");
    assert!(full.database.admission_open());
}

#[test]
fn stalled_wait_ends_when_the_applier_or_database_stops() {
    let result_after = |stop: fn(&Full)| {
        let full = Full::new();
        let mut done = Box::pin(full.applier.apply(Chunk::default(), ApplyMode::Running));
        assert!(done.as_mut().now_or_never().is_none());
        full.executor.run_until_idle();
        stop(&full);
        done.now_or_never().expect("it was answered")
    };
    assert!(result_after(|full| full.applier.stop()).is_err());
    let closed = result_after(|full| {
        full.database.close().unwrap();
        full.executor.run_until_idle();
    });
    assert!(closed.is_ok());
}

/// An entry of one sub-batch of node 1.
fn entry_of(index: u64, operations: &[Operation]) -> RaftEntry {
    let entry = kelp_state::testing::redis::entry_of(index, 1, operations);
    RaftEntry {
        log_id: log_id(1, 1, index),
        payload: LogPayload::Normal(EntryBytes(entry)),
    }
}

#[test]
fn puts_cause_a_pause_during_a_slow_first_compaction() {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 20,
        compaction_bytes_per_second: Some(1 << 20),
        ..DatabaseOptions::default()
    };
    let opened = SteppedDatabase::open(Arc::new(MemFs::new()), options);
    let unflushed = Arc::new(Unflushed::new(u64::MAX));
    let parts = applier_parts(opened.clock.clone(), opened.keyspace(), unflushed);
    let applier = Applier::spawn(&*opened.executor, parts).unwrap();
    let pause = (0..100).find_map(|index| {
        let mut value = vec![0; 256 << 10];
        opened.seams.rng.fill(&mut value);
        let put = Operation::put(format!("key{}", index % 7).into(), value.into());
        let mut chunk = Chunk::default();
        chunk.push(entry_of(index, &[put]), 0, None);
        let mut done = Box::pin(applier.apply(chunk, ApplyMode::Running));
        assert!(done.as_mut().now_or_never().is_none());
        opened.clock.advance(Duration::from_millis(100));
        opened.executor.run_until_idle();
        applier.published.throttle.take()
    });
    assert!(pause.is_some());
    assert_eq!(opened.database.metrics().compactions, 0);
}

#[test]
fn chunk_with_large_writes_is_split_at_entry_boundaries() {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
    let executor = SteppedExecutor::new(Arc::clone(&clock));
    let (keyspace, unflushed) = (keyspace(), Arc::new(Unflushed::new(u64::MAX)));
    let observer = Arc::new(Recorder::default());
    let parts = ApplierParts {
        observer: observer.clone(),
        ..applier_parts(clock, keyspace.clone(), unflushed)
    };
    let applier = Applier::spawn(&executor, parts).unwrap();
    let key = Bytes::from_static(b"k");
    let large = Bytes::from(vec![1; VALUE_BYTES_MAX - 100]);
    let append = |value| Operation::Append {
        key: key.clone(),
        value,
    };
    let small = |count| vec![append("x".into()); count];
    let chunk_of = [vec![append(large)], small(8), small(1)];
    let mut chunk = Chunk::default();
    for (index, operations) in (0..).zip(&chunk_of) {
        chunk.push(entry_of(index, operations), 0, None);
    }
    let mut done = Box::pin(applier.apply(chunk, ApplyMode::Running));
    assert!(done.as_mut().now_or_never().is_none());
    executor.run_until_idle();
    assert!(done.now_or_never().expect("it is applied").is_ok());
    let seen = observer.seen.lock().unwrap();
    let views: Vec<_> = seen
        .iter()
        .map(|(index, _, _, applied)| (*index, *applied))
        .collect();
    let expected = [0, 1, 2]
        .map(LogIndex::new)
        .map(|index| (index, Some(index)));
    assert_eq!(
        views, expected,
        "each sub-batch has the view right after it"
    );
    let record = StateView::new(keyspace.view()).get(0, &key).unwrap();
    let length = record.map(|record| record.value.len());
    assert_eq!(length, Some(VALUE_BYTES_MAX - 100 + 9));
}

#[test]
fn what_is_seen_in_the_tables_first_counts_as_written() {
    let unflushed = Unflushed::new(u64::MAX);
    unflushed.written(Some(LogIndex::new(4)));
    unflushed.flushed(Some(LogIndex::new(9)));
    assert_eq!(unflushed.written_through(), Some(LogIndex::new(9)));
    unflushed.flushed(Some(LogIndex::new(7)));
    assert_eq!(unflushed.written_through(), Some(LogIndex::new(9)));
}
