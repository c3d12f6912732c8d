//! Checks append-only lists, whose value shows the order of appends and any duplicates.
//!
//! An append returns the new length, which fixes its position. Every read must be a prefix of the
//! longest one and contain all appends acknowledged before it began. No read may contain a failed
//! or a duplicate append.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::history::{Call, Operation, Seen};

/// Ends each element.
pub(super) const SEPARATOR: u8 = b';';

/// Maximum in-flight or unknown appends per list, so that a generic checker can try all orders.
pub(super) const OPEN_MAX: u32 = 6;

/// The calls on one list.
#[derive(Default)]
struct List<'a> {
    appends: Vec<(&'a Call, &'a Bytes)>,
    reads: Vec<(&'a Call, &'a [u8])>,
}

/// Checks all lists whose keys begin with `prefix`.
///
/// # Errors
/// A description of the violation.
pub(super) fn verify(calls: &[Call], prefix: &str) -> Result<(), String> {
    let mut lists: BTreeMap<&Bytes, List<'_>> = BTreeMap::new();
    for call in calls {
        let seen = call.reply().map(|reply| &reply.seen);
        match (&call.operation, seen) {
            (Operation::Append { key, value }, _) if key.starts_with(prefix.as_bytes()) => {
                lists.entry(key).or_default().appends.push((call, value));
            }
            (Operation::Read { key }, Some(Seen::Value(value)))
                if key.starts_with(prefix.as_bytes()) =>
            {
                let value = value.as_deref().unwrap_or_default();
                lists.entry(key).or_default().reads.push((call, value));
            }
            _ => {}
        }
    }
    lists.values().try_for_each(verify_list)
}

fn verify_list(list: &List<'_>) -> Result<(), String> {
    let longest = list.reads.iter().map(|(_, value)| *value);
    let longest = longest.max_by_key(|value| value.len()).unwrap_or_default();
    for (call, value) in &list.reads {
        if !longest.starts_with(value) {
            return Err(format!("two reads are not of one list: {call:?}"));
        }
    }
    let places = places(longest)?;
    for (call, element) in &list.appends {
        let Some(place) = places.get(element.as_ref()) else {
            must_be_absent(list, call)?;
            continue;
        };
        if call.has_failed() {
            return Err(format!("an append that failed is in the list: {call:?}"));
        }
        if let Some(Seen::Number(length)) = call.reply().map(|reply| &reply.seen)
            && i64::try_from(*place) != Ok(*length)
        {
            return Err(format!(
                "an append ends at {place}, not where it said: {call:?}"
            ));
        }
        let early = list.reads.iter().find(|(read, value)| {
            (read.precedes(call) && *place <= value.len())
                || (call.precedes(read) && *place > value.len())
        });
        if let Some((read, _)) = early {
            return Err(format!("{read:?} does not agree with the time of {call:?}"));
        }
    }
    let appended: BTreeSet<&[u8]> = list
        .appends
        .iter()
        .map(|(_, element)| &element[..])
        .collect();
    match places.keys().find(|element| !appended.contains(*element)) {
        Some(element) => Err(format!("'{}' was never appended", element.escape_ascii())),
        None => Ok(()),
    }
}

/// Checks that an append that no read saw was not acknowledged before a read began.
fn must_be_absent(list: &List<'_>, call: &Call) -> Result<(), String> {
    if call.has_failed() {
        return Ok(());
    }
    match list.reads.iter().find(|(read, _)| call.precedes(read)) {
        Some((read, _)) => Err(format!("{call:?} was acknowledged and is lost in {read:?}")),
        None => Ok(()),
    }
}

/// Where each element of a list ends.
fn places(list: &[u8]) -> Result<BTreeMap<&[u8], usize>, String> {
    let mut places = BTreeMap::new();
    let mut end = 0;
    for element in list.split_inclusive(|byte| *byte == SEPARATOR) {
        end += element.len();
        if places.insert(element, end).is_some() {
            return Err(format!("'{}' is in a list twice", element.escape_ascii()));
        }
    }
    Ok(places)
}

#[cfg(test)]
mod tests;
