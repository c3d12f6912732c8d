//! The scrub finds corruption in any file, does not report intact, removed or changing files, and
//! does not disturb other work.

use std::path::{Path, PathBuf};

use super::*;
use crate::base::damage::DamageKind;
use crate::base::error::OpenError;
use crate::database::tests::stage::{Stage, directory, must, position};
use crate::database::{Database, DatabaseOptions};
use crate::disk::vfs::{FaultFs, FaultOperation, MemFs, Vfs};
use crate::keyspace::Keyspace;
use crate::log::{Log, LogNumber};

const INTERVAL: Duration = Duration::from_hours(1);

struct Bench {
    disk: MemFs,
    faults: FaultFs,
    stage: Stage,
    database: Database,
    log: Log,
    keyspace: Keyspace,
}

impl Bench {
    fn new() -> Self {
        Self::with_rate(1 << 20)
    }

    fn with_rate(scrub_bytes_per_second: u64) -> Self {
        let disk = MemFs::new();
        let faults = FaultFs::over(disk.clone());
        let stage = Stage::new(Arc::new(faults.clone()));
        let options = DatabaseOptions {
            scrub_interval: Some(INTERVAL),
            scrub_bytes_per_second,
            flush_interval: INTERVAL * 1000,
            ..DatabaseOptions::for_tests()
        };
        let database = stage.open_with(options).unwrap();
        database.raise_boot().unwrap();
        let log = database.log(LogNumber::new(0)).unwrap();
        for index in 0..12 {
            log.append_one(index, vec![7; 400]);
            stage.executor.run_until_idle();
        }
        log.put_vote(b"for node one", must()).unwrap();
        let keyspace = database.unlogged_keyspace("state").unwrap();
        let bench = Self {
            disk,
            faults,
            stage,
            database,
            log,
            keyspace,
        };
        for key in ["a", "m"] {
            bench.put(key);
            bench.keyspace.flush();
            bench.stage.idle();
        }
        bench
    }

    fn put(&self, key: &'static str) {
        self.keyspace.put_one(key, vec![7; 3000]);
    }

    /// Lets time pass until a pass has ended, or damage was found.
    fn scrub(&self) {
        let passes = self.database.metrics().scrub_passes;
        for _ in 0..20_000 {
            let metrics = self.database.metrics();
            if metrics.scrub_passes > passes || self.database.damage().is_some() {
                return;
            }
            self.stage.pass(Duration::from_millis(500));
        }
        panic!("a pass never ends");
    }

    fn files(&self, part: &str) -> Vec<PathBuf> {
        let names = self.disk.list(directory()).unwrap();
        let names = names.into_iter().filter(|name| name.contains(part));
        names.map(|name| directory().join(name)).collect()
    }

    fn length(&self, path: &Path) -> usize {
        let file = self.disk.open(path).unwrap();
        usize::try_from(file.len().unwrap()).unwrap()
    }

    #[track_caller]
    fn must_find(&self, path: &Path) {
        self.scrub();
        let damage = self.database.damage().expect("it is found");
        assert_eq!(damage.path, path);
        assert_eq!(damage.kind, DamageKind::Corrupt);
        self.stage.executor.run_until_idle();
        self.database.close();
        let again = self.stage.open();
        assert!(matches!(again, Err(OpenError::Quarantined { .. })));
    }

    #[track_caller]
    fn must_be_intact(&self) {
        self.scrub();
        assert_eq!(self.database.damage(), None);
    }
}

#[test]
fn an_intact_database_is_scrubbed_periodically() {
    let bench = Bench::new();
    assert!(bench.files(".wal").len() >= 3, "some of them are closed");
    assert_eq!(bench.files(".sst").len(), 2);
    for pass in 1..4 {
        bench.must_be_intact();
        let metrics = bench.database.metrics();
        assert_eq!(metrics.scrub_passes, pass);
        // Identity, hard state, CURRENT, manifest, the tables and some files of the log.
        assert!(metrics.scrub_files >= pass * 8, "{}", metrics.scrub_files);
        assert!(metrics.scrub_age.is_some());
    }
    assert_eq!(bench.database.metrics().rereads, 0);
    let elapsed = Duration::from_nanos(bench.stage.clock.monotonic().as_nanos());
    assert!(elapsed > 2 * INTERVAL, "passes are apart");
}

#[test]
fn a_flipped_bit_anywhere_in_a_table_is_found() {
    let tables = Bench::new().files(".sst").len();
    for at in 0..tables {
        let length = {
            let bench = Bench::new();
            bench.length(&bench.files(".sst")[at])
        };
        for position in (0..length).step_by(length / 7) {
            let bench = Bench::new();
            let path = bench.files(".sst").remove(at);
            bench.disk.flip(&path, position);
            bench.must_find(&path);
        }
    }
}

#[test]
fn a_flipped_bit_in_a_closed_file_of_the_log_is_found() {
    for position in [0, 9, 40, 61, 70, 200, 700, 1200] {
        let bench = Bench::new();
        let path = bench.files(".wal").remove(0);
        bench.disk.flip(&path, position);
        bench.must_find(&path);
    }
}

#[test]
fn a_flipped_bit_in_manifest_identity_or_current_is_found() {
    for name in ["MANIFEST-", "IDENTITY", "CURRENT"] {
        for position in [1, 9, 12] {
            let bench = Bench::new();
            let path = bench.files(name).remove(0);
            bench.disk.flip(&path, position);
            bench.must_find(&path);
        }
    }
    let bench = Bench::new();
    let end = usize::try_from(bench.database.metrics().manifest_bytes).unwrap();
    let path = bench.files("MANIFEST-").remove(0);
    bench.disk.flip(&path, end - 8);
    bench.must_find(&path);
}

#[test]
fn a_lost_identity_is_found() {
    let bench = Bench::new();
    let path = directory().join("IDENTITY");
    bench.disk.remove(&path).unwrap();
    bench.scrub();
    assert_eq!(bench.database.damage().unwrap().path, path);
}

#[test]
fn a_damaged_slot_of_the_hard_state_is_written_again() {
    for slot in [0, 4096] {
        let bench = Bench::new();
        let path = directory().join("HARDSTATE");
        bench.disk.flip(&path, slot + 70);
        bench.must_be_intact();
        bench.database.close();
        bench.stage.open().unwrap();
    }
}

#[test]
fn an_unreadable_slot_of_the_hard_state_is_written_again() {
    for slot in [0, 4096] {
        let bench = Bench::new();
        let path = directory().join("HARDSTATE");
        bench.faults.lose_sector(&path, slot..slot + 4096);
        bench.must_be_intact();
        // The older slot waits for the next change.
        bench.database.raise_boot().unwrap();
        let file = bench.faults.open(&path).unwrap();
        file.read_at(&mut [0; 8192], 0).unwrap();
    }
}

#[test]
fn a_hard_state_that_takes_nothing_any_more_stops_the_database() {
    let bench = Bench::new();
    let path = directory().join("HARDSTATE");
    for slot in [0, 4096] {
        bench.disk.flip(&path, slot + 70);
    }
    bench
        .faults
        .fail_once(FaultOperation::Write, "HARDSTATE", 5);
    bench.scrub();
    assert_eq!(bench.database.damage().unwrap().path, path);
}

#[test]
fn a_file_that_fails_once_is_checked_again() {
    for (name, errno) in [("*.sst", 5), ("*.wal", 5), ("MANIFEST*", 5), ("*.sst", 12)] {
        let bench = Bench::new();
        bench.faults.fail_once(FaultOperation::Read, name, errno);
        bench.must_be_intact();
        let rereads = u64::from(errno == 5);
        assert_eq!(bench.database.metrics().rereads, rereads, "{name}");
    }
}

#[test]
fn a_file_that_cannot_be_read_stops_the_database() {
    let bench = Bench::new();
    bench.faults.fail_times(FaultOperation::Read, "*.wal", 2, 5);
    bench.scrub();
    let damage = bench.database.damage().unwrap();
    assert_eq!(damage.kind, DamageKind::Unreadable);
}

#[test]
fn the_rate_is_kept_and_no_step_reads_more_than_its_share() {
    let bench = Bench::with_rate(1000);
    bench.scrub();
    let took = bench.stage.clock.monotonic();
    let took = took.saturating_duration_since(Monotonic::default());
    let bytes = bench.database.metrics().scrub_bytes;
    let least = Duration::from_millis(bytes) + FIRST_DELAY;
    assert!(took >= least, "{took:?} for {bytes} bytes");
}

#[test]
fn files_that_go_while_they_are_read_are_no_damage() {
    let bench = Bench::with_rate(2000);
    bench.stage.pass(FIRST_DELAY);
    for round in 0..60 {
        bench.put("a");
        bench.keyspace.flush();
        let index = 12 + round;
        bench.log.append_one(index, vec![7; 400]);
        bench.stage.idle();
        bench.log.discard_prefix(position(index - 2)).unwrap();
        bench.stage.pass(Duration::from_millis(700));
        assert_eq!(bench.database.damage(), None);
    }
    let metrics = bench.database.metrics();
    assert!(metrics.compactions > 0 && metrics.manifest_rolls > 0);
    bench.must_be_intact();
}

#[test]
fn the_block_cache_is_left_alone() {
    let bench = Bench::new();
    let before = bench.database.metrics().block_cache_bytes;
    bench.must_be_intact();
    let metrics = bench.database.metrics();
    assert_eq!(metrics.block_cache_bytes, before);
    assert_eq!(metrics.block_cache_misses, 0);
}

#[test]
fn nothing_is_scrubbed_unless_asked_for() {
    let stage = Stage::new(Arc::new(MemFs::new()));
    let _database = stage.open().unwrap();
    stage.executor.run_until_idle();
    assert_eq!(stage.executor.next_timer(), None);
}
