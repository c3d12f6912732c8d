//! Counts the disk reads of apply and of the read-ahead.

use std::time::Duration;

use kelp_seams::{Monotonic, WallMillis};
use kelp_state::testing::redis::{FlushedState, entry_of, fixture, redis};
use kelp_state::{EntryApplier, Operation};
use kelp_storage::IndexedBatch;
use kelp_storage::testing::FaultFs;

use super::*;

const NEXT: LogIndex = LogIndex::new(2);

/// The time of one file operation.
const DEVICE: Duration = Duration::from_micros(200);
const PAGE_CACHE: Duration = Duration::from_micros(5);

/// Only file operations take time.
struct DiskClock(Arc<FaultFs>, Duration);

impl Clock for DiskClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::from_nanos(0) + self.1 * u32::try_from(self.0.operation_count()).unwrap()
    }

    fn wall(&self) -> WallMillis {
        WallMillis::new(0)
    }
}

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
fn cold(latency: Duration) -> (FlushedState, ReadAhead) {
    let state = FlushedState::default();
    apply(&state, 0, &entry_of(0, 1, &[]));
    apply(&state, 1, &entry_of(1, 1, &fixture(400)));
    let state = state.reopened();
    let ahead = spawn(&state, latency);
    (state, ahead)
}

fn spawn(state: &FlushedState, latency: Duration) -> ReadAhead {
    let unflushed = Arc::new(Unflushed::new(1));
    let clock = Arc::new(DiskClock(Arc::clone(&state.disk), latency));
    ReadAhead::spawn(&*state.executor, clock, state.keyspace.clone(), unflushed)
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
        "zadd z nx 7 m350",
        "xadd x * f v",
        "eval \"return redis.call('lset', 'k', 200, 'new')\" 0",
    ];
    let payload = entry_of(2, 1, &lines.map(redis));
    let cold_reads = apply(&cold(DEVICE).0, 2, &payload);
    assert!(
        cold_reads > 0,
        "without the read-ahead, apply reads the disk"
    );
    let (state, ahead) = cold(DEVICE);
    ahead.appended(NEXT, &payload);
    run(&state);
    assert_eq!(apply(&state, 2, &payload), 0);
}

#[test]
fn only_redis_requests_on_tables_are_queued_and_applied_ones_are_dropped() {
    let payload = entry_of(2, 1, &[redis("lpop l")]);
    let ahead = spawn(&FlushedState::default(), DEVICE);
    ahead.appended(NEXT, &payload);
    assert_eq!(ahead.shared.queue.lock().len(), 0);

    let (state, ahead) = cold(DEVICE);
    let delete = Operation::Delete { key: "l".into() };
    ahead.shared.warm_count.store(0, Ordering::Relaxed);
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

/// Appends an entry with `line` `count` times, and returns how many were queued.
fn queued((state, ahead): &(FlushedState, ReadAhead), line: &str, count: u64) -> u64 {
    let counts = (0..count).map(|_| {
        ahead.appended(NEXT, &entry_of(2, 1, &[redis(line)]));
        let count = ahead.shared.queue.lock().len();
        run(state);
        count as u64
    });
    counts.sum()
}

/// A command that reads several blocks.
const SCATTERED: &str = "hdel h m1 m2 m3 m4 m5 m6 m7 m8 m9";

#[test]
fn entries_are_only_sampled_unless_reads_wait_for_the_disk() {
    let slow = cold(DEVICE);
    assert_eq!(queued(&slow, SCATTERED, 10), 10);
    queued(&slow, SCATTERED, WARM_ENTRIES_MIN);
    assert_eq!(queued(&slow, SCATTERED, 3 * SAMPLE_PERIOD), 3);
    queued(&slow, "zrem z m1 m2 m3 m4 m5 m6 m7 m8 m9", SAMPLE_PERIOD);
    assert_eq!(queued(&slow, SCATTERED, 10), 10);
}

#[test]
fn misses_that_the_page_cache_answers_do_not_end_the_sampling() {
    let quick = cold(PAGE_CACHE);
    let before = quick.0.disk.operation_count();
    assert_eq!(queued(&quick, SCATTERED, 3 * SAMPLE_PERIOD), 3);
    assert!(quick.0.disk.operation_count() > before + 1);
}

#[test]
fn rare_slow_reads_among_quick_ones_do_not_end_the_sampling() {
    let (_state, ahead) = cold(PAGE_CACHE);
    let mut job = ReadAheadJob {
        shared: Arc::clone(&ahead.shared),
        disk_weight: 0,
    };
    let mut is_sampling_after = |slow_count, quick_count| {
        job.weigh(Misses {
            slow_count,
            quick_count,
        });
        ahead.shared.warm_count.load(Ordering::Relaxed) >= WARM_ENTRIES_MIN
    };
    for _ in 0..100 {
        assert!(is_sampling_after(1, 0));
        assert!(is_sampling_after(3, 400));
    }
    assert!(!is_sampling_after(50, 400));
}
