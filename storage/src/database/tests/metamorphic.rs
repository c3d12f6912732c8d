//! The same operations give the same results under any options.

use std::panic::{AssertUnwindSafe, catch_unwind};

use kelp_seams::Rng as _;

use super::operations::{Kinds, Operation, State, Subject};
use super::*;
use crate::crash_driver::scaled_count;

const SEEDS: u64 = 4;
const STEPS: usize = 300;

#[derive(Clone, Debug)]
enum Step {
    Do(Operation),
    /// Tables have the other format from then on.
    Reopen,
}

#[derive(Clone, Debug)]
struct Setting {
    database: DatabaseOptions,
    keyspaces: [KeyspaceOptions; 2],
}

/// Widely differing database options, with random keyspace options.
fn settings(rng: &SeededRng, kinds: Kinds) -> [Setting; 5] {
    let small = DatabaseOptions::for_tests();
    let frequent = DatabaseOptions {
        memtable_bytes: 1,
        level_0_compaction_tables: 1,
        table_bytes: 1,
        ..small.clone()
    };
    let cold = DatabaseOptions {
        block_cache_bytes: 0,
        open_tables_max: 1,
        hot_tail_bytes: 0,
        ..small.clone()
    };
    let deferred = DatabaseOptions {
        memtables_max: 12,
        level_0_compaction_tables: 10,
        level_base_bytes: 1,
        ..small.clone()
    };
    let all = [small, frequent, cold, deferred, DatabaseOptions::default()];
    all.map(|database| Setting {
        database: DatabaseOptions { ..database },
        keyspaces: kinds.options().map(|usual| KeyspaceOptions {
            is_logged: true,
            compaction: one_of(rng, [CompactionStyle::Leveled, CompactionStyle::SizeTiered]),
            block_bytes: one_of(rng, [1, 100, 4 << 10, 256 << 10]),
            compressed: one_of(rng, [false, true]),
            filter_bits_per_key: match usual.kind() {
                KeyspaceKind::Lsm => one_of(rng, [0, 1, 10, 20]),
                _ => usual.filter_bits_per_key,
            },
        }),
    })
}

fn one_of<T: Copy, const N: usize>(rng: &SeededRng, all: [T; N]) -> T {
    all[usize::try_from(rng.next_u64() % N as u64).unwrap()]
}

/// Panics if the database differs from the model.
fn run(setting: &Setting, steps: &[Step]) {
    let stage = Stage::on(&MemFs::new());
    let options = setting.database.clone();
    let open = |options: &DatabaseOptions| {
        let database = stage.open_with(options.clone()).unwrap();
        Subject::of(database, setting.keyspaces).unwrap()
    };
    let mut subject = open(&options);
    let mut expected = State::default();
    for (number, step) in steps.iter().enumerate() {
        match step {
            Step::Do(operation) => {
                operation.apply(&mut expected);
                subject.run(&stage, operation);
            }
            Step::Reopen => {
                subject.database.close().unwrap();
                subject = open(&options);
            }
        }
        stage.idle();
        let metrics = subject.database.metrics();
        let tables: u64 = metrics.level_tables.iter().sum();
        let stores = setting
            .keyspaces
            .iter()
            .filter(|options| options.kind() != KeyspaceKind::Lsm);
        assert!(
            metrics.open_tables as u64 <= tables + stores.count() as u64,
            "files that are gone are open"
        );
        if number % 10 == 9 || number + 1 == steps.len() {
            let context = format!("after step {number}");
            subject.state().check(&expected, &context);
        }
    }
}

/// The panic message of `run`, if it fails.
fn fault(setting: &Setting, steps: &[Step]) -> Option<String> {
    let outcome = catch_unwind(AssertUnwindSafe(|| run(setting, steps)));
    let fault = outcome.err()?;
    let text = fault.downcast::<String>().map(|text| *text);
    Some(text.unwrap_or_else(|_| "a panic".to_owned()))
}

/// Minimizes a failing list by removing ever smaller chunks.
fn shrink<T: Clone>(mut steps: Vec<T>, fails: impl Fn(&[T]) -> bool) -> Vec<T> {
    let mut piece = steps.len().div_ceil(2);
    while piece > 0 {
        let mut start = 0;
        while start < steps.len() {
            let end = steps.len().min(start + piece);
            let fewer = [&steps[..start], &steps[end..]].concat();
            if fails(&fewer) {
                steps = fewer;
            } else {
                start = end;
            }
        }
        piece /= 2;
    }
    steps
}

#[test]
fn options_change_no_answer() {
    check_seeds(|_| Kinds::LSM);
}

#[test]
fn options_change_no_answer_of_tree_and_hash_keyspaces() {
    check_seeds(Kinds::stores);
}

fn check_seeds(kinds: fn(u64) -> Kinds) {
    for seed in 0..scaled_count(SEEDS) {
        let (rng, kinds) = (SeededRng::new(seed), kinds(seed));
        let step = |number| match number % 100 {
            99 => Step::Reopen,
            _ => Step::Do(kinds.random(&rng)),
        };
        let steps: Vec<_> = (0..STEPS).map(step).collect();
        for setting in settings(&rng, kinds) {
            if fault(&setting, &steps).is_some() {
                let steps = shrink(steps, |steps| fault(&setting, steps).is_some());
                let fault = fault(&setting, &steps);
                panic!("seed {seed}, {setting:?}: {steps:#?} end with {fault:?}");
            }
        }
    }
}

#[test]
fn a_failing_list_is_shrunk_to_what_it_needs() {
    let fails = |steps: &[u32]| steps.contains(&17) && steps.contains(&230);
    assert_eq!(shrink((0..300).collect(), fails), [17, 230]);
}
