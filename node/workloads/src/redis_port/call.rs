//! Recorded calls, and the ids that identify their writes.

use std::collections::BTreeMap;

pub(super) use kelp_history::Call as Recorded;
use kelp_history::{Anomaly, CallId, Finding, Seen};
use kelp_redis::Reply;
use serde::de::DeserializeOwned;

/// A number that is unique in the run.
pub(super) type Id = i64;

/// A request with its outcome. Times are milliseconds; equal ones count as concurrent.
#[derive(Clone, Debug)]
pub(super) struct Call<T> {
    pub(super) id: CallId,
    pub(super) began: u64,
    pub(super) ended: u64,
    pub(super) outcome: Outcome<T>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome<T> {
    Done(T),
    /// It was not executed, for this reason.
    Refused(String),
    /// It may be executed, even after the call has ended.
    Unknown(String),
}

impl<T> Outcome<T> {
    pub(super) fn done(self) -> Option<T> {
        match self {
            Self::Done(reply) => Some(reply),
            Self::Refused(_) | Self::Unknown(_) => None,
        }
    }

    #[cfg(test)]
    pub(super) fn unknown() -> Self {
        Self::Unknown(String::new())
    }
}

/// Reads the JSON of a request or a reply.
pub(super) fn decode<T: DeserializeOwned>(json: &str, call: &Recorded) -> Result<T, Finding> {
    serde_json::from_str(json).map_err(|error| damaged(&error.to_string(), call.id))
}

/// A call that no client records so.
pub(super) fn damaged(problem: &str, call: CallId) -> Finding {
    let reason = format!("the history has a call that cannot be read: {problem}");
    Finding::new(Anomaly::Undecided, reason).by([call])
}

impl<T: DeserializeOwned> Call<T> {
    pub(super) fn of(call: &Recorded) -> Result<Self, Finding> {
        let outcome = match call.reply().map(|reply| &reply.seen) {
            Some(Seen::Redis(reply)) => Outcome::Done(decode(reply, call)?),
            _ if call.has_failed() => Outcome::Refused(String::new()),
            _ => Outcome::Unknown(String::new()),
        };
        let ended = call.end.as_ref().map_or(call.began, |end| end.at);
        Ok(Self {
            id: call.id,
            began: call.began.time.as_nanos() / 1_000_000,
            ended: ended.time.as_nanos() / 1_000_000,
            outcome,
        })
    }
}

impl<T> Call<T> {
    pub(super) fn reply(&self) -> Option<&T> {
        match &self.outcome {
            Outcome::Done(reply) => Some(reply),
            Outcome::Refused(_) | Outcome::Unknown(_) => None,
        }
    }

    pub(super) fn is_done_before(&self, time: u64) -> bool {
        self.reply().is_some() && self.ended < time
    }

    /// `None` if that is unknown.
    pub(super) fn is_executed(&self) -> Option<bool> {
        (!matches!(self.outcome, Outcome::Unknown(_))).then(|| self.reply().is_some())
    }

    /// For [`verify_once`], if it writes exactly when it is executed.
    pub(super) fn effect(&self) -> Effect {
        (self.id, self.is_executed())
    }

    /// A call of one millisecond.
    #[cfg(test)]
    pub(super) fn at(began: u64, outcome: Outcome<T>) -> Self {
        Self {
            id: CallId::new(usize::try_from(began).unwrap()),
            began,
            ended: began + 1,
            outcome,
        }
    }
}

/// The call that made a write, and whether that must be present, absent, or may be either.
pub(super) type Effect = (CallId, Option<bool>);

/// Checks that `found` has each executed write once, and otherwise only writes that may be executed.
/// The caller adds its read to the proof.
pub(super) fn verify_once<W>(
    found: impl IntoIterator<Item = Id>,
    writes: &BTreeMap<Id, W>,
    effect: impl Fn(&W) -> Effect,
) -> Result<(), Finding> {
    let mut counts: BTreeMap<Id, usize> = BTreeMap::new();
    for id in found {
        if !writes.contains_key(&id) {
            return Err(Finding::new(
                Anomaly::UnknownWrite,
                format!("{id} appears but was never sent"),
            ));
        }
        *counts.entry(id).or_default() += 1;
    }
    for (id, write) in writes {
        let (call, is_due) = effect(write);
        let (anomaly, problem) = match (counts.get(id), is_due) {
            (None, Some(true)) => (Anomaly::LostWrite, "is lost"),
            (Some(1), Some(false)) => (Anomaly::FailedWrite, "appears but was refused or removed"),
            (Some(2..), _) => (Anomaly::AppliedTwice, "appears twice"),
            _ => continue,
        };
        return Err(Finding::new(anomaly, format!("{id} {problem}")).by([call]));
    }
    Ok(())
}

/// An element with leading zeros, so that a few of them exceed the 2 KiB of an inline collection.
pub(super) fn padded(id: Id) -> String {
    format!("{id:0700}")
}

/// An integer, or a string that holds one.
pub(super) fn number<T: TryFrom<i64>>(value: &Reply) -> Option<T> {
    match value {
        Reply::Integer(number) => (*number).try_into().ok(),
        other => other.as_str()?.parse::<i64>().ok()?.try_into().ok(),
    }
}

pub(super) fn numbers(value: &Reply) -> Option<Vec<i64>> {
    value.items()?.iter().map(number).collect()
}

#[cfg(test)]
#[track_caller]
pub(super) fn assert_finds(result: Result<(), Finding>, expected: &str) {
    let finding = result.unwrap_err();
    let text = format!("{}: {}", finding.anomaly.name(), finding.reason);
    assert!(text.contains(expected), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_of_unknown_outcome_are_optional() {
        let writes = BTreeMap::from([(1, Some(true)), (2, Some(false)), (3, None)]);
        let verify =
            |found: &[Id]| verify_once(found.to_vec(), &writes, |write| (CallId::new(0), *write));
        assert_eq!((verify(&[1]), verify(&[3, 1])), (Ok(()), Ok(())));
        assert_finds(verify(&[3]), "lost");
        assert_finds(verify(&[1, 2]), "refused");
        assert_finds(verify(&[1, 3, 3]), "twice");
        assert_finds(verify(&[1, 4]), "never sent");
    }
}
