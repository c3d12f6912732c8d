//! Both checkers on many histories.

use history_oracle::scenario::Scenario;
use history_oracle::{Flaw, kelp_accepts, porcupine_accepts};
use kelp_history::History;

const HISTORIES: u64 = 3_000;

/// More than enough histories to expose each flaw.
const HISTORIES_WITH_FLAWS: u64 = 300;

/// The history of a seed; every second one has one answer changed.
fn history(seed: u64) -> History {
    let mut scenario = Scenario::of(seed);
    let corrupted = seed % 2 == 1 && scenario.corrupt();
    let history = scenario.history();
    assert!(
        corrupted || kelp_accepts(&history),
        "seed {seed}: the store is right\n{}",
        history.to_jsonl()
    );
    history
}

#[test]
fn two_checkers_give_every_history_the_same_verdict() {
    let mut refused = 0;
    for seed in 0..HISTORIES {
        let history = history(seed);
        let verdict = kelp_accepts(&history);
        assert_eq!(
            verdict,
            porcupine_accepts(&history, Flaw::None),
            "kelp, porcupine; seed {seed}\n{}",
            history.to_jsonl()
        );
        refused += u64::from(!verdict);
    }
    let share = refused * 100 / HISTORIES;
    assert!((25..=50).contains(&share), "{share} % are refused");
}

/// Each injected bug changes some verdict, so the histories could expose a real one.
#[test]
fn a_flaw_in_a_checker_is_seen() {
    let flaws = [
        Flaw::LateEnds,
        Flaw::UnknownNever,
        Flaw::UnknownInTime,
        Flaw::FailedMaybe,
        Flaw::DeleteAnswers,
        Flaw::ConditionAnswers,
    ];
    for flaw in flaws {
        let differs = |seed: &u64| {
            let history = history(*seed);
            kelp_accepts(&history) != porcupine_accepts(&history, flaw)
        };
        let seen = (0..HISTORIES_WITH_FLAWS).filter(differs).count();
        assert!(seen > 0, "{flaw:?} is not seen");
    }
}
