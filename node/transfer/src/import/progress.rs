//! Counts in the progress bars and reports of imports and exports.

use indicatif::HumanCount;

/// Formats a count, as in "3 records".
pub(crate) fn count(records: u64) -> String {
    counted(records, "record")
}

/// Formats a count of any noun whose plural ends in "s".
pub fn counted(count: u64, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", HumanCount(count))
}
