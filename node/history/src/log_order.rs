//! Checks a history against the committed log.
//!
//! An independent model replays the log and records every version of every key. Each acknowledged
//! write must be in the log, with the reply that the model gives. Each read must match the state at
//! one log position (a place). Positions must respect real time. One pass over the events checks
//! this with a floor: the highest position that any reply has proved to be reached. A call executes
//! above the floor at its start, and its reply raises the floor as little as possible:
//!
//! ```text
//! begin of a call     its floor is the floor now; a write whose place is known stands above it
//! answer to a write   floor = its place, or the lowest free place of such a write above its floor
//! answer to a read    floor = the lowest place from its floor on where all of the answer is true
//! end of the history  what is in the log and has no call is a call of unknown outcome, or wrong
//! ```
//!
//! Calls constrain each other only through the floor, so the minimal raise makes the check exact
//! without a search. The cost is O(n log n) in entries and calls, plus the keys of scanned ranges.
//!
//! Writes are identified by the revision in their reply, or else by content. Identical writes, such
//! as deletes of one key, are matched in order.

mod check;
mod expected;
mod explain;
mod key_versions;
mod places;
mod plain;
mod reads;
mod replay;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use kelp_state::{LogIndex, Term};

use super::operation::Operation;
use super::recorder::History;
use super::refused::Refused;
use check::Checker;
use replay::Replay;

/// An entry of the committed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedEntry {
    /// The log index.
    pub index: LogIndex,
    /// The term in which it was proposed.
    pub term: Term,
    /// The log payload: an entry, or something that changes no key (`docs/formats/entry.md`).
    pub payload: Bytes,
}

/// Statistics of a log order check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogOrderReport {
    /// Entries of the log.
    pub entries: u64,
    /// User writes in the log that were executed.
    pub commands: u64,
    /// Sub-batches in the log that were skipped, such as duplicates.
    pub skipped_sub_batches: u64,
    /// Acknowledged writes that were found in the log.
    pub writes: u64,
    /// Reads and scans that match a log position.
    pub reads: u64,
    /// Writes that definitely failed and are not in the log.
    pub failed: u64,
    /// Writes of unknown outcome that the log holds.
    pub open_applied: u64,
    /// Writes of unknown outcome that the log does not hold.
    pub open_lost: u64,
}

/// Checks that the committed log, from its first entry on, explains every answer.
///
/// The log must reach at least as far as anything that was answered.
///
/// # Errors
/// The log does not explain a reply. Lost writes are reported first.
pub fn check_log_order(
    history: &History,
    log: impl IntoIterator<Item = LoggedEntry>,
) -> Result<LogOrderReport, Refused> {
    check_log_order_of_keys(history, log.into_iter().collect(), &|_| true)
}

/// Like [`check_log_order`], for a log that has only some keys. It ignores calls that name others.
///
/// # Errors
/// The log does not explain a reply.
pub fn check_log_order_of_keys(
    history: &History,
    log: Vec<LoggedEntry>,
    has_key: &dyn Fn(&Bytes) -> bool,
) -> Result<LogOrderReport, Refused> {
    let replay = Replay::of(log)?;
    let mut calls = history.calls();
    for call in &mut calls {
        // The id of a call is its index, so it stays, as a kind that the checker ignores.
        if !call.operation.keys().into_iter().all(has_key) {
            let (workload, request) = Default::default();
            call.operation = Operation::Redis { workload, request };
        }
    }
    Checker::new(&calls, &replay).check()
}
