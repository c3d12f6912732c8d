//! Programs that open a database, write a little and end.

use super::*;
use crate::crash_driver::Crashes;

const KINDS: [KeyspaceKind; 3] = [KeyspaceKind::Lsm, KeyspaceKind::Tree, KeyspaceKind::Hash];

fn opened(disk: &MemFs, kind: KeyspaceKind) -> Fixture {
    Site::with(disk.clone(), DatabaseOptions::default()).with_keyspace("test", kind.into())
}

fn log_files(disk: &MemFs) -> Vec<u64> {
    let files = disk.files().into_iter();
    let logs = files.filter(|(path, _)| path.extension().is_some_and(|name| name == "wal"));
    logs.map(|(_, bytes)| bytes).collect()
}

#[test]
fn the_files_stay_few_whether_a_run_closes_or_is_killed() {
    for (kind, is_killed) in KINDS
        .into_iter()
        .flat_map(|own| [(own, false), (own, true)])
    {
        let mut disk = MemFs::new();
        for run in 0..100_u32 {
            let fixture = opened(&disk, kind);
            fixture.insert(run.to_be_bytes(), "value").unwrap();
            if is_killed {
                disk = disk.kill_clone();
            }
            drop(fixture);
            assert!(log_files(&disk).len() <= 32, "{kind}, run {run}");
        }
        assert_eq!(opened(&disk, kind).len().unwrap(), 100);
    }
}

#[test]
fn a_close_leaves_nothing_to_replay_and_a_crash_in_it_loses_nothing() {
    for kind in KINDS {
        let disk = MemFs::new();
        let fixture = opened(&disk, kind);
        for number in 0..300_u32 {
            fixture.insert(number.to_be_bytes(), [7; 1_000]).unwrap();
        }
        fixture.database.sync().unwrap();
        let close = || fixture.database.close().unwrap();
        let ((), images) = Crashes::power_cuts_and_kill(3).during(&disk, 1, close);
        assert!(log_files(&disk).iter().sum::<u64>() < 1_000, "{kind}");
        assert!(images.len() >= 20, "{}", images.len());
        for image in images.iter().chain([&disk]) {
            assert_eq!(opened(image, kind).len().unwrap(), 300);
        }
    }
}

#[test]
fn a_crash_in_the_flush_of_an_open_loses_nothing() {
    for kind in KINDS {
        let disk = MemFs::new();
        for run in 0..32_u32 {
            opened(&disk, kind).insert(run.to_be_bytes(), "").unwrap();
        }
        let open = || opened(&disk, kind).metrics().flushes;
        let (flushes, images) = Crashes::power_cuts_and_kill(3).during(&disk, 1, open);
        assert_eq!((flushes, log_files(&disk).len()), (1, 1));
        for image in &images {
            assert_eq!(opened(image, kind).len().unwrap(), 32);
        }
    }
}

#[test]
fn an_empty_path_is_refused() {
    let refused = Database::builder("").open().unwrap_err();
    let OpenError::Io { source, .. } = refused else {
        panic!("{refused}");
    };
    assert_eq!(source.to_string(), "the path is empty");
}

#[test]
fn a_confirmed_clock_ends_the_lead_of_one_that_was_a_year_ahead() {
    let stage = Stage::on(&MemFs::new());
    let today = WallMillis::new(1_800_000_000_000);
    stage
        .clock
        .set_wall(WallMillis::new(today.get() + 365 * 86_400_000));
    let database = stage.open().unwrap();
    let (keyspace, hour) = (database.keyspace("test").unwrap(), Duration::from_hours(1));
    keyspace.insert_with_ttl("key", "value", hour).unwrap();
    database.close().unwrap();
    stage.clock.set_wall(today);
    let database = stage.open().unwrap();
    assert!(database.now() > today);
    database.confirm_clock();
    assert_eq!(database.now(), today);
    database.close().unwrap();
    assert_eq!(stage.open().unwrap().now(), today);
}
