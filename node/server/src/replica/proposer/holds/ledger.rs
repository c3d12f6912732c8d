//! Follows the payments of answered writes to this node's own apply, when its estimate includes them.
//!
//! All amounts are running totals of prices.

use std::collections::VecDeque;

use kelp_state::LogIndex;

#[derive(Default)]
pub(super) struct Ledger {
    /// Each total with an entry that is not before its writes. An item stands for a payment that is
    /// not applied, so the credit limits their number.
    answered: VecDeque<(u64, Option<LogIndex>)>,
    applied_bytes: u64,
}

impl Ledger {
    /// Takes the total of the writes that were refused, or executed in entries up to `index`.
    pub(super) fn note_answered(&mut self, bytes: u64, index: Option<LogIndex>) {
        if bytes
            > self
                .answered
                .back()
                .map_or(self.applied_bytes, |last| last.0)
        {
            self.answered.push_back((bytes, index));
        }
    }

    /// Returns the total that the state includes at `applied`.
    pub(super) fn note_applied(&mut self, applied: Option<LogIndex>) -> u64 {
        while let Some((bytes, _)) = self.answered.pop_front_if(|first| first.1 <= applied) {
            self.applied_bytes = bytes;
        }
        self.applied_bytes
    }

    /// The next entry whose apply raises that total.
    pub(super) fn awaited(&self) -> Option<LogIndex> {
        self.answered.front()?.1
    }
}
