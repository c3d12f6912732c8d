//! The scrub finds corruption in any file, does not report intact, removed or changing files, and
//! does not disturb other work.

use super::*;
use crate::base::damage::DamageKind;
use crate::base::error::OpenError;
use crate::database::DatabaseOptions;
use crate::database::tests::stage::{Fixture, Site, Stage, directory, must, position};
use crate::disk::vfs::{FaultOperation, MemFs, Vfs};
use crate::tables::catalog::KeyspaceOptions;

const INTERVAL: Duration = Duration::from_hours(1);

fn filled() -> Fixture {
    filled_with_rate(1 << 20)
}

/// Several files of the log, a vote and two tables.
fn filled_with_rate(scrub_bytes_per_second: u64) -> Fixture {
    let options = DatabaseOptions {
        scrub_interval: Some(INTERVAL),
        scrub_bytes_per_second,
        flush_interval: INTERVAL * 1000,
        ..DatabaseOptions::for_tests()
    };
    let site = Site::with(MemFs::new(), options);
    site.database.raise_boot().unwrap();
    let log = site.database.log_of(0);
    for index in 0..12 {
        log.append_one(index, vec![7; 400]);
        site.run();
    }
    log.put_vote(b"for node one", must()).unwrap();
    let fixture = site.with_keyspace("state", KeyspaceOptions::unlogged());
    for key in ["a", "m"] {
        fixture.put_one(key, vec![7; 3000]);
        fixture.keyspace.flush();
        fixture.stage.idle();
    }
    fixture
}

/// Lets time pass until a pass has ended, or damage was found.
fn scrub(fixture: &Fixture) {
    let passes = fixture.metrics().scrub_passes;
    for _ in 0..20_000 {
        if fixture.metrics().scrub_passes > passes || fixture.database.damage().is_some() {
            return;
        }
        fixture.stage.pass(Duration::from_millis(500));
    }
    panic!("a pass never ends");
}

/// Flips a bit in a new database, in file number `index` of those whose names contain `part`.
#[track_caller]
fn must_find_flip(part: &str, index: usize, position: usize) {
    let fixture = filled();
    let path = fixture.disk.paths_with(part).remove(index);
    fixture.disk.flip(&path, position);
    scrub(&fixture);
    let damage = fixture.database.damage().expect("it is found");
    assert_eq!(damage.path, path);
    assert_eq!(damage.kind, DamageKind::Corrupt);
    fixture.run();
    fixture.database.close().unwrap_err();
    let again = fixture.stage.open();
    assert!(matches!(again, Err(OpenError::Quarantined { .. })));
}

#[track_caller]
fn must_be_intact(fixture: &Fixture) {
    scrub(fixture);
    assert_eq!(fixture.database.damage(), None);
}

#[test]
fn an_intact_database_is_scrubbed_periodically() {
    let fixture = filled();
    assert!(fixture.disk.wal_names().len() >= 3, "some are closed");
    assert_eq!(fixture.disk.paths_with(".sst").len(), 2);
    for pass in 1..4 {
        must_be_intact(&fixture);
        let metrics = fixture.metrics();
        assert_eq!(metrics.scrub_passes, pass);
        // Identity, hard state, CURRENT, manifest, the tables and some files of the log.
        assert!(metrics.scrub_files >= pass * 8, "{}", metrics.scrub_files);
        assert!(metrics.scrub_age.is_some());
    }
    assert_eq!(fixture.metrics().rereads, 0);
    let elapsed = Duration::from_nanos(fixture.stage.clock.monotonic().as_nanos());
    assert!(elapsed > 2 * INTERVAL, "passes are apart");
}

#[test]
fn a_flipped_bit_anywhere_in_a_table_is_found() {
    let disk = filled().disk.kill_clone();
    for (index, path) in disk.paths_with(".sst").iter().enumerate() {
        let length = disk.read_whole(path).len();
        for position in (0..length).step_by(length / 7) {
            must_find_flip(".sst", index, position);
        }
    }
}

#[test]
fn a_flipped_bit_in_a_closed_file_of_the_log_is_found() {
    for position in [0, 9, 40, 61, 70, 200, 700, 1200] {
        must_find_flip(".wal", 0, position);
    }
}

#[test]
fn a_flipped_bit_in_manifest_identity_or_current_is_found() {
    for name in ["MANIFEST-", "IDENTITY", "CURRENT"] {
        for position in [1, 9, 12] {
            must_find_flip(name, 0, position);
        }
    }
    let end = usize::try_from(filled().metrics().manifest_bytes).unwrap();
    must_find_flip("MANIFEST-", 0, end - 8);
}

#[test]
fn a_lost_identity_is_found() {
    let fixture = filled();
    let path = directory().join("IDENTITY");
    fixture.disk.remove(&path).unwrap();
    scrub(&fixture);
    assert_eq!(fixture.database.damage().unwrap().path, path);
}

#[test]
fn a_damaged_slot_of_the_hard_state_is_written_again() {
    for slot in [0, 4096] {
        let fixture = filled();
        let path = directory().join("HARDSTATE");
        fixture.disk.flip(&path, slot + 70);
        must_be_intact(&fixture);
        fixture.database.close().unwrap();
        fixture.stage.open().unwrap();
    }
}

#[test]
fn an_unreadable_slot_of_the_hard_state_is_written_again() {
    for slot in [0, 4096] {
        let fixture = filled();
        let path = directory().join("HARDSTATE");
        fixture.faults.lose_sector(&path, slot..slot + 4096);
        must_be_intact(&fixture);
        // The older slot waits for the next change.
        fixture.database.raise_boot().unwrap();
        let file = fixture.faults.open(&path).unwrap();
        file.read_at(&mut [0; 8192], 0).unwrap();
    }
}

#[test]
fn a_hard_state_that_takes_nothing_any_more_stops_the_database() {
    let fixture = filled();
    let path = directory().join("HARDSTATE");
    for slot in [0, 4096] {
        fixture.disk.flip(&path, slot + 70);
    }
    fixture
        .faults
        .fail_once(FaultOperation::Write, "HARDSTATE", 5);
    scrub(&fixture);
    assert_eq!(fixture.database.damage().unwrap().path, path);
}

#[test]
fn a_file_that_fails_once_is_checked_again() {
    for (name, errno) in [("*.sst", 5), ("*.wal", 5), ("MANIFEST*", 5), ("*.sst", 12)] {
        let fixture = filled();
        fixture.faults.fail_once(FaultOperation::Read, name, errno);
        must_be_intact(&fixture);
        let rereads = u64::from(errno == 5);
        assert_eq!(fixture.metrics().rereads, rereads, "{name}");
    }
}

#[test]
fn a_file_that_cannot_be_read_stops_the_database() {
    let fixture = filled();
    fixture
        .faults
        .fail_times(FaultOperation::Read, "*.wal", 2, 5);
    scrub(&fixture);
    let damage = fixture.database.damage().unwrap();
    assert_eq!(damage.kind, DamageKind::Unreadable);
}

#[test]
fn the_rate_is_kept_and_no_step_reads_more_than_its_share() {
    let fixture = filled_with_rate(1000);
    scrub(&fixture);
    let took = fixture.stage.clock.monotonic();
    let took = took.saturating_duration_since(Monotonic::default());
    let bytes = fixture.metrics().scrub_bytes;
    let least = Duration::from_millis(bytes) + FIRST_DELAY;
    assert!(took >= least, "{took:?} for {bytes} bytes");
}

#[test]
fn files_that_go_while_they_are_read_are_no_damage() {
    let fixture = filled_with_rate(2000);
    let log = fixture.database.log_of(0);
    fixture.stage.pass(FIRST_DELAY);
    for round in 0..60 {
        fixture.put_one("a", vec![7; 3000]);
        fixture.keyspace.flush();
        let index = 12 + round;
        log.append_one(index, vec![7; 400]);
        fixture.stage.idle();
        log.discard_prefix(position(index - 2)).unwrap();
        fixture.stage.pass(Duration::from_millis(700));
        assert_eq!(fixture.database.damage(), None);
    }
    let metrics = fixture.metrics();
    assert!(metrics.compactions > 0 && metrics.manifest_rolls > 0);
    must_be_intact(&fixture);
}

#[test]
fn the_block_cache_is_left_alone() {
    let fixture = filled();
    let before = fixture.metrics().block_cache_bytes;
    must_be_intact(&fixture);
    let metrics = fixture.metrics();
    assert_eq!(metrics.block_cache_bytes, before);
    assert_eq!(metrics.block_cache_misses, 0);
}

#[test]
fn nothing_is_scrubbed_unless_asked_for() {
    let (stage, _database) = Stage::opened();
    stage.run();
    assert_eq!(stage.executor.next_timer(), None);
}
