//! A single-key model for `porcupine-rs`, written independently from the docs of `kelp-history`.

use bytes::Bytes;
use kelp_history::{Condition, Operation, Seen};
use porcupine_rs::{Model, Operation as TimedCall};

use crate::Flaw;

/// A call on one key. A missing reply matches any result.
#[derive(Clone, Debug)]
pub struct KeyCall {
    /// The request.
    pub operation: Operation,
    /// The reply.
    pub seen: Option<Seen>,
}

impl KeyCall {
    fn key(&self) -> Bytes {
        let keys = self.operation.keys();
        assert_eq!(keys.len(), 1, "a scenario's calls are about one key each");
        keys[0].clone()
    }
}

/// A key that holds a value or none.
#[derive(Clone, Copy, Debug)]
pub struct Key;

impl Model for Key {
    type State = Option<Bytes>;
    type Op = KeyCall;
    type Metadata = ();

    fn init() -> Self::State {
        None
    }

    fn partition_operations(history: &[TimedCall<Self>]) -> Vec<Vec<TimedCall<Self>>> {
        let mut keys: Vec<Bytes> = history
            .iter()
            .map(|timed_call| timed_call.op.key())
            .collect();
        keys.sort();
        keys.dedup();
        let of_key = |key: Bytes| {
            let calls = history
                .iter()
                .filter(move |timed_call| timed_call.op.key() == key);
            calls.cloned().collect()
        };
        keys.into_iter().map(of_key).collect()
    }

    fn step(held: &Self::State, asked: &KeyCall) -> (bool, Self::State) {
        let (answer, after) = execute(held.as_ref(), &asked.operation);
        let fits = match (&asked.seen, answer) {
            (None, _) => true,
            (Some(seen), Some(answer)) => *seen == answer,
            (Some(_), None) => false,
        };
        (fits, after)
    }
}

/// Returns the reply and the new value. A failed increment has no reply in a history.
///
/// # Panics
/// On operations that are never generated: those on several keys, revisions, time or collections.
pub fn execute(held: Option<&Bytes>, operation: &Operation) -> (Option<Seen>, Option<Bytes>) {
    let held = held.cloned();
    match operation {
        Operation::Read { .. } => (Some(Seen::Value(held.clone())), held),
        Operation::Write { value, .. } => (Some(Seen::Done), Some(value.clone())),
        Operation::Delete { .. } => (Some(Seen::Deleted(u64::from(held.is_some()))), None),
        Operation::CompareAndSwap {
            condition, value, ..
        } => {
            let applies = match condition {
                Condition::Exists => held.is_some(),
                Condition::Absent => held.is_none(),
                Condition::Value(expected) => held.as_ref() == Some(expected),
                Condition::Revision(_) => panic!("a scenario knows no revisions"),
            };
            let after = if applies { value.clone() } else { held };
            (Some(Seen::Applied(applies)), after)
        }
        Operation::Increment { delta, .. } => {
            let Some(number) = held.as_ref().map_or(Some(0), number) else {
                return (None, held);
            };
            match number.checked_add(*delta) {
                Some(sum) => (Some(Seen::Number(sum)), Some(sum.to_string().into())),
                None => (None, held),
            }
        }
        Operation::Append { value, .. } => {
            let mut whole = held.map_or_else(Vec::new, |held| held.to_vec());
            whole.extend_from_slice(value);
            let length = i64::try_from(whole.len()).expect("values are short");
            (Some(Seen::Number(length)), Some(whole.into()))
        }
        Operation::ReadMany { .. }
        | Operation::Scan(_)
        | Operation::Batch(_)
        | Operation::Transact { .. } => panic!("a scenario's calls are about one key each"),
        Operation::StaleRead { .. } | Operation::Lease { .. } | Operation::Expire { .. } => {
            panic!("a scenario knows no time")
        }
        Operation::Redis { .. } => panic!("a scenario knows no collections"),
    }
}

fn number(held: &Bytes) -> Option<i64> {
    std::str::from_utf8(held).ok()?.parse().ok()
}

/// The answer as a checker sees it that has this flaw.
pub(crate) fn overlook(seen: Option<Seen>, flaw: Flaw) -> Option<Seen> {
    match (seen, flaw) {
        (Some(Seen::Deleted(_)), Flaw::DeleteAnswers)
        | (Some(Seen::Applied(_)), Flaw::ConditionAnswers) => None,
        (seen, _) => seen,
    }
}
