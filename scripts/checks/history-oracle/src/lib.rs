//! Cross-checks `kelp_history::check_keys` against a third-party linearizability checker.
//!
//! `check_keys` decides whether a simulator run passes, so a bug in it hides product bugs. Its own
//! tests compare it with a brute-force search of at most eight calls that shares its model. Here
//! `porcupine-rs` checks longer histories, with a [`model`] that shares no code with Kelp's.
//!
//! ```text
//! seed ─▶ scenario ─▶ History ─┬─▶ check_keys ─┐
//!                              '─▶ porcupine  ─┴─▶ the same verdict
//! ```
//!
//! [`scenario`] generates histories of a correct store, with overlapping calls and lost replies. In
//! half of them one reply is changed. Both checkers must agree on which are linearizable.

pub mod model;
pub mod scenario;

use kelp_history::{Anomaly, Call, History, KeyLimits, check_keys};
use porcupine_rs::{Operation as TimedCall, check_operations};

use model::{Key, KeyCall};

/// No limits: every key is checked and every search runs to its end.
const LIMITS: KeyLimits = KeyLimits {
    keys_max: usize::MAX,
    calls_max: usize::MAX,
    open_max: usize::MAX,
    steps_max: u64::MAX,
};

/// Whether Kelp's checker finds the history linearizable.
///
/// # Panics
/// When it leaves something undecided, which these limits rule out.
pub fn kelp_accepts(history: &History) -> bool {
    match check_keys(history, LIMITS) {
        Ok(report) => {
            assert_eq!(report.passed_over, 0, "a key was not checked");
            true
        }
        Err(refused) => {
            assert_eq!(refused.anomaly, Anomaly::NotLinearizable, "{refused}");
            false
        }
    }
}

/// By how many events a call ends late for [`Flaw::LateEnds`].
const LATE_EVENTS: i64 = 3;

/// A bug injected into the checker, to test that the generated histories expose it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// No bug.
    None,
    /// A call may be ordered before one that ended shortly before it began.
    LateEnds,
    /// A call without an answer has not happened.
    UnknownNever,
    /// A call without an answer has happened when its client gives up.
    UnknownInTime,
    /// A call that failed may have happened.
    FailedMaybe,
    /// The reply to a delete is ignored.
    DeleteAnswers,
    /// The result of a condition is ignored.
    ConditionAnswers,
}

/// Whether `porcupine-rs`, with `flaw` injected, finds the history linearizable.
pub fn porcupine_accepts(history: &History, flaw: Flaw) -> bool {
    let calls = history.calls();
    let asked: Vec<_> = calls
        .iter()
        .filter_map(|call| timed_call(call, flaw))
        .collect();
    check_operations::<Key>(&asked)
}

/// Converts a call for `porcupine-rs`; `None` if the call is left out.
fn timed_call(call: &Call, flaw: Flaw) -> Option<TimedCall<Key>> {
    let is_left_out = match flaw {
        Flaw::FailedMaybe => false,
        Flaw::UnknownNever => call.reply().is_none(),
        _ => call.has_failed(),
    };
    if is_left_out {
        return None;
    }
    let seen = call.reply().map(|reply| reply.seen.clone());
    let time = |event| i64::try_from(event).expect("a scenario has few events");
    let ended = match &call.end {
        Some(end) if seen.is_some() || flaw == Flaw::UnknownInTime => Some(end.at),
        // It may take effect at any time, so it ends after all other calls.
        _ => None,
    };
    let late = if flaw == Flaw::LateEnds {
        LATE_EVENTS
    } else {
        0
    };
    let return_time = ended.map_or(i64::MAX, |ended| time(ended.event) + late);
    Some(TimedCall {
        client_id: None,
        call_time: time(call.began.event),
        return_time,
        op: KeyCall {
            operation: call.operation.clone(),
            seen: model::overlook(seen, flaw),
        },
        metadata: None,
    })
}
