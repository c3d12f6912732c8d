//! Fails each disk operation of a checkpoint once. The caller gets the cause, the database keeps
//! working, and any checkpoint that opens is complete.

use super::operations::{Kinds, Operation, State, Subject};
use super::*;
use crate::base::error::os_cause;

/// How many operations a checkpoint takes at least.
const OPERATIONS_MIN: u64 = 30;

/// A failed checkpoint must not open, or must be complete if only its last sync failed.
fn check_left(disk: &MemFs, target: &Path, kinds: Kinds, expected: &State, context: &str) {
    let stage = Stage::on(disk);
    let is_empty = disk.list(target).map_or(true, |names| names.is_empty());
    let options = DatabaseOptions::for_tests();
    if !is_empty && Database::open(target, options, stage.seams.clone()).is_ok() {
        let stage = Stage::on(disk);
        Subject::copied(&stage, target, kinds).check(expected, context);
    }
}

fn each_operation_fails_with(errno: i32, kinds: Kinds) {
    let disk = MemFs::new();
    let faults = FaultFs::over(disk.clone());
    let stage = Stage::new(Arc::new(faults.clone()));
    // Few files make few operations.
    let options = DatabaseOptions {
        wal_file_bytes: 8 << 10,
        table_bytes: 64 << 10,
        ..DatabaseOptions::for_tests()
    };
    let subject = Subject::open(&stage, &options, kinds);
    let rng = SeededRng::new(1);
    let mut expected = State::default();
    for skip in 0.. {
        for _ in 0..3 {
            let operation = kinds.random(&rng);
            if matches!(operation, Operation::Checkpoint(_)) {
                continue;
            }
            operation.apply(&mut expected);
            subject.run(&stage, &operation);
            stage.idle();
        }
        let context = format!("operation {skip}, error {errno}");
        let before = faults.operation_count();
        faults.add(FaultRule::once(None, skip, Fault::Errno(errno)));
        let target = PathBuf::from(format!("/checkpoint-{skip}"));
        let made = subject.database.checkpoint_to(&target);
        let has_failed = faults.operation_count() - before > skip;
        faults.clear();
        match &made {
            Ok(()) => {
                let cut = Stage::new(Arc::new(disk.crash_clone(&rng)));
                Subject::copied(&cut, &target, kinds).check(&expected, &context);
            }
            Err(StorageError::DiskFull { .. }) if errno == ENOSPC => {}
            Err(StorageError::Io(error)) if os_cause(error).raw_os_error() == Some(errno) => {}
            Err(other) => panic!("{context}: {other:?}"),
        }
        if made.is_err() {
            check_left(&disk.kill_clone(), &target, kinds, &expected, &context);
        }
        for name in disk.list(&target).unwrap_or_default() {
            disk.remove(&target.join(name)).unwrap();
        }
        assert!(!subject.database.metrics().poisoned, "{context}");
        subject.state().check(&expected, &context);
        if !has_failed {
            assert!(skip >= OPERATIONS_MIN, "{skip} operations are too few");
            break;
        }
    }
    subject.database.close().unwrap();
    drop(subject);
    let found = Subject::open(&stage, &options, kinds).state();
    found.check(&expected, "after the next open");
}

#[test]
fn an_error_while_a_checkpoint_is_made_harms_only_the_checkpoint() {
    each_operation_fails_with(EIO, Kinds::LSM);
}

#[test]
fn no_space_for_a_checkpoint_harms_only_the_checkpoint() {
    each_operation_fails_with(ENOSPC, Kinds::LSM);
}

#[test]
fn an_error_while_stores_are_copied_harms_only_the_checkpoint() {
    each_operation_fails_with(EIO, Kinds::stores(0));
}
