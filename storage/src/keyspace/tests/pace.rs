//! Writers are throttled before they stall, and their waiting time is counted by cause.

use std::cell::Cell;
use std::thread;
use std::time::Duration;

use kelp_seams::{Clock, Monotonic};

use super::*;

const VALUE_BYTES: usize = 64 << 10;

thread_local! {
    /// Whether this thread runs jobs. A writer that creates a log file is not measured.
    static RUNS_JOBS: Cell<bool> = const { Cell::new(false) };
}

/// The clock advances only during waits, and by `sync_time` at each sync of a job.
fn open(mut options: DatabaseOptions, sync_time: Duration) -> Fixture {
    // The log is too large to cause a flush.
    options.wal_file_bytes = 32 << 20;
    options.wal_bytes_max = 1 << 30;
    let fixture = Fixture::with(options, KeyspaceOptions::default().uncompressed());
    let clock = Arc::clone(&fixture.stage.clock);
    fixture.disk.on_sync(Arc::new(move |_, _| {
        if RUNS_JOBS.get() {
            clock.advance(sync_time);
        }
    }));
    fixture
}

fn now(fixture: &Fixture) -> Monotonic {
    fixture.stage.clock.monotonic()
}

/// Writes a value and returns how long that took. Jobs run while the writer is stalled.
fn write(fixture: &Fixture, key: u32) -> Duration {
    let begun = now(fixture);
    let write = || fixture.put_one(key.to_be_bytes().to_vec(), vec![7; VALUE_BYTES]);
    if fixture.has_room() {
        write();
    } else {
        stalls(fixture, write);
    }
    now(fixture).saturating_duration_since(begun)
}

/// Calls `write` on a thread, and runs jobs while it is stalled. Returns whether it has stalled.
fn stalls(fixture: &Fixture, write: impl FnOnce() -> Written + Send) -> bool {
    let mut has_stalled = false;
    thread::scope(|scope| {
        let writer = scope.spawn(write);
        while !writer.is_finished() {
            if fixture.keyspace.shared.stalls.is_awaited() {
                has_stalled = true;
                step_job(fixture);
            } else {
                thread::yield_now();
            }
        }
    });
    has_stalled
}

/// Runs one job step, advancing the clock to when it is due.
fn step_job(fixture: &Fixture) {
    RUNS_JOBS.set(true);
    let has_stepped = fixture.stage.executor.step_one();
    RUNS_JOBS.set(false);
    if !has_stepped {
        let next = fixture.stage.executor.next_timer();
        let next = next.expect("a job will end the stall");
        let pause = next.saturating_duration_since(now(fixture));
        fixture.stage.clock.advance(pause);
    }
}

#[test]
fn writers_are_slowed_down_before_too_many_memtables_stop_them() {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 20,
        memtables_max: 10,
        table_bytes: 32 << 20,
        level_0_compaction_tables: 100,
        level_0_stop_tables: 1_000,
        ..DatabaseOptions::for_tests()
    };
    let fixture = open(options, Duration::from_millis(20));
    // Throttling uses the rate of earlier flushes.
    for key in 0..40 {
        write(&fixture, key);
    }
    fixture.keyspace.flush();
    RUNS_JOBS.set(true);
    fixture.run();
    RUNS_JOBS.set(false);
    let before = fixture.metrics();
    assert_eq!((before.paced_time, before.stalls), Default::default());

    let begun = now(&fixture);
    let mut pauses = [Duration::ZERO; 11];
    for key in 0..1_000 {
        let frozen = fixture.frozen_memtables();
        pauses[frozen] += write(&fixture, key);
        if frozen == 10 {
            break;
        }
    }
    assert_eq!(pauses[..7], [Duration::ZERO; 7], "there is much room");
    assert!(
        pauses[7..10].is_sorted_by(|one, other| one < other),
        "{pauses:?}"
    );
    let metrics = fixture.metrics();
    assert_eq!(metrics.stalls, 1);
    assert_eq!(metrics.paced_time, pauses[..10].iter().sum());
    assert_eq!(metrics.stall_time_memtables, pauses[10]);
    assert!(
        pauses[10] >= Duration::from_millis(20),
        "a flush has a sync"
    );
    assert_eq!(metrics.stall_time_tables, Duration::ZERO);
    let all = metrics.paced_time + metrics.stall_time_memtables;
    assert_eq!(now(&fixture).saturating_duration_since(begun), all);
}

#[test]
fn writers_are_slowed_down_before_too_many_tables_stop_them() {
    let options = DatabaseOptions {
        memtable_bytes: 512 << 10,
        memtables_max: 4,
        table_bytes: 32 << 20,
        level_base_bytes: 1 << 30,
        level_0_compaction_tables: 4,
        level_0_stop_tables: 12,
        // A step takes 16 s: no writer can be made slow enough for that.
        compaction_bytes_per_second: Some(64 << 10),
        ..DatabaseOptions::for_tests()
    };
    let fixture = open(options, Duration::ZERO);
    // Throttling uses the rate of an earlier compaction.
    for key in 0..40 {
        write(&fixture, key % 6);
        fixture.run();
    }
    while fixture.metrics().compactions == 0 {
        step_job(&fixture);
    }
    let before = fixture.metrics();
    assert_eq!((before.paced_time, before.stalls), Default::default());

    let begun = now(&fixture);
    let (mut paced, mut stopped) = (Duration::ZERO, Duration::ZERO);
    for key in 0..1_000 {
        let has_room = fixture.has_room();
        let took = write(&fixture, key % 60);
        if !has_room {
            stopped = took;
            break;
        }
        paced += took;
        fixture.run();
    }
    let metrics = fixture.metrics();
    assert_eq!(metrics.stalls, 1);
    assert!(paced >= Duration::from_secs(1), "{paced:?}");
    assert_eq!(metrics.paced_time, paced);
    assert!(stopped >= Duration::from_secs(1), "{stopped:?}");
    assert_eq!(metrics.stall_time_tables, stopped);
    assert_eq!(metrics.stall_time_memtables, Duration::ZERO);
    assert_eq!(
        now(&fixture).saturating_duration_since(begun),
        paced + stopped
    );
}

/// Many small tables from one flush do not mean that compaction lags.
#[test]
fn small_tables_of_one_flush_do_not_stop_writers() {
    let options = DatabaseOptions {
        memtable_bytes: 512 << 10,
        table_bytes: 4 << 10,
        level_0_compaction_tables: 2,
        level_0_stop_tables: 6,
        // No compaction ends in this test.
        compaction_bytes_per_second: Some(1),
        ..DatabaseOptions::for_tests()
    };
    let fixture = open(options, Duration::ZERO);
    let tables = || fixture.sources().version().level(0).len();
    for key in 0..1_000 {
        write(&fixture, key % 60);
        fixture.run();
        if tables() > 6 {
            break;
        }
    }
    assert!(tables() > 6, "{} tables", tables());
    assert!(fixture.has_room());
    assert_eq!(fixture.metrics().stalls, 0);
}

const STORE_KINDS: [KeyspaceKind; 2] = [KeyspaceKind::Tree, KeyspaceKind::Hash];
const STORE_MEMTABLE_BYTES: usize = 1 << 20;
const LARGE_BYTES: usize = STORE_MEMTABLE_BYTES * 2 / 3;
const SMALL_BYTES: usize = 8 << 10;

/// A keyspace whose running flush ends in a minute. No job runs unless the test steps it.
fn in_long_flush(kind: KeyspaceKind) -> Fixture {
    let options = DatabaseOptions {
        memtable_bytes: STORE_MEMTABLE_BYTES,
        memtables_max: 4,
        wal_file_bytes: 32 << 20,
        wal_bytes_max: 1 << 30,
        ..DatabaseOptions::for_tests()
    };
    let fixture = Fixture::with(options, kind.into());
    let forecast = fixture.flush_forecast();
    forecast.update(1, 61, Duration::from_secs(1));
    fixture
}

/// Writes a value of `bytes`. Returns how long that took, or `None` if it stalled until a flush.
fn time_of(fixture: &Fixture, bytes: usize) -> Option<Duration> {
    let begun = now(fixture);
    let key = fixture.memtable_usage().entries.to_be_bytes().to_vec();
    let has_stalled = stalls(fixture, || fixture.put_one(key, vec![7; bytes]));
    (!has_stalled).then(|| now(fixture).saturating_duration_since(begun))
}

fn fill_with_large_batches(fixture: &Fixture) {
    while fixture.has_room() {
        time_of(fixture, LARGE_BYTES).unwrap();
    }
}

#[test]
fn small_writes_do_not_queue_behind_the_delay_of_a_large_batch() {
    for kind in STORE_KINDS {
        let fixture = in_long_flush(kind);
        let begun = now(&fixture);
        let own = time_of(&fixture, LARGE_BYTES).unwrap();
        assert!(own > Duration::from_secs(5), "{own:?}");
        // The pause of a small write that came at the start of that one.
        let throttle = &fixture.keyspace.shared.throttle;
        assert_eq!(throttle.add(Duration::ZERO, begun, own), None);
    }
}

#[test]
fn a_small_write_pauses_briefly_in_the_last_free_bytes() {
    for kind in STORE_KINDS {
        let fixture = in_long_flush(kind);
        let mut longest = Duration::ZERO;
        while fixture.has_room() {
            longest = longest.max(time_of(&fixture, SMALL_BYTES).unwrap());
        }
        assert_eq!(longest, Duration::from_millis(250));
    }
}

#[test]
fn small_writes_go_on_within_a_reserve_in_each_stall() {
    for kind in STORE_KINDS {
        let fixture = in_long_flush(kind);
        for _ in 0..2 {
            fill_with_large_batches(&fixture);
            let pauses = std::iter::from_fn(|| time_of(&fixture, SMALL_BYTES));
            let pauses: Vec<_> = pauses.take(100).collect();
            assert_eq!(pauses.len(), 31, "a quarter of a memtable");
            assert!(pauses.iter().all(|pause| pause.as_millis() <= 250));
        }
    }
}

#[test]
fn the_reserve_is_not_for_large_writes_or_those_that_may_not_wait() {
    let fixture = in_long_flush(KeyspaceKind::Tree);
    fill_with_large_batches(&fixture);
    let mut batch = WriteBatch::new();
    batch.put("key", "value");
    let options = WriteOptions {
        durability: Durability::Os,
        no_stall: true,
    };
    let outcome = fixture.write_with(batch, options);
    assert!(matches!(outcome, Err(StorageError::Stalled)));
    assert_eq!(time_of(&fixture, VALUE_BYTES), None);
}
