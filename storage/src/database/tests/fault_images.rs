//! Fails each disk operation once in short runs with every kind of write. Recovery must end at an
//! operation boundary and keep every durability guarantee.

use super::operations::{Kinds, Operation, State, Subject};
use super::*;
use crate::crash_driver::scaled_count;

const SEEDS: u64 = 2;
const OPERATIONS: usize = 25;

/// The state after each started operation, and how many must survive a power loss.
struct Promised {
    kinds: Kinds,
    states: Vec<State>,
    durable: usize,
}

/// Runs until an operation fails.
fn run(seed: u64, kinds: Kinds, faults: &FaultFs) -> Promised {
    let stage = Stage::new(Arc::new(faults.clone()));
    let mut promised = Promised {
        kinds,
        states: vec![State::default()],
        durable: 0,
    };
    let Some(subject) = Subject::try_open(&stage, &DatabaseOptions::for_tests(), kinds) else {
        return promised;
    };
    let rng = SeededRng::new(seed);
    let mut accepted = promised.durable;
    for step in 0..OPERATIONS {
        let operation = match step {
            _ if kinds == Kinds::LSM => kinds.random(&rng),
            // Each store is created, updated and rewritten.
            6 | 7 | 14 | 15 => Operation::Flush(step % 2),
            20 | 21 => Operation::Rewrite(step % 2),
            _ => kinds.random(&rng),
        };
        let mut next = promised.states.last().unwrap().clone();
        operation.apply(&mut next);
        promised.states.push(next);
        if subject.attempt(&stage, &operation).is_err() {
            break;
        }
        accepted = promised.states.len() - 1;
        if operation.durability() == Durability::Always {
            promised.durable = accepted;
        }
        stage.idle();
    }
    if subject.database.close().is_ok() {
        promised.durable = accepted;
    }
    promised
}

fn check(disk: &MemFs, promised: &Promised, context: &str) {
    let (stage, kinds) = (Stage::on(disk), promised.kinds);
    let found = Subject::open(&stage, &DatabaseOptions::for_tests(), kinds).state();
    let states = &promised.states[promised.durable..];
    if !states.iter().any(|state| found.is(state)) {
        found.check(&states[0], context);
    }
}

fn each_operation_fails_with(errno: i32) {
    let lsm = (0..scaled_count(SEEDS)).map(|seed| (seed, Kinds::LSM));
    for (seed, kinds) in lsm.chain([(0, Kinds::stores(0))]) {
        let whole = FaultFs::new(Arc::new(MemFs::new()));
        assert_eq!(run(seed, kinds, &whole).states.len(), OPERATIONS + 1);
        assert!(whole.operation_count() > 100);
        for skip in 0..whole.operation_count() {
            let disk = MemFs::new();
            let faults = FaultFs::over(disk.clone());
            faults.add(FaultRule::once(None, skip, Fault::Errno(errno)));
            let promised = run(seed, kinds, &faults);
            let context = format!("seed {seed}, {kinds:?}, operation {skip}, error {errno}");
            check(
                &disk.crash_clone(&SeededRng::new(skip)),
                &promised,
                &context,
            );
            check(&disk.kill_clone(), &promised, &context);
        }
    }
}

#[test]
fn an_error_anywhere_leaves_all_keyspaces_consistent() {
    each_operation_fails_with(EIO);
}

#[test]
fn no_space_anywhere_leaves_all_keyspaces_consistent() {
    each_operation_fails_with(ENOSPC);
}
