//! The arguments of KELP.RANGE. The node executes it.

use bytes::Bytes;
use kelp_wire::{SCAN_PAGE_ENTRIES_MAX, key_after_prefix};

use super::KeyRange;
use crate::arguments::{integer, keyword, next};
use crate::{Error, Result};

/// `KELP.RANGE start end [PREFIX prefix] [REV] [LIMIT count] [WITHVALUES] [SNAPSHOT] [CURSOR cursor]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeQuery {
    /// The bounds, narrowed to the prefix. Invariant: the end is not below the start.
    pub range: KeyRange,
    pub is_reverse: bool,
    pub limit: Option<u32>,
    pub has_values: bool,
    pub is_snapshot: bool,
    pub cursor: Option<Bytes>,
}

impl RangeQuery {
    /// Reads a call whose arity was checked.
    pub fn parse(arguments: &[Bytes]) -> Result<Self> {
        let [_, start, end, options @ ..] = arguments else {
            return Err(Error::syntax());
        };
        if !end.is_empty() && end < start {
            return Err(Error::of(
                "ERR the end is before the start; for descending order, add REV",
            ));
        }
        let mut query = Self {
            range: (start.clone(), (!end.is_empty()).then(|| end.clone())),
            ..Self::default()
        };
        let mut rest = options.iter();
        while let Some(word) = rest.next() {
            match &keyword(word)[..] {
                b"prefix" => query.narrow(next(&mut rest)?),
                b"rev" => query.is_reverse = true,
                b"limit" => query.limit = Some(limit(next(&mut rest)?)?),
                b"withvalues" => query.has_values = true,
                b"snapshot" => query.is_snapshot = true,
                b"cursor" => query.cursor = Some(next(&mut rest)?.clone()),
                _ => return Err(Error::syntax()),
            }
        }
        Ok(query)
    }

    fn narrow(&mut self, prefix: &Bytes) {
        let (start, end) = std::mem::take(&mut self.range);
        let start = start.max(prefix.clone());
        let end = end.into_iter().chain(key_after_prefix(prefix)).min();
        self.range = (start.clone(), end.map(|end| end.max(start)));
    }
}

fn limit(argument: &[u8]) -> Result<u32> {
    let limit = u32::try_from(integer(argument)?).ok();
    limit
        .filter(|limit| (1..=SCAN_PAGE_ENTRIES_MAX).contains(limit))
        .ok_or_else(|| Error::new(format!("ERR LIMIT is from 1 to {SCAN_PAGE_ENTRIES_MAX}")))
}

/// An invalid call covers nothing, and fails later.
pub(super) fn covered_range(arguments: &[Bytes]) -> Option<KeyRange> {
    Some(RangeQuery::parse(arguments).ok()?.range)
}
