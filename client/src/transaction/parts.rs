//! The comparisons and steps that a transaction owns.

use kelp_wire::Comparison;

use crate::{Condition, Step};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Parts {
    comparisons: Vec<Owned<Condition<'static>>>,
    /// Each with whether it runs if the comparisons hold.
    steps: Vec<(bool, Owned<Step<'static>>)>,
}

/// A part whose slices are empty, and the bytes that belong there.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Owned<T> {
    shape: T,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Parts {
    pub(super) fn compare(&mut self, key: &[u8], condition: Condition<'_>) {
        let value = match condition {
            Condition::Value(value) => value.to_vec(),
            _ => Vec::new(),
        };
        let (shape, key) = (condition_with(condition, &[]), key.to_vec());
        self.comparisons.push(Owned { shape, key, value });
    }

    pub(super) fn push(&mut self, holds: bool, step: Step<'_>) {
        let (key, value) = step.bytes();
        let owned = Owned {
            shape: step.with_bytes(&[], &[]),
            key: key.to_vec(),
            value: value.to_vec(),
        };
        self.steps.push((holds, owned));
    }

    pub(super) fn comparisons(&self) -> impl Iterator<Item = Comparison<'_>> {
        self.comparisons.iter().map(|owned| Comparison {
            key: &owned.key,
            condition: condition_with(owned.shape, &owned.value),
        })
    }

    pub(super) fn steps(&self, holds: bool) -> impl Iterator<Item = Step<'_>> {
        let branch = self
            .steps
            .iter()
            .filter(move |(branch, _)| *branch == holds);
        branch.map(|(_, owned)| owned.shape.with_bytes(&owned.key, &owned.value))
    }
}

fn condition_with<'a>(condition: Condition<'_>, value: &'a [u8]) -> Condition<'a> {
    match condition {
        Condition::Value(_) => Condition::Value(value),
        Condition::Revision(revision) => Condition::Revision(revision),
        Condition::Exists => Condition::Exists,
        Condition::Absent => Condition::Absent,
    }
}
