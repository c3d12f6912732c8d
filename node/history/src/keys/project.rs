//! Projects calls onto a single key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::step::Step;
use crate::call::{Call, CallId};
use crate::operation::{self, Change, Condition, Operation, Page, Record, Seen};

/// A call on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyCall {
    pub(super) call: CallId,
    pub(super) step: Step,
    /// The start event.
    pub(super) began: u64,
    /// The end event. `None`: the call may take effect at any time after its start, or never.
    pub(super) ended: Option<u64>,
}

/// The calls of a history by key.
pub(super) struct Index<'a> {
    by_key: BTreeMap<&'a Bytes, OnKey<'a>>,
}

#[derive(Default)]
struct OnKey<'a> {
    /// In start order: those that name the key, and the scans of its range.
    calls: Vec<&'a Call>,
    has_deadline: bool,
}

impl<'a> Index<'a> {
    pub(super) fn of(calls: &'a [Call]) -> Self {
        let mut by_key: BTreeMap<&Bytes, OnKey<'_>> = BTreeMap::new();
        for call in calls {
            let has_deadline = matches!(
                call.operation,
                Operation::Lease { .. } | Operation::Expire { .. }
            );
            let shown = records(call).iter().map(|record| &record.key);
            for key in call.operation.keys().into_iter().chain(shown) {
                by_key.entry(key).or_default().has_deadline |= has_deadline;
            }
        }
        for call in calls {
            let mut keys = call.operation.keys();
            if let Operation::Scan(page) = &call.operation {
                let range = by_key
                    .range::<&Bytes, _>(&page.start..)
                    .map(|(key, _)| *key);
                keys.extend(range.take_while(|key| page.contains(key)));
                let shown = records(call).iter().map(|record| &record.key);
                keys.extend(shown.filter(|key| !page.contains(key)));
            }
            for key in keys {
                let calls = &mut by_key.entry(key).or_default().calls;
                if calls.last().is_none_or(|last| last.id != call.id) {
                    calls.push(call);
                }
            }
        }
        Self { by_key }
    }

    /// All keys in their order, and whether each ever got a deadline.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&'a Bytes, bool)> {
        self.by_key
            .iter()
            .map(|(key, on_key)| (*key, on_key.has_deadline))
    }

    /// At most `keys_max` of the keys without a deadline, spread evenly over their order, and how
    /// many were left out.
    pub(super) fn sample(&self, keys_max: usize) -> (Vec<&'a Bytes>, u64) {
        let lasting = self.keys().filter(|(_, has_deadline)| !has_deadline);
        let keys: Vec<&Bytes> = lasting.map(|(key, _)| key).collect();
        let count = keys.len().min(keys_max);
        let chosen = (0..count).map(|place| keys[place * keys.len() / count]);
        let left_out = u64::try_from(keys.len() - count).unwrap_or(u64::MAX);
        (chosen.collect(), left_out)
    }

    /// The calls on one of its keys, in start order. Omits failed calls, reads without a reply, and
    /// writes of unknown outcome that no client can have observed.
    pub(super) fn project(&self, key: &Bytes) -> Vec<KeyCall> {
        project(&self.by_key[key].calls, key)
    }
}

fn records(call: &Call) -> &[Record] {
    match call.reply().map(|reply| &reply.seen) {
        Some(Seen::Records { records, .. }) => records,
        _ => &[],
    }
}

fn project(calls: &[&Call], key: &Bytes) -> Vec<KeyCall> {
    let mut on_key: Vec<KeyCall> = calls
        .iter()
        .filter(|call| !call.has_failed())
        .filter_map(|call| {
            Some(KeyCall {
                call: call.id,
                step: step(call, key)?,
                began: call.began.event,
                ended: call.ended().map(|ended| ended.event),
            })
        })
        .collect();
    let depends_on_values = on_key.iter().any(|call| call.step.depends_on_value());
    if !depends_on_values {
        // A write of unknown outcome matters only if its value was read.
        let read: BTreeSet<Bytes> = on_key
            .iter()
            .filter_map(|call| match &call.step {
                Step::Read(value) => value.clone(),
                _ => None,
            })
            .collect();
        on_key.retain(|call| match &call.step {
            Step::Put(value) => call.ended.is_some() || read.contains(value),
            _ => true,
        });
    }
    on_key
}

fn step(call: &Call, key: &Bytes) -> Option<Step> {
    let seen = call.reply().map(|reply| &reply.seen);
    let is_about = call.operation.keys().contains(&key);
    match (&call.operation, seen) {
        (Operation::Scan(page), Some(Seen::Records { records, more })) => {
            scanned(page, records, *more, key)
        }
        _ if !is_about => None,
        (Operation::Read { .. }, Some(Seen::Value(value))) => Some(Step::Read(value.clone())),
        (Operation::ReadMany { keys }, Some(Seen::Values(values))) => {
            let place = keys.iter().position(|named| named == key)?;
            Some(Step::Read(values.get(place)?.clone()))
        }
        // An unanswered read proves nothing, and a stale read may return an overwritten value. Keys
        // with a deadline are not checked.
        (
            Operation::Read { .. }
            | Operation::ReadMany { .. }
            | Operation::Scan(_)
            | Operation::StaleRead { .. }
            | Operation::Lease { .. }
            | Operation::Expire { .. }
            | Operation::Redis { .. },
            _,
        ) => None,
        (Operation::Write { value, .. }, _) => Some(Step::Put(value.clone())),
        (Operation::Delete { .. }, seen) => Some(Step::Delete {
            existed: match seen {
                Some(Seen::Deleted(count)) => Some(*count > 0),
                _ => None,
            },
        }),
        (
            Operation::CompareAndSwap {
                condition, value, ..
            },
            seen,
        ) => Some(Step::CompareAndSwap {
            condition: condition.clone(),
            value: value.clone(),
            applied: match seen {
                Some(Seen::Applied(applied)) => Some(*applied),
                _ => None,
            },
        }),
        (Operation::Increment { delta, .. }, seen) => Some(Step::Increment {
            delta: *delta,
            sum: number(seen),
        }),
        (Operation::Append { value, .. }, seen) => Some(Step::Append {
            value: value.clone(),
            length: number(seen),
        }),
        (Operation::Batch(changes), seen) => batched(changes, seen, key),
        (Operation::Transact { conditions, steps }, seen) => {
            transacted(conditions, steps, seen, key)
        }
    }
}

fn number(seen: Option<&Seen>) -> Option<i64> {
    match seen {
        Some(Seen::Number(number)) => Some(*number),
        _ => None,
    }
}

/// The batch's last change to the key. The deleted count is usable only for a single delete.
fn batched(changes: &[Change], seen: Option<&Seen>, key: &Bytes) -> Option<Step> {
    let change = changes.iter().rfind(|change| change.key() == key)?;
    let existed = match (changes, seen) {
        ([Change::Delete { .. }], Some(Seen::Deleted(count))) => Some(*count > 0),
        _ => None,
    };
    Some(match change {
        Change::Put { value, .. } => Step::Put(value.clone()),
        Change::Delete { .. } => Step::Delete { existed },
    })
}

/// A transaction's effect on the key. If it was not applied, the failed condition is unknown. If it
/// has no reply, it may have been applied.
fn transacted(
    conditions: &[(Bytes, Condition)],
    steps: &[operation::Step],
    seen: Option<&Seen>,
    key: &Bytes,
) -> Option<Step> {
    let change = steps.iter().rev().find_map(|step| match step {
        operation::Step::Change(change) if change.key() == key => Some(change),
        _ => None,
    });
    let value = change.map(|change| match change {
        Change::Put { value, .. } => Some(value.clone()),
        Change::Delete { .. } => None,
    });
    let condition = conditions.iter().find(|(tested, _)| tested == key);
    match (seen, value, condition) {
        (Some(Seen::Transacted(None)), ..) | (_, None, _) => None,
        (Some(_), Some(value), Some((_, condition))) => Some(Step::CompareAndSwap {
            condition: condition.clone(),
            value,
            applied: Some(true),
        }),
        (_, Some(Some(value)), _) => Some(Step::Put(value)),
        (_, Some(None), _) => Some(Step::Delete { existed: None }),
    }
}

/// The read of `key` that a scan page implies, if any.
fn scanned(page: &Page, records: &[Record], more: bool, key: &Bytes) -> Option<Step> {
    if let Some(record) = records.iter().find(|record| record.key == *key) {
        return Some(Step::Read(Some(record.value.clone())));
    }
    let limit = page.limit.and_then(|limit| usize::try_from(limit).ok());
    let is_cut = more || limit.is_some_and(|limit| records.len() >= limit);
    let is_covered = match (is_cut, records.last()) {
        (false, _) => true,
        (true, None) => false,
        (true, Some(last)) if page.reverse => *key > last.key,
        (true, Some(last)) => *key < last.key,
    };
    (page.contains(key) && is_covered).then_some(Step::Read(None))
}
