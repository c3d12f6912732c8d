//! Checks linearizability per key, using only client observations.
//!
//! For single-key calls, a store is linearizable if every key is (Herlihy and Wing), so keys are
//! checked separately; a multi-key call is projected onto each key. Revisions and logs are not
//! used, so this is independent of [`check_log_order`](super::check_log_order), which trusts them.
//!
//! The search is exponential in the number of concurrent calls, so keys are sampled and the work is
//! limited. Keys with a deadline are skipped, because clients cannot observe when it passed. A
//! search that reaches its limit fails the run.

mod project;
mod search;
mod stale;
mod step;

#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::call::Call;
use super::recorder::History;
use super::refused::{Anomaly, Finding, Refused};
use super::text::{show, show_value};
use project::{Index, KeyCall};
use search::{Outcome, Stuck, search};

/// A failure message shows this many calls from the end of the longest linearization.
const ORDER_SHOWN: usize = 6;

/// Limits on the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyLimits {
    /// The maximum number of keys to check, sampled evenly.
    pub keys_max: usize,
    /// Keys with more calls are skipped.
    pub calls_max: usize,
    /// Keys with more calls of unknown outcome are skipped: each doubles the search space.
    pub open_max: usize,
    /// Search steps per key, after which the run fails as undecided.
    pub steps_max: u64,
}

impl Default for KeyLimits {
    /// Takes at most a second, even if every key reaches its limit.
    fn default() -> Self {
        Self {
            keys_max: 100,
            calls_max: 1_000,
            open_max: 12,
            steps_max: 500_000,
        }
    }
}

/// Statistics of a per-key check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeysReport {
    /// Keys checked.
    pub keys: u64,
    /// Keys not in the sample.
    pub beyond_sample: u64,
    /// Sampled keys that were skipped for having too many calls.
    pub passed_over: u64,
    /// Calls on the checked keys.
    pub calls: u64,
    /// Steps of all searches.
    pub steps: u64,
}

impl KeysReport {
    /// The counters with their names.
    pub fn named(&self) -> [(&'static str, u64); 5] {
        [
            ("checked", self.keys),
            ("beyond the sample", self.beyond_sample),
            ("passed over", self.passed_over),
            ("calls checked", self.calls),
            ("steps", self.steps),
        ]
    }
}

/// Checks each key for linearizability, or as many as the limits allow.
///
/// # Errors
/// A key is not linearizable, or the search reached its limit.
pub fn check_keys(history: &History, limits: KeyLimits) -> Result<KeysReport, Refused> {
    history.with_calls(|calls| {
        let index = Index::of(calls);
        let (keys, beyond_sample) = index.sample(limits.keys_max);
        let mut report = KeysReport {
            beyond_sample,
            ..KeysReport::default()
        };
        for key in keys {
            let on_key = index.project(key);
            if !limits.allow(&on_key) {
                report.passed_over += 1;
                continue;
            }
            let found = search(&on_key, limits.steps_max);
            report.keys += 1;
            report.calls += u64::try_from(on_key.len()).unwrap_or(u64::MAX);
            report.steps += found.steps;
            match found.outcome {
                Outcome::Linearizable => {}
                Outcome::Stuck(stuck) => return Err(refuse(calls, key, &on_key, &stuck)),
                Outcome::GivenUp => return Err(undecided(key, &on_key).explained(calls)),
            }
        }
        Ok(report)
    })
}

/// What [`check_each_key`] says about one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyVerdict {
    /// Its calls have a linearization.
    Linearizable,
    /// Skipped, because clients cannot observe when its deadline passed.
    HasDeadline,
    /// Skipped, because it has more calls than the limits allow.
    TooManyCalls,
    /// It has no linearization, or the search reached its limit.
    Found(Finding),
}

/// Checks all keys, in their order, and gives the shortest known proof of each violation.
/// `limits.keys_max` does not apply.
pub fn check_each_key(
    calls: &[Call],
    limits: KeyLimits,
    mut visit: impl FnMut(&Bytes, KeyVerdict),
) {
    let index = Index::of(calls);
    for (key, has_deadline) in index.keys() {
        let verdict = if has_deadline {
            KeyVerdict::HasDeadline
        } else {
            check_key(key, &index.project(key), limits)
        };
        visit(key, verdict);
    }
}

fn check_key(key: &[u8], on_key: &[KeyCall], limits: KeyLimits) -> KeyVerdict {
    let outcome = limits
        .allow(on_key)
        .then(|| search(on_key, limits.steps_max).outcome);
    if outcome == Some(Outcome::Linearizable) {
        return KeyVerdict::Linearizable;
    }
    // A stale read needs no search, so it also decides a key that is too hard for one.
    KeyVerdict::Found(match (stale::find(key, on_key), outcome) {
        (Some(stale), _) => stale,
        (None, None) => return KeyVerdict::TooManyCalls,
        (None, Some(Outcome::Stuck(stuck))) => {
            let last = stuck
                .order
                .iter()
                .skip(stuck.order.len().saturating_sub(ORDER_SHOWN));
            let pending = stuck
                .pending
                .iter()
                .filter(|place| **place != stuck.refused);
            let proof = last.chain(pending).chain([&stuck.refused]);
            let value = show_value(stuck.value.as_deref());
            let reason = format!(
                "the calls on {} fit no order: the longest one leaves {value}, which does not \
                 explain the last of these calls",
                show(key)
            );
            Finding::new(Anomaly::NotLinearizable, reason)
                .by(proof.map(|place| on_key[*place].call))
        }
        (None, Some(_)) => undecided(key, on_key),
    })
}

impl KeyLimits {
    fn allow(self, on_key: &[KeyCall]) -> bool {
        on_key.len() <= self.calls_max && open_count(on_key) <= self.open_max
    }
}

fn open_count(on_key: &[KeyCall]) -> usize {
    on_key.iter().filter(|call| call.ended.is_none()).count()
}

fn undecided(key: &[u8], on_key: &[KeyCall]) -> Finding {
    let (count, open, key) = (on_key.len(), open_count(on_key), show(key));
    let reason = format!("the search gave up on the {count} calls on {key}, {open} of them open");
    Finding::new(Anomaly::Undecided, reason)
}

fn refuse(calls: &[Call], key: &[u8], on_key: &[KeyCall], stuck: &Stuck) -> Refused {
    let whole = |place: usize| &calls[on_key[place].call.get()];
    let call = whole(stuck.refused);
    let mut neighbours = vec![format!("refused: {call}")];
    let hidden = stuck.order.len().saturating_sub(ORDER_SHOWN);
    if hidden > 0 {
        neighbours.push(format!("order: {hidden} calls"));
    }
    let shown = stuck.order.iter().skip(hidden);
    neighbours.extend(shown.map(|place| format!("order: {}", whole(*place))));
    let pending = stuck
        .pending
        .iter()
        .filter(|place| **place != stuck.refused);
    neighbours.extend(pending.map(|place| format!("could follow: {}", whole(*place))));
    Refused {
        anomaly: Anomaly::NotLinearizable,
        call: Some(call.id),
        reason: format!(
            "{} {}: the calls on {} fit no order; in the longest, of {} of {}, it holds {}, and \
             this one ends before anything else that fits",
            call.operation.kind(),
            call.id,
            show(key),
            stuck.order.len(),
            on_key.len(),
            show_value(stuck.value.as_deref()),
        ),
        neighbours,
    }
}
