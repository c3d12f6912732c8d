//! Write stalls: writers that outrun flush and compaction.

use super::*;
use crate::database::tests::shorthand::ENOMEM;

fn refuse_tables(fixture: &Fixture) {
    fixture
        .faults
        .fail_always(FaultOperation::Create, "*.sst", ENOSPC);
}

/// Writes until a write stall begins.
fn fill(fixture: &Fixture) -> usize {
    let mut written = 0;
    while fixture.has_room() {
        fixture.put_one(format!("key {written}"), vec![1; 1_000]);
        written += 1;
        assert!(written < 1_000, "there is always room");
    }
    written
}

fn wait(fixture: &Fixture) -> Arc<AtomicUsize> {
    let woken = Arc::new(AtomicUsize::new(0));
    let inside = Arc::clone(&woken);
    fixture.on_room(Box::new(move || {
        inside.fetch_add(1, Ordering::SeqCst);
    }));
    woken
}

#[test]
fn a_stalled_writer_is_woken_once_by_the_flush() {
    let fixture = Fixture::new();
    assert_eq!(wait(&fixture).load(Ordering::SeqCst), 1, "there is room");
    fill(&fixture);
    let metrics = fixture.metrics();
    assert_eq!((metrics.frozen_memtables, metrics.stalls), (3, 1));
    assert!(!fixture.database.admission_open());
    let woken = wait(&fixture);
    assert_eq!(woken.load(Ordering::SeqCst), 0);
    fixture.run();
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    assert!(fixture.database.admission_open());
    fill(&fixture);
    fixture.run();
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    assert_eq!(fixture.metrics().stalls, 2);
}

#[test]
fn large_batches_stall_writes_before_the_count_of_memtables_does() {
    let fixture = Fixture::new();
    let has_room = ["a", "b"].map(|key| {
        fixture.put_one(key, vec![1; 16 << 20]);
        fixture.has_room()
    });
    assert_eq!(has_room, [true, false]);
    let metrics = fixture.metrics();
    assert_eq!((metrics.frozen_memtables, metrics.stalls), (2, 1));
    let woken = wait(&fixture);
    fixture.run();
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    assert!(fixture.database.admission_open());
}

#[test]
fn a_full_disk_stops_the_writer_and_loses_nothing() {
    let fixture = Fixture::new();
    refuse_tables(&fixture);
    let written = fill(&fixture);
    let woken = wait(&fixture);
    for _ in 0..6 {
        fixture.run();
        fixture.stage.clock.advance(Duration::from_secs(5));
    }
    assert_eq!(woken.load(Ordering::SeqCst), 0);
    let metrics = fixture.metrics();
    assert_eq!((metrics.flushes, metrics.flush_failures), (0, 6));
    let view = fixture.view();
    assert_eq!(scan(&view, Direction::Forward).len(), written);
    fixture.faults.clear();
    fixture.run();
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    fixture.settle();
    assert_eq!(fixture.metrics().memtables, 0);
    let view = fixture.reopened().view();
    assert_eq!(scan(&view, Direction::Forward).len(), written);
}

#[test]
fn a_failed_flush_is_tried_again_after_a_pause_that_doubles() {
    let fixture = Fixture::new();
    refuse_tables(&fixture);
    fixture.put_one("key", "value");
    fixture.settle();
    let failures = || fixture.metrics().flush_failures;
    for (count, pause) in (1..).zip([100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000]) {
        fixture.stage.pass(Duration::from_millis(pause - 1));
        assert_eq!(failures(), count, "before the end of {pause} ms");
        fixture.stage.pass(Duration::from_millis(1));
        assert_eq!(failures(), count + 1, "after {pause} ms");
    }
}

/// Flushes tables that cannot be compacted, while `has_room` holds. Returns their number.
fn fill_level_0(fixture: &Fixture, has_room: impl Fn(&Fixture) -> bool) -> u64 {
    let mut flushes = 0;
    while has_room(fixture) {
        fixture.faults.clear();
        fixture.put_one("same key", vec![0; 10]);
        fixture.keyspace.flush();
        // Tables can be opened, but their data cannot be read.
        while fixture.metrics().flushes == flushes {
            assert!(fixture.stage.executor.step_one());
        }
        fixture
            .faults
            .fail_always(FaultOperation::Read, "*.sst", ENOMEM);
        fixture.run();
        flushes += 1;
        assert!(flushes < 100, "there is always room");
    }
    flushes
}

#[test]
fn an_unthrottled_writer_gets_twice_the_tables_and_no_more_memtables() {
    let usual = fill_level_0(&Fixture::new(), |fixture| fixture.has_room());
    let more = fill_level_0(&Fixture::new(), |fixture| fixture.has_room_unthrottled());
    assert_eq!(more, 2 * usual);
    let fixture = Fixture::new();
    refuse_tables(&fixture);
    fill(&fixture);
    assert!(!fixture.has_room_unthrottled());
}

#[test]
fn too_many_tables_of_level_0_stop_the_writer_until_they_are_compacted() {
    let fixture = Fixture::new();
    fill_level_0(&fixture, |fixture| fixture.has_room());
    let woken = wait(&fixture);
    assert_eq!(fixture.metrics().stalls, 1);
    fixture.faults.clear();
    for _ in 0..3 {
        fixture.run();
        fixture.stage.clock.advance(Duration::from_secs(10));
    }
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    assert!(fixture.metrics().compactions > 0);
}

#[test]
fn waiting_ends_with_the_database() {
    let fixture = Fixture::new();
    refuse_tables(&fixture);
    fill(&fixture);
    let woken = wait(&fixture);
    fixture.database.close().unwrap();
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    assert!(fixture.has_room());
    assert_eq!(wait(&fixture).load(Ordering::SeqCst), 1);
    fixture.put_one("late", "value");
    let view = fixture.view();
    assert_eq!(view.get(b"late").unwrap(), Some(Bytes::from("value")));
}

#[test]
fn waiting_ends_when_the_log_has_failed_and_writes_are_refused() {
    let fixture = Fixture::new();
    let log = fixture.database.log_of(0);
    log.append(vec![entry(0, vec![7; 10])], Box::new(drop))
        .unwrap();
    fill(&fixture);
    let woken = wait(&fixture);
    fixture.faults.fail_once(FaultOperation::Sync, "*.wal", EIO);
    fixture.run();
    assert!(fixture.metrics().poisoned);
    assert_eq!(fixture.metrics().flushes, 0);
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    assert!(fixture.has_room());
    let batch = WriteBatch::of_put("late", "value");
    let refused = fixture.write(batch).unwrap_err();
    assert!(matches!(refused, StorageError::Poisoned(_)), "{refused:?}");
}

#[test]
fn a_keyspace_with_a_broken_table_refuses_writes_and_names_the_file() {
    let fixture = Fixture::new();
    fixture.put_one("a", vec![7; 500]);
    fixture.settle();
    let tables = <[_; 1]>::try_from(fixture.disk.paths_with(".sst"));
    let [path] = tables.expect("one flush, one table");
    fixture.disk.flip(&path, 20);
    let mut refused = None;
    for number in 0..2_000 {
        let batch = WriteBatch::of_put(Bytes::from(format!("a{number:04}")), vec![7; 100]);
        if let Err(error) = fixture.write(batch) {
            refused = Some(error);
            break;
        }
        fixture.run();
    }
    let Some(StorageError::Damaged(damage)) = refused else {
        panic!("compaction reads every table at last: {refused:?}")
    };
    assert_eq!(damage.path, path);
    assert!(fixture.has_room(), "nobody waits for what cannot come");
    let view = fixture.view();
    assert!(
        view.get(b"a0000").unwrap().is_some(),
        "the rest is readable"
    );
    assert!(matches!(view.get(b"a"), Err(StorageError::Corruption(_))));
}
