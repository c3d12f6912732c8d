//! Compactions and flushes that are divided into key ranges.

use super::super::span::Span;
use super::super::split::part_count;
use super::database::{MANY_CORES, Model, check_all};
use super::stage::{JobFixture, job_options};
use super::*;
use crate::database::DatabaseOptions;
use crate::database::tests::stage::{Site, directory};
use crate::disk::vfs::{MemFs, Vfs};
use crate::entries::batch::WriteBatch;
use crate::keyspace::subject::Subject;
use crate::tables::catalog::KeyspaceOptions;

/// Steps a compaction on three threads until each has a table open, and returns its inputs.
fn begin_three_merges() -> (JobFixture, Vec<String>) {
    let fixture = JobFixture::with_threads(3);
    // Several steps for each.
    fixture.flush_wide(4, 600, 3_000);
    let inputs = fixture.files();
    fixture.job.notify();
    // A table this small is written when it is finished.
    let is_open = |name: &&String| {
        let file = fixture.disk.open(&directory().join(name)).unwrap();
        file.is_empty().unwrap()
    };
    while fixture.files().iter().filter(is_open).count() < 3 {
        assert!(fixture.executor.step_one(), "the merges never overlap");
    }
    (fixture, inputs)
}

#[test]
fn merges_of_different_keys_overlap_in_time_and_commit_together() {
    let (fixture, inputs) = begin_three_merges();
    while fixture.metrics().compactions == 0 {
        assert_eq!(fixture.live_files(), inputs);
        assert!(fixture.executor.step_one());
    }
    let version = fixture.keyspace.version();
    let entries = version.level(6).iter().map(|table| table.meta().entries);
    assert_eq!(entries.sum::<u64>(), 600, "one version per key");
    drop(version);
    fixture.executor.run_until_idle();
    fixture.check();
    assert_eq!(fixture.files(), fixture.live_files());
}

#[test]
fn a_stop_gives_back_the_outputs_of_all_merges() {
    let (fixture, inputs) = begin_three_merges();
    fixture.job.stop();
    fixture.executor.run_until_idle();
    assert_eq!(fixture.files(), inputs);
    fixture.check();
}

#[test]
fn spans_have_similar_sizes_although_every_table_has_all_keys() {
    let fixture = JobFixture::new();
    fixture.flush_many(3, 1_000);
    let version = fixture.keyspace.version();
    let tables: Vec<_> = version.tables().map(|(_, table)| &**table).collect();
    let sizes = Span::divide(&tables, 4).into_iter().map(|span| {
        let keys = (0..1_000).map(|key| format!("key {key:04}").into_bytes());
        keys.filter(|key| !span.starts_after(key) && !span.ends_before(key))
            .count()
    });
    let sizes: Vec<_> = sizes.collect();
    assert_eq!(sizes.iter().sum::<usize>(), 1_000);
    let is_similar = |size| (210..290).contains(size);
    assert!(sizes.iter().all(is_similar), "{sizes:?}");
}

#[test]
fn threads_follow_cores_and_memory_and_parts_follow_size_and_space() {
    let mut options = DatabaseOptions::default();
    let cores = [1, 2, 4, 8, 64];
    let counts = cores.map(|count| options.merge_thread_count(count));
    assert_eq!(counts, [1, 1, 2, 4, 4]);
    options.memtable_bytes = 8 << 20;
    assert_eq!(options.merge_thread_count(64), 1);
    let mut options = job_options();
    let sizes = [0, 4_000, 4_096, 1 << 30];
    assert_eq!(
        sizes.map(|bytes| part_count(bytes, &options, 4)),
        [1, 1, 2, 4]
    );
    options.frees_first = true;
    assert_eq!(part_count(1 << 30, &options, 4), 1);
}

#[test]
fn waiting_memtables_are_flushed_as_key_ranges_that_a_deleted_range_crosses() {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 20,
        memtables_max: 6,
        table_bytes: 1 << 20,
        level_base_bytes: 1 << 30,
        level_0_compaction_tables: 100,
        ..DatabaseOptions::for_tests()
    };
    let site = Site::with_cores(MemFs::new(), options, MANY_CORES);
    let fixture = site.with_keyspace("test", KeyspaceOptions::unlogged());
    let key = |number: usize| Bytes::from(format!("{number:03}"));
    let mut model = Model::new();
    for number in 0..300 {
        fixture.put_one(key(number), "old");
    }
    fixture.settle();
    let mut batch = WriteBatch::new();
    batch.delete_range(key(0), key(300));
    fixture.write(batch).unwrap();
    for value in ["first", "second", "third"] {
        for number in (0..300).step_by(10) {
            fixture.put_one(key(number), value);
            model.insert(key(number), value.into());
        }
        fixture.freeze_active();
    }
    while fixture.metrics().flushes < 2 {
        assert!(fixture.stage.executor.step_one());
    }
    let version = fixture.keyspace.version();
    let entries = version.level(0).iter().map(|table| table.meta().entries);
    assert_eq!(entries.collect::<Vec<_>>(), [10, 10, 10, 300]);
    check_all(&fixture.view(), &model);
    fixture.run();
    check_all(&fixture.view(), &model);
}
