//! Recorded calls, and the ids that identify their writes.

use std::collections::BTreeMap;
use std::fmt::Debug;

use crate::sim::workload::RespValue;

/// A number that is unique in the run.
pub(super) type Id = i64;

/// A request with its outcome. Times are virtual milliseconds; equal ones count as concurrent.
#[derive(Clone, Debug)]
pub(super) struct Call<T> {
    pub(super) began: u64,
    pub(super) ended: u64,
    pub(super) outcome: Outcome<T>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome<T> {
    Done(T),
    /// It was not executed.
    Refused,
    /// It may be executed, even after the call has ended.
    Unknown,
}

impl<T> Call<T> {
    pub(super) fn reply(&self) -> Option<&T> {
        match &self.outcome {
            Outcome::Done(reply) => Some(reply),
            Outcome::Refused | Outcome::Unknown => None,
        }
    }

    pub(super) fn is_done_before(&self, time: u64) -> bool {
        self.reply().is_some() && self.ended < time
    }

    /// `None` if that is unknown.
    pub(super) fn is_executed(&self) -> Option<bool> {
        (!matches!(self.outcome, Outcome::Unknown)).then(|| self.reply().is_some())
    }

    /// A call of one millisecond.
    #[cfg(test)]
    pub(super) fn at(began: u64, outcome: Outcome<T>) -> Self {
        Self {
            began,
            ended: began + 1,
            outcome,
        }
    }
}

/// Checks that `found` has each executed write once, and otherwise only writes that may be executed.
pub(super) fn verify_once<W: Debug>(
    found: impl IntoIterator<Item = Id>,
    writes: &BTreeMap<Id, W>,
    is_executed: impl Fn(&W) -> Option<bool>,
) -> Result<(), String> {
    let mut counts: BTreeMap<Id, usize> = writes.keys().map(|id| (*id, 0)).collect();
    for id in found {
        *counts
            .get_mut(&id)
            .ok_or_else(|| format!("{id} appears but was never sent"))? += 1;
    }
    for (id, write) in writes {
        match (counts[id], is_executed(write)) {
            (0, Some(true)) => return Err(format!("{id} is lost: {write:?}")),
            (1, Some(false)) => return Err(format!("{id} appears but was refused: {write:?}")),
            (2.., _) => return Err(format!("{id} appears twice: {write:?}")),
            _ => {}
        }
    }
    Ok(())
}

/// An element with leading zeros, so that a few of them exceed the 2 KiB of an inline collection.
pub(super) fn padded(id: Id) -> String {
    format!("{id:0700}")
}

/// An integer, or a string that holds one.
pub(super) fn number<T: TryFrom<i64>>(value: &RespValue) -> Option<T> {
    match value {
        RespValue::Integer(number) => (*number).try_into().ok(),
        other => text(other)?.parse::<i64>().ok()?.try_into().ok(),
    }
}

pub(super) fn numbers(value: &RespValue) -> Option<Vec<i64>> {
    items(value)?.iter().map(number).collect()
}

pub(super) fn text(value: &RespValue) -> Option<&str> {
    match value {
        RespValue::Bulk(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

pub(super) fn items(value: &RespValue) -> Option<&[RespValue]> {
    match value {
        RespValue::Array(items) => Some(items),
        _ => None,
    }
}

#[cfg(test)]
#[track_caller]
pub(super) fn assert_finds(result: Result<(), String>, expected: &str) {
    let text = result.unwrap_err();
    assert!(text.contains(expected), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_of_unknown_outcome_are_optional() {
        let writes = BTreeMap::from([(1, Some(true)), (2, Some(false)), (3, None)]);
        let verify = |found: &[Id]| verify_once(found.to_vec(), &writes, |write| *write);
        assert_eq!((verify(&[1]), verify(&[3, 1])), (Ok(()), Ok(())));
        assert_finds(verify(&[3]), "lost");
        assert_finds(verify(&[1, 2]), "refused");
        assert_finds(verify(&[1, 3, 3]), "twice");
        assert_finds(verify(&[1, 4]), "never sent");
    }
}
