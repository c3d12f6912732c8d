//! Values that expire.

use std::time::Duration;

use super::*;
use crate::tables::catalog::CompactionStyle;

fn write_until(keyspace: &Keyspace, key: &'static str, time: WallMillis) {
    let mut batch = WriteBatch::new();
    batch.put_until(key, b"value", time);
    keyspace.write(batch).unwrap();
}

fn later(time: WallMillis, seconds: u64) -> WallMillis {
    WallMillis::new(time.get() + seconds * 1_000)
}

fn keys(view: &ReadView) -> Vec<Bytes> {
    let entries = scan(view, Direction::Forward);
    entries.into_iter().map(|(key, _)| key).collect()
}

/// A process that starts on `disk` when the wall clock shows `time`.
fn start_at(disk: &MemFs, time: WallMillis) -> (Stage, Database, Keyspace) {
    let stage = Stage::on(disk);
    stage.clock.set_wall(time);
    let database = stage.open().unwrap();
    let sessions = database.keyspace("sessions").unwrap();
    (stage, database, sessions)
}

/// Causes a compaction of the keys from `a` to `z`, and sets these two.
fn rewrite(stage: &Stage, keyspace: &Keyspace) {
    for round in ["1", "2", "3", "4"] {
        keyspace.put_one("a", round);
        keyspace.put_one("z", round);
        stage.flush(keyspace);
    }
}

#[test]
fn what_has_expired_vanishes_from_new_views_and_from_the_disk() {
    let disk = MemFs::new();
    let (stage, database, sessions) = start_at(&disk, WallMillis::new(1_700_000_000_000));
    sessions.put_one("for ever", "value");
    sessions.put_one("short", "an older value must not come to light");
    stage.flush(&sessions);
    let now = database.now();
    write_until(&sessions, "short", later(now, 10));
    write_until(&sessions, "long", later(now, 1_000));
    let view = sessions.view();
    assert_eq!(view.get(b"short").unwrap(), Some("value".into()));
    stage.clock.advance(Duration::from_secs(10));
    for _ in 0..2 {
        assert_eq!(keys(&sessions.view()), ["for ever", "long"]);
        assert_eq!(sessions.view().get(b"short").unwrap(), None);
        assert_eq!(
            view.get(b"short").unwrap(),
            Some("value".into()),
            "a view stays as it was"
        );
        stage.flush(&sessions);
    }
    for round in ["1", "2", "3"] {
        sessions.put_one("short or not", round);
        sessions.put_one("a", round);
        stage.flush(&sessions);
    }
    let sources = sessions.sources();
    let stored = sources.version().get(b"short", SequenceNumber::MAX);
    assert_eq!(stored.unwrap(), None, "the expired value is gone");
    database.close().unwrap();
    // The next process's clock is behind, but expired values stay expired.
    let stage = Stage::new(Arc::new(disk));
    stage.clock.set_wall(WallMillis::new(5));
    let database = stage.open().unwrap();
    assert!(database.now().get() >= 1_700_000_010_000);
}

#[test]
fn a_clock_that_jumps_ahead_removes_nothing_until_it_is_confirmed() {
    let (stage, database) = Stage::opened();
    let sessions = database.keyspace("sessions").unwrap();
    write_until(&sessions, "key", later(database.now(), 100_000));
    stage.clock.set_wall(WallMillis::new(u64::MAX / 2));
    assert_eq!(keys(&sessions.view()), ["key"]);
    assert!(database.clock_has_jumped());
    database.confirm_clock();
    assert_eq!(keys(&sessions.view()), [""; 0]);
}

#[test]
fn an_unlogged_keyspace_has_the_time_that_its_reader_says() {
    let keyspace = usual();
    write_until(&keyspace, "key", WallMillis::new(100));
    flush_all(&keyspace);
    let at = |time| keys(&keyspace.view().at_time(WallMillis::new(time))).len();
    assert_eq!([at(0), at(99), at(100), at(u64::MAX)], [1, 1, 0, 0]);
    assert_eq!(keys(&keyspace.view()).len(), 1);
}

#[test]
fn a_view_within_a_batch_has_the_time_at_which_it_was_made() {
    let (stage, database) = Stage::opened();
    let sessions = database.keyspace("sessions").unwrap();
    let mut batch = WriteBatch::new();
    batch.put_until("key", b"value", later(database.now(), 10));
    let written = sessions.write(batch).unwrap();
    assert_eq!(keys(&written.view_at(written.last)), ["key"]);
    stage.clock.advance(Duration::from_secs(10));
    assert_eq!(keys(&written.view_at(written.last)), [""; 0]);
}

#[test]
fn the_caller_sets_the_expiry_time_of_an_unlogged_keyspace() {
    let (stage, database) = Stage::opened();
    let replicated = database.unlogged_keyspace("state").unwrap();
    let time = WallMillis::new(1_000);
    write_until(&replicated, "key", time);
    rewrite(&stage, &replicated);
    assert_eq!(keys(&replicated.view()), ["a", "key", "z"]);
    assert_eq!(keys(&replicated.view().at_time(time)), ["a", "z"]);
    replicated.remove_expired(time);
    rewrite(&stage, &replicated);
    assert_eq!(
        keys(&replicated.view()),
        ["a", "z"],
        "it is gone from the disk"
    );
}

#[test]
fn a_keyspace_at_rest_gives_back_what_has_expired() {
    for compaction in [CompactionStyle::Leveled, CompactionStyle::SizeTiered] {
        let (stage, database) = Stage::opened();
        let options = KeyspaceOptions::default().with_style(compaction);
        let sessions = database.keyspace_with("sessions", options).unwrap();
        let end = later(database.now(), 100);
        for key in 0..2_000_u32 {
            let mut batch = WriteBatch::new();
            let key = key.to_be_bytes().to_vec();
            batch.put_until(key, b"a value of some length", end);
            sessions.write(batch).unwrap();
            stage.run();
        }
        sessions.put_one("for ever", "value");
        sessions.flush();
        let tables = || {
            stage.run();
            database.metrics().level_tables.iter().sum::<u64>()
        };
        assert!(tables() > 3, "{compaction:?}");
        stage.clock.advance(Duration::from_secs(99));
        assert!(tables() > 3, "{compaction:?}");
        stage.clock.advance(Duration::from_mins(2));
        assert_eq!(tables(), 1, "{compaction:?}");
        assert_eq!(keys(&sessions.view()), ["for ever"]);
    }
}

#[test]
fn what_had_expired_stays_so_for_the_next_process() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let sessions = database.keyspace("sessions").unwrap();
    let start = database.now();
    write_until(&sessions, "key", later(start, 10));
    stage.clock.advance(Duration::from_secs(10));
    assert_eq!(keys(&sessions.view()), [""; 0]);
    database.close().unwrap();
    drop((sessions, database));
    let (_, _database, sessions) = start_at(&disk, start);
    assert_eq!(keys(&sessions.view()), [""; 0], "it was in the log alone");
}

#[test]
fn a_clock_that_was_far_ahead_once_expires_nothing_for_good() {
    let disk = MemFs::new();
    let start = WallMillis::new(1_700_000_000_000);
    let (stage, database, sessions) = start_at(&disk, start);
    write_until(&sessions, "key", later(database.now(), 3_600));
    stage.flush(&sessions);
    database.close().unwrap();
    drop((sessions, database));

    let (stage, database, sessions) = start_at(&disk, later(start, 400 * 86_400));
    assert_eq!(keys(&sessions.view()), [""; 0]);
    rewrite(&stage, &sessions);
    stage.clock.set_wall(later(start, 60));
    assert_eq!(keys(&sessions.view()), ["a", "key", "z"]);
    stage.clock.set_wall(later(start, 400 * 86_400));
    database.close().unwrap();
    drop((sessions, database));

    let (stage, _database, sessions) = start_at(&disk, later(start, 120));
    assert_eq!(keys(&sessions.view()), ["a", "key", "z"]);
    stage.clock.advance(Duration::from_hours(1));
    assert_eq!(keys(&sessions.view()), ["a", "z"]);
}
