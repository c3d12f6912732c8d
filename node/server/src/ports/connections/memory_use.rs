//! The memory use of one connection, and its limits.

use super::PortContext;
use super::budget::{SMALL_REQUEST_BYTES, Share};
use super::output::Output;

/// Requests in flight on one connection; far more than keeps two cores busy, and few enough that a
/// connection's bookkeeping stays under a megabyte.
const IN_FLIGHT_COUNT_MAX: usize = 4_096;

/// Bytes of requests in flight on one connection: a few of the largest values.
const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;

/// With this much unsent output the connection produces no more until its client reads.
const OUTPUT_HIGH_WATER: usize = 1 << 20;

/// Requests, replies and half-read input of one connection.
pub(crate) struct MemoryUse {
    share: Share,
    pub(crate) output: Output,
    /// Bytes of requests that have not been answered.
    pub(crate) in_flight_bytes: usize,
    /// Bytes of replies that wait for those before them.
    pub(crate) waiting_bytes: usize,
    input_bytes: usize,
}

impl MemoryUse {
    pub(crate) fn new(port: &PortContext) -> Self {
        Self {
            share: port.budget.share(),
            output: Output::default(),
            in_flight_bytes: 0,
            waiting_bytes: 0,
            input_bytes: 0,
        }
    }

    /// False while the connection is at one of its limits and applies backpressure.
    pub(crate) fn accepts_input(&self, in_flight_count: usize) -> bool {
        in_flight_count < IN_FLIGHT_COUNT_MAX
            && self.in_flight_bytes < IN_FLIGHT_BYTES_MAX
            && self.output.len() + self.waiting_bytes < OUTPUT_HIGH_WATER
    }

    /// One reply is always allowed, to guarantee progress. More must fit the limit and the budget.
    pub(crate) fn may_serve(&self) -> bool {
        let unsent = self.output.len() + self.waiting_bytes;
        unsent == 0 || (unsent < OUTPUT_HIGH_WATER && self.has_budget())
    }

    /// Reports the connection's memory use, including its input buffer, to the budget.
    pub(crate) fn report(&mut self, input_bytes: usize) {
        self.input_bytes = input_bytes;
        self.share.set(self.bytes());
    }

    /// True while the node's memory budget is not exhausted.
    pub(crate) fn has_budget(&self) -> bool {
        self.share.has_budget(self.bytes())
    }

    /// The memory use that was reported last.
    pub(crate) fn reported(&self) -> usize {
        self.share.bytes()
    }

    /// The largest reply that may be produced now.
    pub(crate) fn reply_bytes_free(&self) -> usize {
        self.share.budget().reply_bytes_free()
    }

    /// Whether the requests in flight are so small that they are served without any budget.
    pub(crate) fn is_small(&self) -> bool {
        self.in_flight_bytes + self.output.len() <= SMALL_REQUEST_BYTES
    }

    /// Counts a refusal for lack of budget, and asks for stalled connections to be closed.
    pub(crate) fn note_refusal(&self) {
        self.share.budget().note_shortage(1);
        self.share.budget().memory().count_refusal();
    }

    /// True while the node holds far more than its budget.
    pub(crate) fn is_overflowing(&self) -> bool {
        self.share.is_overflowing(self.bytes())
    }

    fn bytes(&self) -> usize {
        self.in_flight_bytes + self.waiting_bytes + self.output.allocated() + self.input_bytes
    }
}
