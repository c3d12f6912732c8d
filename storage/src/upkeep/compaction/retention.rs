//! The drop rule: which versions a merge keeps.
//!
//! Views pin their tables, so only the newest version of a key is kept. A tombstone is kept while
//! an older table outside the merge may hold its key. Otherwise tombstones are dropped and values
//! get sequence number zero. Range tombstones are kept where they overlap such tables; the caller
//! drops the entries of older inputs that they cover.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::mutant;

use super::pick::Compaction;
use super::shape::{Shape, TableInfo};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::version::LEVELS;

/// The decision for one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Drop,
    /// It is written with this trailer.
    Keep(Trailer),
}

/// The input keys were not sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OutOfOrder;

/// Applies the drop rule to the sorted versions of a merge.
pub(super) struct Retention<T> {
    older: OlderTables<T>,
    last_key: Option<Vec<u8>>,
}

impl<T: TableInfo> Retention<T> {
    pub(super) fn new(older: OlderTables<T>) -> Self {
        Self {
            older,
            last_key: None,
        }
    }

    /// Decides whether to keep the next version.
    pub(super) fn decision(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<Decision, OutOfOrder> {
        match &mut self.last_key {
            Some(last) => match user_key.cmp(last.as_slice()) {
                Ordering::Less => return Err(OutOfOrder),
                Ordering::Equal => return Ok(Decision::Drop),
                Ordering::Greater => {
                    last.clear();
                    last.extend_from_slice(user_key);
                }
            },
            none => *none = Some(user_key.to_vec()),
        }
        let hides = self.older.may_hold(user_key);
        if hides && mutant!("drop_tombstone_early") && trailer.kind() == Kind::Delete {
            return Ok(Decision::Drop);
        }
        if hides {
            return Ok(Decision::Keep(trailer));
        }
        Ok(match trailer.kind() {
            Kind::Delete => Decision::Drop,
            kind => Decision::Keep(Trailer::new(SequenceNumber::ZERO, kind)),
        })
    }
}

/// The tables outside a compaction that may hold older versions of its keys.
pub(super) struct OlderTables<T> {
    /// Each level's tables, and the index of the first that does not end before the last queried
    /// key.
    levels: Vec<(Vec<Arc<T>>, usize)>,
    /// The older L0 tables.
    in_l0: Vec<Arc<T>>,
}

impl<T: TableInfo> OlderTables<T> {
    pub(super) fn new(levels: &Shape<'_, T>, compaction: &Compaction<T>) -> Self {
        let is_input = |table: &Arc<T>| {
            let number = table.meta().number;
            compaction
                .inputs()
                .any(|(_, input)| input.meta().number == number)
        };
        let newest_input = match compaction.upper_level {
            0 => compaction
                .upper
                .iter()
                .map(|table| table.meta().epoch)
                .max(),
            _ => None,
        };
        // Tables above the inputs are newer; those between the inputs and the output are older.
        let in_l0 = levels.level(0).iter().filter(|table| {
            newest_input.is_some_and(|newest| table.meta().epoch < newest) && !is_input(table)
        });
        let deeper = (compaction.upper_level.max(1)..LEVELS).map(|level| {
            let tables = levels.level(level).iter();
            let tables = tables.filter(|table| !is_input(table)).cloned().collect();
            (tables, 0)
        });
        Self {
            levels: deeper.collect(),
            in_l0: in_l0.cloned().collect(),
        }
    }

    /// The first and the last key of each.
    pub(super) fn spans(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let deeper = self.levels.iter().flat_map(|(tables, _)| tables);
        let metas = self.in_l0.iter().chain(deeper).map(|table| table.meta());
        metas.map(|meta| (&meta.smallest, &meta.largest))
    }

    /// Whether one of the tables may hold `key`. Keys must be queried in ascending order.
    fn may_hold(&mut self, key: &[u8]) -> bool {
        let mut held = self.in_l0.iter().any(|table| {
            let meta = table.meta();
            *meta.smallest <= *key && *key <= *meta.largest
        });
        for (tables, at) in &mut self.levels {
            while tables
                .get(*at)
                .is_some_and(|table| *table.meta().largest < *key)
            {
                *at += 1;
            }
            held |= tables
                .get(*at)
                .is_some_and(|table| *table.meta().smallest <= *key);
        }
        held
    }
}
