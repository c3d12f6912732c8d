//! The capacity and batching limits of the outbox.

use std::time::Duration;

/// With this many writes, the fixed cost of a log entry is about a tenth of its total cost.
pub(crate) const EFFICIENT_WRITE_COUNT: usize = 128;

/// Bounds of the outbox; the defaults are those of docs/adr/0004.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutboxLimits {
    /// Unanswered sub-batches; the leader keeps results for as many.
    pub(crate) sub_batch_count_max: usize,
    /// Bytes of unanswered commands; beyond it new requests are refused as not executed.
    pub(crate) bytes_max: usize,
    /// The window shrinks while replies take longer than this. A commit takes milliseconds, or 100
    /// ms between continents; client deadlines are seconds.
    pub(crate) answer_time_max: Duration,
    /// An open sub-batch of this size is closed: a larger command goes alone.
    pub(crate) sub_batch_bytes_target: usize,
    /// Commands of one sub-batch, so that a sub-batch always fits into one entry.
    pub(crate) command_count_max: usize,
    /// With this many in flight the open sub-batch keeps collecting, so batches grow with the load.
    pub(crate) sent_before_collecting: usize,
    /// Maximum sub-batches in flight. Reached only when piggybacked reads close them early.
    pub(crate) sent_count_max: usize,
}

impl Default for OutboxLimits {
    fn default() -> Self {
        Self {
            sub_batch_count_max: 1_024,
            bytes_max: 16 << 20,
            answer_time_max: Duration::from_secs(1),
            sub_batch_bytes_target: 512 << 10,
            command_count_max: 16_384,
            sent_before_collecting: 6,
            sent_count_max: 64,
        }
    }
}
