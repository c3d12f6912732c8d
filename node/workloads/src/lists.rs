//! Checks append-only lists, whose value shows the order of appends and any duplicates.
//!
//! An append returns the new length, which fixes its position. Every read must be a prefix of the
//! longest one and contain all appends acknowledged before it began. No read may contain a failed
//! or a duplicate append.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use kelp_history::{Anomaly, Call, Finding, Operation, Seen};

/// Ends each element.
pub(crate) const SEPARATOR: u8 = b';';

/// Maximum in-flight or unknown appends per list, so that a generic checker can try all orders.
pub(crate) const OPEN_MAX: u32 = 6;

/// The calls on one list.
#[derive(Default)]
struct List<'a> {
    appends: Vec<(&'a Call, &'a Bytes)>,
    reads: Vec<(&'a Call, &'a [u8])>,
}

/// Checks all lists whose keys begin with `prefix`.
///
/// # Errors
/// The first anomaly found.
pub(crate) fn verify(calls: &[Call], prefix: &str) -> Result<(), Finding> {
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

fn verify_list(list: &List<'_>) -> Result<(), Finding> {
    let Some((whole, longest)) = list.reads.iter().max_by_key(|(_, value)| value.len()) else {
        return Ok(());
    };
    let found = |anomaly, reason: &str, call: &Call| {
        Err(Finding::new(anomaly, reason).by([call.id, whole.id]))
    };
    for (call, value) in &list.reads {
        if !longest.starts_with(value) {
            return found(Anomaly::Reordered, "two reads are not of one list", call);
        }
    }
    let places = places(longest).map_err(|finding| finding.by([whole.id]))?;
    for (call, element) in &list.appends {
        let Some(place) = places.get(element.as_ref()) else {
            must_be_absent(list, call)?;
            continue;
        };
        if call.has_failed() {
            return found(
                Anomaly::FailedWrite,
                "an append that failed is in the list",
                call,
            );
        }
        if let Some(Seen::Number(length)) = call.reply().map(|reply| &reply.seen)
            && i64::try_from(*place) != Ok(*length)
        {
            let reason = format!("an append ends at {place}, not where it said");
            return found(Anomaly::WrongReply, &reason, call);
        }
        for (read, value) in &list.reads {
            let (anomaly, proof) = match *place <= value.len() {
                true if read.precedes(call) => (Anomaly::FromTheFuture, [read.id, call.id]),
                false if call.precedes(read) => (Anomaly::StaleRead, [call.id, read.id]),
                _ => continue,
            };
            let reason = "a read does not agree with the time of an append";
            return Err(Finding::new(anomaly, reason).by(proof));
        }
    }
    let appended: BTreeSet<&[u8]> = list
        .appends
        .iter()
        .map(|(_, element)| &element[..])
        .collect();
    let unknown = places.keys().find(|element| !appended.contains(*element));
    unknown.map_or(Ok(()), |element| {
        let reason = format!("'{}' was never appended", element.escape_ascii());
        Err(Finding::new(Anomaly::UnknownWrite, reason).by([whole.id]))
    })
}

/// Checks that an append that no read saw was not acknowledged before a read began.
fn must_be_absent(list: &List<'_>, call: &Call) -> Result<(), Finding> {
    let later = list.reads.iter().find(|(read, _)| call.precedes(read));
    later
        .filter(|_| !call.has_failed())
        .map_or(Ok(()), |(read, _)| {
            let reason = "an append was acknowledged and is lost";
            Err(Finding::new(Anomaly::LostWrite, reason).by([call.id, read.id]))
        })
}

/// Where each element of a list ends.
fn places(list: &[u8]) -> Result<BTreeMap<&[u8], usize>, Finding> {
    let mut places = BTreeMap::new();
    let mut end = 0;
    for element in list.split_inclusive(|byte| *byte == SEPARATOR) {
        end += element.len();
        if places.insert(element, end).is_some() {
            let reason = format!("'{}' is in a list twice", element.escape_ascii());
            return Err(Finding::new(Anomaly::AppliedTwice, reason));
        }
    }
    Ok(places)
}

#[cfg(test)]
mod tests;
