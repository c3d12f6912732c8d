//! Finds the log position that matches a read's reply.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use kelp_state::Revision;

use super::replay::Replay;
use crate::operation::{Operation, Page, Record, Reply, Seen};
use crate::text::show;

/// The state of one key according to a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) key: Bytes,
    pub(super) value: Option<Bytes>,
    /// The key's revision, if the reply has it.
    pub(super) revision: Option<Revision>,
}

/// Why no log position matches a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mismatch {
    /// This claim is false at every position from the given one on.
    Claim(Claim),
    /// Each claim holds at some position, but not all at the same one.
    Torn,
    /// The records are not a valid page.
    Page(String),
}

/// The lowest position at or after `from` that matches the entire reply.
pub(super) fn earliest(
    log: &Replay,
    operation: &Operation,
    reply: &Reply,
    from: Revision,
) -> Result<Revision, Mismatch> {
    let claims = claims(log, operation, reply)?;
    let mut at = from;
    loop {
        let before = at;
        for claim in &claims {
            let Some(place) = next(log, claim, at) else {
                let is_false = |claim: &&Claim| next(log, claim, from).is_none();
                return Err(claims
                    .iter()
                    .find(is_false)
                    .map_or(Mismatch::Torn, |claim| Mismatch::Claim(claim.clone())));
            };
            at = place;
        }
        if at == before {
            return Ok(at);
        }
    }
}

/// The first position at or after `from` where the claim holds.
fn next(log: &Replay, claim: &Claim, from: Revision) -> Option<Revision> {
    match log.versions_by_key.get(&claim.key) {
        Some(key_versions) => key_versions.next(claim.value.as_ref(), claim.revision, from),
        None => claim.value.is_none().then_some(from),
    }
}

fn claims(log: &Replay, operation: &Operation, reply: &Reply) -> Result<Vec<Claim>, Mismatch> {
    Ok(match (operation, &reply.seen) {
        (Operation::Read { key } | Operation::StaleRead { key, .. }, Seen::Value(value)) => {
            vec![Claim {
                key: key.clone(),
                value: value.clone(),
                revision: reply.revision.filter(|_| value.is_some()),
            }]
        }
        (Operation::ReadMany { keys }, Seen::Values(values)) => keys
            .iter()
            .zip(values)
            .map(|(key, value)| Claim {
                key: key.clone(),
                value: value.clone(),
                revision: None,
            })
            .collect(),
        (Operation::Scan(page), Seen::Records { records, more }) => {
            check_page(page, records).map_err(Mismatch::Page)?;
            page_claims(log, page, records, *more)
        }
        _ => Vec::new(),
    })
}

/// The records are in the range, in its order, and not too many.
fn check_page(page: &Page, records: &[Record]) -> Result<(), String> {
    let limit = page.limit.and_then(|limit| usize::try_from(limit).ok());
    if limit.is_some_and(|limit| records.len() > limit) {
        return Err(format!("{} records are too many", records.len()));
    }
    if let Some(record) = records.iter().find(|record| !page.contains(&record.key)) {
        let key = show(&record.key);
        return Err(format!("{key} is not in the range"));
    }
    let in_order = |pair: &[Record]| (pair[0].key < pair[1].key) != page.reverse;
    match records
        .windows(2)
        .find(|pair| pair[0].key == pair[1].key || !in_order(pair))
    {
        Some(pair) => {
            let key = show(&pair[1].key);
            Err(format!("{key} is out of order"))
        }
        None => Ok(()),
    }
}

/// Claims that the records exist, and that all other keys in the covered range are absent.
fn page_claims(log: &Replay, page: &Page, records: &[Record], more: bool) -> Vec<Claim> {
    let mut claims: Vec<Claim> = records
        .iter()
        .map(|record| Claim {
            key: record.key.clone(),
            value: Some(record.value.clone()),
            revision: record.revision,
        })
        .collect();
    let is_full = page
        .limit
        .and_then(|limit| usize::try_from(limit).ok())
        .is_some_and(|limit| records.len() >= limit);
    let mut low = Bound::Included(&page.start);
    let mut high = page.end.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
    if more || is_full {
        let Some(last) = records.last() else {
            return claims;
        };
        if page.reverse {
            low = Bound::Included(&last.key);
        } else {
            high = Bound::Included(&last.key);
        }
    }
    if page.end.as_ref().is_some_and(|end| *end <= page.start) {
        return claims;
    }
    let shown: BTreeSet<&Bytes> = records.iter().map(|record| &record.key).collect();
    let others = log.versions_by_key.range::<Bytes, _>((low, high));
    claims.extend(
        others
            .filter(|(key, _)| !shown.contains(key))
            .map(|(key, _)| Claim {
                key: key.clone(),
                value: None,
                revision: None,
            }),
    );
    claims
}
