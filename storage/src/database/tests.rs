mod arbitrary;
mod bad_data;
mod brief_runs;
mod checkpoint_faults;
mod close;
mod copies;
mod corruption;
mod crash;
mod crash_images;
mod descriptors;
mod direct_writes;
mod directory;
mod early_files;
mod fault;
mod fault_images;
mod freed_space;
mod full_volume;
mod golden;
mod hanging_disk;
mod keyspaces;
mod kinds;
mod listeners;
mod messages;
mod metamorphic;
mod operations;
#[cfg(kelp_shuttle)]
mod orders;
mod renewal;
pub(crate) mod shorthand;
pub(crate) mod stage;
mod table_memory;
mod threads;
mod witness;

use kelp_seams::{Executor, SeededRng};

use self::shorthand::{EIO, ENOSPC};
use self::stage::{
    Fixture, Outcomes, Site, Snapshot, Stage, directory, entries, entry, must, position,
};
use super::*;
use crate::base::direction::Direction;
use crate::base::ids::LogIndex;
use crate::base::kind::KeyspaceKind;
use crate::disk::vfs::{Fault, FaultFs, FaultOperation, FaultRule, MemFs, RealFs, Vfs};
use crate::entries::batch::WriteBatch;
use crate::log::Durable;
use crate::tables::catalog::CompactionStyle;

#[test]
fn a_log_survives_closing_and_opening() {
    let (stage, database) = Stage::opened();
    assert_eq!(database.boot().get(), 0);
    assert_eq!(database.raise_boot().unwrap().get(), 1);
    let log = database.log_of(0);
    let outcomes = Outcomes::default();
    for index in 0..100 {
        outcomes.append(&log, index, "some payload of an entry");
        stage.run();
    }
    assert_eq!(outcomes.counts(), (100, 0));
    log.discard_prefix(position(49)).unwrap();
    log.truncate_suffix(LogIndex::new(90)).unwrap();
    log.put_committed(position(80)).unwrap();
    log.put_vote(b"vote", must()).unwrap();
    let expected = entries(&log);
    assert_eq!(expected.len(), 40);
    database.close().unwrap();
    drop((log, database));
    let database = stage.open().unwrap();
    let log = database.log_of(0);
    assert_eq!(entries(&log), expected);
    assert_eq!(log.vote().unwrap(), "vote");
    assert_eq!(log.committed(), Some(position(80)));
    assert_eq!(log.purged(), Some(position(49)));
    assert_eq!(database.boot().get(), 1);
}

#[test]
fn a_closed_database_refuses_and_stays_readable() {
    let (stage, database) = Stage::opened();
    let log = database.log_of(0);
    let outcomes = Outcomes::default();
    outcomes.append(&log, 0, "queued");
    database.close().unwrap();
    assert_eq!(outcomes.counts(), (1, 0), "what was queued is written");
    database.close().unwrap();
    let refused = log.append(vec![entry(1, "late")], outcomes.callback());
    assert!(matches!(refused, Err(StorageError::Closed)));
    assert_eq!(outcomes.counts(), (1, 1));
    assert_eq!(entries(&log), [entry(0, "queued")]);
    stage.open().unwrap();
}

#[test]
fn an_idle_log_writes_nothing() {
    let (stage, database) = Stage::opened();
    let log = database.log_of(0);
    log.append_one(0, "entry");
    stage.run();
    let after_append = database.metrics();
    assert_eq!((after_append.wal_groups, after_append.wal_syncs), (1, 1));
    for _ in 0..3 {
        stage.idle();
    }
    let after_idle = database.metrics();
    assert_eq!(after_idle.wal_bytes, after_append.wal_bytes);
    log.put_committed(position(0)).unwrap();
    stage.idle();
    let after_commit = database.metrics();
    assert_eq!((after_commit.wal_groups, after_commit.wal_syncs), (2, 1));
    assert_eq!(after_commit.wal_queued_bytes, 0);
}

#[test]
fn all_that_waits_shares_one_write_and_one_sync() {
    let stage = Stage::on(&MemFs::new());
    let database = stage.open_with(DatabaseOptions::default()).unwrap();
    let log = database.log_of(0);
    let outcomes = Outcomes::default();
    for index in 0..1_000 {
        outcomes.append(&log, index, vec![1; 9_000]);
    }
    assert!(!database.admission_open(), "more than 8 MiB wait");
    stage.run();
    assert!(database.admission_open());
    let metrics = database.metrics();
    assert_eq!((metrics.wal_groups, metrics.wal_syncs), (1, 1));
    assert_eq!(outcomes.counts(), (1_000, 0));
}

#[test]
fn a_log_writes_little_more_than_its_entries() {
    let stage = Stage::on(&MemFs::new());
    let options = DatabaseOptions {
        wal_file_bytes: 1 << 20,
        ..DatabaseOptions::for_tests()
    };
    let database = stage.open_with(options).unwrap();
    let log = database.log_of(0);
    let (groups, group, bytes) = (500, 16, 512);
    for first in (0..groups * group).step_by(16) {
        let entries = (first..first + group).map(|index| entry(index, vec![7; bytes]));
        log.append(entries.collect(), must()).unwrap();
        stage.run();
    }
    let payload = groups * group * bytes as u64;
    let written = database.metrics().wal_bytes;
    assert!(
        written * 10 <= payload * 11,
        "{written} bytes are written for {payload}"
    );
}
