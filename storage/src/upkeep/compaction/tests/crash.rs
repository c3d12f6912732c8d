//! A power cut and a kill at every sync of a run with flushes, compactions and new manifests.
//!
//! Recovery must end at a batch boundary, include every reported flush, and be repeatable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Rng, SeededRng};

use super::database::{MANY_CORES, Model, Subject, check_all, open};
use crate::crash_driver::{CrashDriver, Crashes, scaled_count, stop_watching, with_seed};
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::{Fault, FaultOperation, FaultRule};

/// The state after each batch, by the sequence number of its last operation.
type History = BTreeMap<u64, Model>;

/// Its fact is the number up to which a flush was reported.
type Image = crate::crash_driver::Image<(), u64>;

/// Opens the image, checks it, cuts the power again, opens it again, and goes on.
fn check(image: &Image, history: &History, rng: &SeededRng) {
    let fixture = open(image.disk.clone());
    let view = fixture.view();
    let shown = view.sequence().get();
    assert!(shown >= image.facts, "{shown} is before {}", image.facts);
    let model = &history[&shown];
    check_all(&view, model);
    let cut = image.disk.crash_clone(rng);
    fixture.run();
    check_all(&fixture.view(), model);
    drop((view, fixture));
    let fixture = open(cut);
    fixture.run();
    let view = fixture.view();
    assert_eq!(view.sequence().get(), shown, "what was shown is durable");
    check_all(&view, model);
}

/// A fault of any operation on tables and manifests.
fn random_fault(rng: &SeededRng) -> FaultRule {
    let below = |limit: usize| usize::try_from(rng.next_u64()).unwrap() % limit;
    let names = ["*.sst", "MANIFEST-*", "CURRENT*"];
    let operations = [
        FaultOperation::Create,
        FaultOperation::Open,
        FaultOperation::Read,
        FaultOperation::Write,
        FaultOperation::Sync,
        FaultOperation::Rename,
        FaultOperation::Resize,
    ];
    let faults = [
        Fault::Errno(28),
        Fault::ShortWrite {
            bytes: below(400),
            errno: 5,
        },
        Fault::LostSync { errno: 5 },
    ];
    let operation = operations[below(operations.len())];
    // Two failed reads in a row count as damage and quarantine the database.
    let count_max = if operation == FaultOperation::Read {
        1
    } else {
        3
    };
    FaultRule {
        operation: Some(operation),
        name: Some(names[below(names.len())].to_owned()),
        skip: rng.next_u64() % 4,
        count: 1 + rng.next_u64() % count_max,
        fault: faults[below(faults.len())],
    }
}

/// Asserts that there are no orphan tables and exactly one manifest.
fn check_files(subject: &Subject) {
    subject.check_no_orphans();
    let manifests = subject.disk.names_of(FileNumber::from_manifest_name);
    assert_eq!(manifests.len(), 1);
}

fn run(seed: u64, core_count: usize) {
    let mut subject = Subject::with_cores(seed, 300, core_count);
    let (disk, faults) = (subject.disk.clone(), subject.faults.clone());
    subject.settle();
    let mut history = History::from([(0, Model::new())]);
    let driver = CrashDriver::<(), u64>::new(());
    let (inside, keyspace) = (driver.clone(), subject.keyspace.clone());
    subject.keyspace.on_flushed(Arc::new(move || {
        let last = keyspace.sources().version().last_sequence().get();
        inside.with_facts(|flushed| *flushed = last);
    }));
    driver.watch(&disk, Crashes::POWER_CUT_AND_KILL, subject.rng.next_u64());
    let rng = SeededRng::new(seed);
    for round in 0..400 {
        if round >= 80 && subject.metrics().manifest_rolls > 2 {
            break;
        }
        // Long enough for every pause after a failure.
        subject.stage.clock.advance(Duration::from_secs(20));
        if subject.below(3) == 0 {
            faults.add(random_fault(&subject.rng));
        }
        subject.write();
        let sequence = subject.keyspace.view().sequence().get();
        history.insert(sequence, subject.model.clone());
        match subject.below(3) {
            0 => subject.run(),
            1 => drop(subject.stage.executor.step_one()),
            _ if subject.below(4) == 0 => subject.settle(),
            _ => {}
        }
        for image in driver.take_images() {
            check(&image, &history, &rng);
        }
    }
    let metrics = subject.metrics();
    stop_watching(&disk);
    faults.clear();
    for _ in 0..3 {
        subject.stage.clock.advance(Duration::from_secs(20));
        subject.settle();
    }
    assert_eq!(subject.metrics().memtables, 0);
    let failures = metrics.flush_failures + metrics.compaction_failures;
    assert!(failures > 0);
    check_all(&subject.keyspace.view(), &subject.model);
    check_files(&subject);
    let (checked, rolls) = (driver.taken_count(), metrics.manifest_rolls);
    assert!(
        checked > 100 && rolls > 2,
        "only {checked} crashes were tried, with {rolls} manifests"
    );
}

#[test]
fn a_power_cut_or_kill_of_a_disk_that_fails_loses_nothing_that_was_flushed() {
    for seed in 0..scaled_count(2) {
        with_seed(seed, |seed| run(seed, 1));
    }
}

#[test]
fn the_same_holds_while_key_ranges_are_merged_side_by_side() {
    for seed in 0..scaled_count(2) {
        with_seed(seed, |seed| run(seed, MANY_CORES));
    }
}
