//! Every operation on tables and manifest fails in turn: nothing is lost, the flush is done in the
//! end, and no file stays behind.

use super::*;

/// The files that a flush uses. Log faults are fatal and are tested with the log.
const NAMES: [&str; 4] = ["*.sst", "MANIFEST-*", "CURRENT*", "data"];

fn fill(fixture: &Fixture) {
    for number in 0..40 {
        fixture.put_one(format!("key {:02}", number % 25), vec![number; 200]);
    }
    fixture.delete_one("key 07");
}

fn expected() -> Vec<(Bytes, Bytes)> {
    let fixture = Fixture::new();
    fill(&fixture);
    all(&fixture)
}

/// All but removing: a file that cannot be removed stays until the next open.
const OPERATIONS: [FaultOperation; 7] = [
    FaultOperation::Create,
    FaultOperation::Open,
    FaultOperation::Read,
    FaultOperation::Write,
    FaultOperation::Sync,
    FaultOperation::Rename,
    FaultOperation::Resize,
];

/// Flushes with `fault` injected. Returns whether it fired.
fn flush_with_fault(fault: &FaultRule) -> bool {
    let expected = expected();
    let fixture = Fixture::new();
    fixture.put_one("before", "flushed");
    fixture.settle();
    fixture.delete_one("before");
    fill(&fixture);
    fixture.faults.add(fault.clone());
    fixture.keyspace.flush();
    for _ in 0..4 {
        fixture.run();
        // The fault may hit the scan, which then returns an error.
        let entries = fixture.view().scan_all(Direction::Forward);
        if let Ok(found) = entries.collect::<Result<Vec<_>, _>>() {
            assert_eq!(found, expected);
        }
        fixture.stage.clock.advance(Duration::from_secs(20));
    }
    fixture.faults.clear();
    for _ in 0..4 {
        fixture.run();
        fixture.stage.clock.advance(Duration::from_secs(20));
    }
    let metrics = fixture.metrics();
    let struck = metrics.flush_failures + metrics.compaction_failures > 0;
    assert_eq!(metrics.memtables, 0, "the flush is done: {fault:?}");
    check_files(&fixture);
    for _ in 0..2 {
        let killed = Fixture::on(fixture.disk.kill_clone());
        let view = killed.view();
        assert_eq!(scan(&view, Direction::Reverse).len(), expected.len());
        assert_eq!(scan(&view, Direction::Forward), expected);
        check_files(&killed);
    }
    struck
}

#[test]
fn a_fault_of_any_operation_is_overcome_and_leaves_no_file_behind() {
    let faults = [
        Fault::Errno(ENOSPC),
        Fault::Errno(EIO),
        Fault::LostSync { errno: EIO },
    ];
    let mut struck = 0;
    for fault in faults {
        for (name, operation) in NAMES
            .iter()
            .flat_map(|name| OPERATIONS.map(|it| (name, it)))
        {
            for skip in 0..20 {
                let rule = FaultRule::once(Some(operation), skip, fault).for_files(name);
                if !flush_with_fault(&rule) {
                    break;
                }
                struck += 1;
            }
        }
    }
    assert!(struck > 50, "only {struck} faults struck");
}

#[test]
fn a_disk_that_fails_for_a_while_is_overcome() {
    for name in NAMES {
        for skip in 0..6 {
            let fault = Fault::ShortWrite {
                bytes: 100,
                errno: ENOSPC,
            };
            let rule = FaultRule::once(Some(FaultOperation::Write), skip, fault);
            flush_with_fault(&rule.for_files(name).times(5));
        }
    }
}

#[test]
fn no_files_pile_up_while_the_manifest_cannot_be_written() {
    for operation in [
        FaultOperation::Write,
        FaultOperation::Sync,
        FaultOperation::Create,
    ] {
        let fixture = Fixture::new();
        fill(&fixture);
        fixture.settle();
        let manifests = || fixture.disk.names_of(FileNumber::from_manifest_name).len();
        let tables_before = fixture.disk.table_names().len();
        fill(&fixture);
        // The first edit fails in the existing manifest; later ones fail to create a new one.
        for (operation, count) in [(FaultOperation::Sync, 1), (operation, u64::MAX)] {
            fixture
                .faults
                .fail_times(operation, "MANIFEST-*", count, ENOSPC);
        }
        fixture.keyspace.flush();
        fixture.run();
        let once = fixture.disk.table_names().len();
        assert!(once > tables_before, "a crash may need them");
        for _ in 0..20 {
            fixture.stage.pass(Duration::from_secs(20));
        }
        assert!(fixture.metrics().flush_failures > 10);
        assert_eq!(fixture.disk.table_names().len(), once, "{operation:?}");
        assert_eq!(manifests(), 1);
        fixture.faults.clear();
        fixture.stage.pass(Duration::from_secs(20));
        assert_eq!(fixture.metrics().memtables, 0, "the flush is done");
        check_files(&fixture);
        assert_eq!(manifests(), 1);
    }
}
