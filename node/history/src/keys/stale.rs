//! Finds a stale read among the calls on one key, which takes two or three calls to prove.
//!
//! ```text
//! the key holds v  ->  the key holds something else  ->  a read returns v
//! ```
//!
//! Each arrow means that one call had ended before the next began. That is a proof if v cannot
//! return: one call alone writes it, or the key only grows. An absent key needs no first call, but
//! no delete may explain the read.

use bytes::Bytes;

use super::project::KeyCall;
use super::step::Step;
use crate::refused::{Anomaly, Finding};
use crate::text::{show, show_value};

/// The first stale read of `key`, if there is one with such a proof.
pub(super) fn find(key: &[u8], calls: &[KeyCall]) -> Option<Finding> {
    let mut answered = calls.iter().filter(|call| call.ended.is_some());
    answered.find_map(|read| {
        let Step::Read(value) = &read.step else {
            return None;
        };
        let proof = match value {
            Some(value) => overwritten(calls, read, value)?,
            None => vec![written(calls, read)?],
        };
        let (key, value) = (show(key), show_value(value.as_deref()));
        let newer = proof.last()?.call;
        let reason = format!(
            "a read of {key} returned {value}, although call {newer} had left or seen a newer \
             value before the read began"
        );
        let proof = proof.into_iter().chain([read]).map(|call| call.call);
        Some(Finding::new(Anomaly::StaleRead, reason).by(proof))
    })
}

/// A call that left `value`, and a later one that left another value before `read` began.
fn overwritten<'a>(
    calls: &'a [KeyCall],
    read: &KeyCall,
    value: &Bytes,
) -> Option<Vec<&'a KeyCall>> {
    if may_return(calls, value) {
        return None;
    }
    let leaves_value =
        |call: &&KeyCall| call.ended.is_some() && left(call) == Left::Value(value.clone());
    let first = calls
        .iter()
        .filter(leaves_value)
        .min_by_key(|call| call.ended)?;
    let is_newer = |call: &&KeyCall| {
        precedes(first, call)
            && precedes(call, read)
            && !leaves_value(call)
            && left(call) != Left::Unknown
    };
    Some(vec![first, calls.iter().find(is_newer)?])
}

/// A call that left a value before `read` began, with no delete that could lie between them.
fn written<'a>(calls: &'a [KeyCall], read: &KeyCall) -> Option<&'a KeyCall> {
    let leaves_value = |call: &&KeyCall| matches!(left(call), Left::Value(_) | Left::Longer);
    let mut before = calls.iter().filter(|call| precedes(call, read));
    let last = before.rfind(leaves_value)?;
    let may_delete = |call: &KeyCall| {
        matches!(
            call.step,
            Step::Delete { .. } | Step::CompareAndSwap { value: None, .. }
        ) && !precedes(call, last)
            && !precedes(read, call)
    };
    (!calls.iter().any(may_delete)).then_some(last)
}

/// Whether the key may hold `value` again after it has held another.
fn may_return(calls: &[KeyCall], value: &Bytes) -> bool {
    let writes = || {
        calls
            .iter()
            .map(|call| &call.step)
            .filter(|step| !matches!(step, Step::Read(_)))
    };
    let only_grows = writes().all(|step| matches!(step, Step::Increment { delta: 1.., .. }))
        || writes().all(|step| matches!(step, Step::Append { value, .. } if !value.is_empty()));
    let mut sources = 0;
    for step in writes() {
        sources += match step {
            Step::Put(new)
            | Step::CompareAndSwap {
                value: Some(new), ..
            } => usize::from(new == value),
            Step::Increment { .. } | Step::Append { .. } => return !only_grows,
            _ => 0,
        };
    }
    sources > 1
}

/// What the key holds right after a call that has a reply.
#[derive(PartialEq, Eq)]
enum Left {
    Value(Bytes),
    Nothing,
    /// More than before.
    Longer,
    Unknown,
}

fn left(call: &KeyCall) -> Left {
    let holds = |value: &Option<Bytes>| value.clone().map_or(Left::Nothing, Left::Value);
    match &call.step {
        Step::Read(value)
        | Step::CompareAndSwap {
            value,
            applied: Some(true),
            ..
        } => holds(value),
        Step::Put(value) => Left::Value(value.clone()),
        Step::Delete { .. } => Left::Nothing,
        Step::Increment { sum: Some(sum), .. } => Left::Value(sum.to_string().into()),
        Step::Append { value, .. } if !value.is_empty() => Left::Longer,
        _ => Left::Unknown,
    }
}

fn precedes(first: &KeyCall, second: &KeyCall) -> bool {
    first.ended.is_some_and(|ended| ended < second.began)
}
