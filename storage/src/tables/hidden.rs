//! Estimates, from table metadata alone, how much data newer deletes hide.
//!
//! Hidden entries cost disk space and scan time until they are merged with their tombstones. Flush
//! and compaction use the estimate to decide whether that merge is worthwhile.

use crate::tables::table::TableMeta;

/// A merge must free at least 1/`PARTS` of its input, or it writes too much per byte freed.
const PARTS: u64 = 8;

/// The data that deletes hide in older tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hidden {
    /// The length of the hidden entries.
    pub(crate) bytes: u64,
    /// The length of the tables that may have them.
    pub(crate) table_bytes: u64,
}

impl Hidden {
    /// Estimates the bytes hidden in `older` tables, each paired with its range-deleted bytes. Each
    /// of the `tombstones` counts as one entry of average size.
    pub(crate) fn in_tables<'a>(
        tombstones: u64,
        older: impl Iterator<Item = (&'a TableMeta, u64)>,
    ) -> Self {
        let (mut table_bytes, mut values, mut by_ranges) = (0_u64, 0_u64, 0_u64);
        for (table, bytes) in older {
            table_bytes = table_bytes.saturating_add(table.bytes);
            values = values.saturating_add(table.entries.saturating_sub(table.tombstones));
            by_ranges = by_ranges.saturating_add(bytes);
        }
        let by_keys = u128::from(table_bytes) * u128::from(tombstones) / u128::from(values.max(1));
        let by_keys = u64::try_from(by_keys).unwrap_or(u64::MAX);
        Self {
            bytes: by_keys.saturating_add(by_ranges).min(table_bytes),
            table_bytes,
        }
    }

    /// Whether a merge of `own_bytes` of newer tables with the older ones frees enough.
    pub(crate) fn is_worth_merging(self, own_bytes: u64) -> bool {
        let merged = self.table_bytes.saturating_add(own_bytes);
        self.bytes > 0 && self.bytes.saturating_mul(PARTS) >= merged
    }
}
