//! The job, on a disk that may fail.

use std::time::Duration;

use kelp_seams::{Clock, Rng, SeededRng};

use super::super::pick::{RoundRobin, pick};
use super::super::run::{Failure, Run};
use super::super::shape::shape;
use super::super::span::Span;
use super::stage::{JobFixture, job_options};
use super::*;
use crate::database::tests::shorthand::{EIO, ENOMEM, ENOSPC};
use crate::database::tests::stage::directory;
use crate::disk::vfs::FaultOperation;
use crate::keyspace::subject::Subject;
use crate::tables::catalog::{Committed, TableChange};
use crate::tables::sstable::SstableError;
use crate::tables::version::Version;

/// Text that does not compress well.
fn noise(rng: &SeededRng, length: usize) -> String {
    (0..length)
        .map(|_| char::from(b'!' + u8::try_from(rng.next_u64() % 90).unwrap()))
        .collect()
}

#[test]
fn tables_that_share_keys_become_one_sorted_run_and_their_files_go() {
    let fixture = JobFixture::new();
    fixture.flush_many(3, 200);
    fixture.compact();
    assert_eq!(fixture.table_counts(), [3, 0, 0, 0, 0, 0, 0], "too few");
    fixture.flush_many(1, 200);
    fixture.compact();
    fixture.check();
    let counts = fixture.table_counts();
    assert_eq!(counts[..6], [0; 6]);
    assert!(counts[6] > 1, "tables end when they are full");
    assert_eq!(fixture.files(), fixture.live_files());
    let metrics = fixture.metrics();
    assert_eq!(metrics.compactions, 1);
    assert_eq!(metrics.compaction_debt_bytes, 0);
    assert!(metrics.compaction_read_bytes > 3 * metrics.compaction_written_bytes);
    let version = fixture.keyspace.version();
    let bottom: Vec<_> = version.level(6).iter().map(|table| table.meta()).collect();
    let entries: u64 = bottom.iter().map(|meta| meta.entries).sum();
    assert_eq!(entries, 200, "one version per key");
    assert!(
        bottom
            .iter()
            .all(|meta| meta.sequence_max == SequenceNumber::ZERO)
    );
    assert_eq!(version.last_sequence(), SequenceNumber::new(800));
}

#[test]
fn a_moved_table_keeps_its_file_and_is_shared_with_older_views() {
    let fixture = JobFixture::new();
    let rng = SeededRng::new(1);
    let mut files = Vec::new();
    for first in (0..100).step_by(10) {
        let lines: Vec<_> = (first..first + 10)
            .map(|key| (format!("{key:03}"), noise(&rng, 450)))
            .collect();
        let changes = lines
            .iter()
            .map(|(key, value)| (key.as_str(), Some(value.as_str())));
        fixture.flush(&changes.collect::<Vec<_>>());
        files = fixture.live_files();
        fixture.check();
        if first < 80 {
            fixture.compact();
        }
    }
    let old = fixture.keyspace.version();
    fixture.compact();
    fixture.check();
    assert_eq!(fixture.table_counts(), [6, 0, 0, 0, 0, 0, 4]);
    assert_eq!(fixture.metrics().compactions, 0, "nothing was rewritten");
    drop(old);
    fixture.executor.run_until_idle();
    assert_eq!(fixture.files(), files, "no file is new or gone");
    assert_eq!(fixture.files(), fixture.live_files());
    fixture.check();
}

#[test]
fn a_flipped_bit_in_an_input_stops_the_compaction_and_leaves_the_inputs() {
    let fixture = JobFixture::new();
    fixture.flush(&[("a", Some("good"))]);
    fixture.flush_many(4, 100);
    let bad = fixture.keyspace.version().level(0)[1].meta().number;
    let path = directory().join(bad.sstable_name());
    fixture.disk.flip(&path, 300);
    let before = fixture.files();
    let version = fixture.keyspace.version();

    let (options, now) = (job_options(), WallMillis::default());
    let (_, compaction) = pick(&shape(&version), &options, &RoundRobin::default(), now).unwrap();
    let all = Span::default();
    let mut run = Run::start(&fixture.catalog, &version, &compaction, 2048, now, &all).unwrap();
    let failure = loop {
        if let Err(failure) = run.step(512) {
            break failure;
        }
    };
    let Failure::Input(SstableError::Corruption(corruption)) = failure else {
        panic!("{failure:?} does not blame an input");
    };
    assert_eq!(corruption.path, path, "the error names the file");
    let damage = fixture.damage.damage().unwrap();
    assert_eq!(**damage, corruption.into(), "the database hears of it");
    drop(run);

    fixture.compact();
    assert_eq!(
        fixture.files(),
        before,
        "outputs are gone, inputs are there"
    );
    assert_eq!(fixture.metrics().compaction_failures, 1);
    assert_eq!(fixture.get("a").as_deref(), Some("good"));
    fixture.flush_many(4, 10);
    fixture.compact();
    fixture.pass(Duration::from_mins(10));
    assert_eq!(
        fixture.metrics().compaction_failures,
        1,
        "it is not tried again"
    );
    assert_eq!(fixture.table_counts()[0], 9);
}

#[test]
fn a_full_disk_discards_the_outputs_and_retries_with_backoff() {
    let fixture = JobFixture::new();
    fixture.flush_many(4, 100);
    let before = fixture.files();
    let faults = &fixture.faults;
    faults.fail_times(FaultOperation::Write, "*.sst", 9, ENOSPC);
    fixture.compact();
    let mut waits = Vec::new();
    while fixture.metrics().compactions == 0 {
        assert_eq!(fixture.files(), before, "the outputs are gone");
        fixture.check();
        let due = fixture.executor.next_timer().unwrap();
        let wait = due.saturating_duration_since(fixture.clock.monotonic());
        fixture.compact();
        waits.push(wait.as_millis());
        assert_eq!(fixture.metrics().compaction_failures, waits.len() as u64);
        fixture.pass(wait);
    }
    assert_eq!(
        waits,
        [100, 200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000]
    );
    fixture.check();
    assert_eq!(fixture.files(), fixture.live_files());
}

#[test]
fn a_failure_anywhere_changes_nothing_that_is_read_and_is_tried_again() {
    let operations = [
        (FaultOperation::Create, "*.sst"),
        (FaultOperation::Write, "*.sst"),
        (FaultOperation::Sync, "*.sst"),
        (FaultOperation::Sync, "data"),
        (FaultOperation::Open, "*.sst"),
        (FaultOperation::Read, "*.sst"),
        (FaultOperation::Write, "MANIFEST*"),
        (FaultOperation::Sync, "MANIFEST*"),
    ];
    let cases = operations.into_iter();
    for ((operation, name), thread_count) in cases.flat_map(|case| [(case, 1), (case, 3)]) {
        let mut failed = 0;
        for skip in 0..200 {
            let fixture = JobFixture::with_threads(thread_count);
            fixture.flush_wide(4, 20, 400);
            let errno = match operation {
                FaultOperation::Read => ENOMEM,
                _ => EIO,
            };
            fixture.faults.fail_after(operation, name, skip, errno);
            fixture.compact();
            fixture.faults.clear();
            fixture.check();
            if fixture.metrics().compaction_failures == 0 {
                break;
            }
            failed += 1;
            assert_eq!(fixture.table_counts()[0], 4);
            fixture.pass(Duration::from_millis(100));
            assert_eq!(
                fixture.metrics().compactions,
                1,
                "{operation:?} {name} {skip}"
            );
            fixture.check();
            assert_eq!(fixture.files(), fixture.live_files());
        }
        assert!((1..200).contains(&failed), "{operation:?} {name}: {failed}");
    }
}

#[test]
fn outputs_are_given_back_when_an_input_is_gone_meanwhile() {
    let fixture = JobFixture::new();
    fixture.flush_many(4, 100);
    fixture.job.notify();
    // One step starts and the next one commits, so the commit sees the change made in between.
    assert!(fixture.executor.step_one());
    let version = fixture.keyspace.version();
    let gone = version.level(0)[3].meta().number;
    let change = TableChange {
        removed: vec![(0, gone)],
        ..TableChange::default()
    };
    let publish = |version: &Arc<Version>| fixture.keyspace.publish(version);
    let committed = fixture
        .catalog
        .commit(version.id(), change, publish)
        .unwrap();
    assert!(matches!(committed, Committed::Published(_)));
    drop((version, committed));
    fixture.executor.run_until_idle();
    assert_eq!(fixture.metrics().compactions, 0);
    assert_eq!(fixture.table_counts()[0], 3, "three tables are not enough");
    assert_eq!(fixture.files(), fixture.live_files());
    fixture.check();
}
