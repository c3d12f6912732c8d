//! What a sample of the rows shows: which ranks to evict, and where their keys are.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Rank, SizedKey, Walk};
use crate::layout::{RECORD, owner_of, prefix_span, record_key};
use crate::shard::Served;
use crate::stored::Stored;
use crate::{Result, Span, Store};

/// A walk reads this many sampled keys to each side of one that it evicts. With few, it would evict
/// sampled keys more often than others, and the sample would then underestimate the data.
const MARGIN_KEYS: usize = 64;

/// The keys that own the sampled rows.
#[derive(Default)]
pub struct Survey {
    /// The rows that are not live: orphans, copies in progress, and keys of other shards.
    pub uncounted_bytes: u64,
    /// The other rows.
    pub live_bytes: u64,
    /// The live bytes that the policy does not evict.
    pub kept_bytes: u64,
    /// The rank of each that may be evicted and the bytes that it stands for, by its record's key.
    keys: BTreeMap<Bytes, (Option<Rank>, u64)>,
}

impl Survey {
    /// Reads one record for each of the `rows`, which come with the bytes that they stand for.
    pub fn of(
        store: &dyn Store,
        rows: Vec<(Bytes, u64)>,
        served: Option<Served>,
        rank: &dyn Fn(&SizedKey) -> Option<Rank>,
    ) -> Result<Self> {
        let mut survey = Self::default();
        for (row, bytes) in rows {
            let (database, key) = match (&row[..], owner_of(&row)) {
                ([RECORD, database, ..], _) => (*database, row.slice(2..)),
                (_, Some((database, key, _))) => (database, key),
                _ => {
                    survey.live_bytes += bytes;
                    survey.kept_bytes += bytes;
                    continue;
                }
            };
            let record = record_key(database, &key);
            let value = store.get(&record)?.map(Stored::decode).transpose()?;
            let named = value
                .as_ref()
                .map_or(Ok(None), |own| own.rows(database, &key))?;
            let is_live = (row == record
                || named.is_some_and(|(prefix, _)| row.starts_with(&prefix)))
                && served.is_none_or(|served| served.check_key(database, &key).is_ok());
            let Some(value) = value.filter(|_| is_live) else {
                survey.uncounted_bytes += bytes;
                continue;
            };
            let rank = rank(&SizedKey {
                database,
                key,
                revision: value.revision,
                deadline: value.deadline,
                bytes,
            });
            survey.live_bytes += bytes;
            survey.kept_bytes += if rank.is_none() { bytes } else { 0 };
            survey.keys.entry(record).or_insert((rank, 0)).1 += bytes;
        }
        Ok(survey)
    }

    /// The rank up to which keys must go so that `target` bytes stay, or the highest. `None` if none
    /// must or may go. Only the surveyed rows count: newer ones may be those of a copy in progress.
    pub fn threshold(&self, target: u64) -> Option<Rank> {
        let mut bytes = self.live_bytes.checked_sub(target).filter(|own| *own > 0)?;
        let ranked = self
            .keys
            .values()
            .filter_map(|(rank, own)| Some(((*rank)?, *own)));
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        let enough = ranked.iter().find(|(_, own)| {
            bytes = bytes.saturating_sub(*own);
            bytes == 0
        });
        enough.or(ranked.last()).map(|(rank, _)| *rank)
    }

    /// A walk that leaves out the long ranges in which no sampled key is within `threshold`.
    pub fn walk(&self, threshold: Rank) -> Walk {
        let all = prefix_span(vec![RECORD].into());
        let (keys, mut spans): (Vec<_>, Vec<Span>) = (self.keys.keys().collect(), Vec::new());
        for (at, (rank, _)) in self.keys.values().enumerate() {
            if rank.is_some_and(|rank| rank <= threshold) {
                let start = at
                    .checked_sub(MARGIN_KEYS)
                    .map_or(&all.start, |at| keys[at]);
                let end = keys.get(at + MARGIN_KEYS).copied().unwrap_or(&all.end);
                let joined = spans.pop_if(|last| last.end >= *start);
                spans.push(joined.map_or_else(|| start.clone(), |last| last.start)..end.clone());
            }
        }
        spans.reverse();
        Walk {
            spans,
            ..Walk::default()
        }
    }
}
