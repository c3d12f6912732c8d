//! The memory that a connection holds between its commands, and its limit.

use super::{STATE_BYTES_FREE, Session};
use crate::ports::connections::SMALL_REQUEST_BYTES;
use crate::ports::failure::{Failure, Result};

/// Enough for the largest transaction, or for 100,000 subscriptions.
const STATE_BYTES_MAX: usize = 96 << 20;

impl Session {
    /// The memory of its queued commands, watched keys, subscriptions and tracked prefixes.
    pub(super) fn state_bytes(&self) -> usize {
        self.transaction.bytes()
            + self.recipient.bytes()
            + self.tasks.blocking_bytes
            + self.relay.scripts.bytes()
    }

    /// Refuses to grow that state by `more` bytes beyond the connection's limit or the node's budget.
    pub(super) fn may_hold(&self, more: usize) -> Result<()> {
        let bytes = self.state_bytes() + more;
        let budget = &self.context.port.budget;
        let has_memory = bytes <= SMALL_REQUEST_BYTES
            || (bytes <= STATE_BYTES_FREE && !budget.is_full())
            || (self.memory_use.has_budget() && more <= budget.reply_bytes_free());
        if !has_memory {
            self.memory_use.note_refusal();
        }
        if bytes > STATE_BYTES_MAX || !has_memory {
            return Err(Failure::of(
                "OOM too many queued commands, watched keys or subscriptions on this connection",
            ));
        }
        Ok(())
    }
}
