//! Groups: writes of one connection that stay together in one sub-batch, with the reads between them.
//!
//! A write *passes* an earlier read of its group, which must be of other keys. The read is served
//! from the state after the sub-batch. That is as good as the state at its own place only if no
//! other client writes in between, so:
//!
//! - A group with a passed read ends its sub-batch.
//! - If apply defers the rest of the group, its passed reads get the state after the executed part.

use kelp_seams::Monotonic;
use kelp_state::BatchNumber;

use super::batch::Pending;
use super::{ConnectionOrder, Outbox};

/// A request of a group.
pub(crate) enum GroupPart<'a, W, R> {
    /// With its encoded commands.
    Write(W, &'a [u8]),
    Read(R),
}

impl<W, R> Outbox<W, R> {
    /// Queues the group that [`Outbox::admit`] has just accepted. It starts with a write, and is
    /// far smaller than a sub-batch may be.
    pub(crate) fn push_group<'a>(
        &mut self,
        order: &mut ConnectionOrder,
        deadline: Monotonic,
        parts: impl Iterator<Item = GroupPart<'a, W, R>>,
    ) {
        let batch = BatchNumber::new(self.next_batch);
        let (mut has_read, mut has_passed) = (false, false);
        for part in parts {
            match part {
                GroupPart::Write(waiter, commands) => {
                    self.bytes += self.open.push(waiter, deadline, |buffer| {
                        buffer.extend_from_slice(commands);
                    });
                    has_passed = has_read;
                }
                GroupPart::Read(reader) => {
                    self.readers.entry(batch.get()).or_default().push(reader);
                    (has_read, order.last_piggyback) = (true, Some(batch));
                }
            }
        }
        order.last_write = Some(batch);
        if has_passed {
            self.close_open();
        }
    }

    /// Returns the passed reads of a sub-batch that was applied in part. Its outcome must be settled.
    pub(crate) fn applied_in_part(&mut self, batch: BatchNumber) -> Vec<R> {
        self.passed_readers.remove(&batch.get()).unwrap_or_default()
    }

    /// Keeps the reads that an `executed` write has passed from moving with the deferred writes.
    pub(super) fn keep_passed_reads(&mut self, batch: BatchNumber, executed: &[Pending<W>]) {
        let Some(readers) = self.readers.get_mut(&batch.get()) else {
            return;
        };
        let is_passed = |reader: &mut R| {
            let mut writes = executed.iter().filter_map(|write| write.waiter.as_ref());
            writes.any(|write| (self.is_passed_by)(reader, write))
        };
        let passed: Vec<R> = readers.extract_if(.., is_passed).collect();
        if !passed.is_empty() {
            self.passed_readers.insert(batch.get(), passed);
        }
    }
}
