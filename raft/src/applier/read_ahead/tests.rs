//! Counts the disk reads of apply and of the read-ahead.

use kelp_state::testing::redis::{FlushedState, entry_of, fixture, redis};
use kelp_state::{EntryApplier, Operation};

use kelp_storage::IndexedBatch;

use super::*;

const NEXT: LogIndex = LogIndex::new(2);

/// Applies an entry, and returns the number of file operations that this took.
fn apply(state: &FlushedState, index: u64, payload: &Bytes) -> u64 {
    let (view, mut batch) = (state.keyspace.view(), IndexedBatch::new());
    let mut applier = EntryApplier::load(&view).unwrap();
    let position = kelp_state::testing::position(1, 1, index);
    let before = state.disk.operation_count();
    applier.apply(position, payload, &view, &mut batch).unwrap();
    let count = state.disk.operation_count() - before;
    state.keyspace.write(batch.into_batch()).unwrap();
    count
}

/// Collections of several blocks each, none of them cached.
fn cold() -> (FlushedState, ReadAhead) {
    let state = FlushedState::default();
    apply(&state, 0, &entry_of(0, 1, &[]));
    apply(&state, 1, &entry_of(1, 1, &fixture(400)));
    let state = state.reopened();
    let ahead = spawn(&state);
    (state, ahead)
}

fn spawn(state: &FlushedState) -> ReadAhead {
    let unflushed = Arc::new(Unflushed::new(1));
    ReadAhead::spawn(&*state.executor, state.keyspace.clone(), unflushed)
}

/// Runs the job, and returns its number of file operations.
fn run(state: &FlushedState) -> u64 {
    let before = state.disk.operation_count();
    state.executor.run_until_idle();
    state.disk.operation_count() - before
}

#[test]
fn apply_reads_no_disk_after_the_read_ahead() {
    let lines = [
        "hincrby h m300 1",
        "srem e m7",
        "lmove l k right left",
        "zadd z 7 m350",
        "zpopmin y",
        "xack x group 1-1",
        "eval \"return redis.call('lset', 'k', 200, 'new')\" 0",
    ];
    let payload = entry_of(2, 1, &lines.map(redis));
    let cold_reads = apply(&cold().0, 2, &payload);
    assert!(
        cold_reads > 0,
        "without the read-ahead, apply reads the disk"
    );
    let (state, ahead) = cold();
    ahead.appended(NEXT, &payload);
    run(&state);
    assert_eq!(apply(&state, 2, &payload), 0);
}

#[test]
fn only_redis_requests_on_tables_are_queued_and_applied_ones_are_dropped() {
    let payload = entry_of(2, 1, &[redis("lpop l")]);
    let ahead = spawn(&FlushedState::default());
    ahead.appended(NEXT, &payload);
    assert_eq!(ahead.shared.queue.lock().len(), 0);

    let (state, ahead) = cold();
    let delete = Operation::Delete { key: "l".into() };
    ahead.appended(NEXT, &entry_of(2, 1, &[delete]));
    assert_eq!(ahead.shared.queue.lock().len(), 0);
    for _ in 0..2 * QUEUE_COUNT_MAX {
        ahead.appended(NEXT, &payload);
    }
    assert_eq!(ahead.shared.queue.lock().len(), QUEUE_COUNT_MAX);
    ahead.shared.unflushed.written(Some(NEXT));
    assert_eq!(run(&state), 0);
    assert_eq!(ahead.shared.queue.lock().len(), 0);
}

#[test]
fn cached_workload_is_only_sampled_until_a_read_needs_the_disk() {
    let (state, ahead) = cold();
    let queued = |line, count| {
        let payload = entry_of(2, 1, &[redis(line)]);
        let counts = (0..count).map(|_| {
            ahead.appended(NEXT, &payload);
            let count = ahead.shared.queue.lock().len();
            run(&state);
            count
        });
        counts.sum::<usize>()
    };
    queued("lpop l", 1 + WARM_ENTRIES_MIN);
    assert_eq!(queued("lpop l", 3 * SAMPLE_PERIOD), 3);
    queued("hdel h m1", SAMPLE_PERIOD);
    assert_eq!(queued("lpop l", 10), 10);
}
