//! The result of a write.

use std::fmt;
use std::sync::Arc;

use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::read_view::ReadView;
use crate::keyspace::{Logged, Sources, time_of_reads};

/// The sequence numbers of a batch; operation `k` has `first` + `k`. Keeps the memory alive that
/// views within the batch need.
#[derive(Clone)]
pub struct Written {
    /// The number of the first operation.
    pub first: SequenceNumber,
    /// The number of the last operation, which the newest view includes.
    pub last: SequenceNumber,
    /// The sources into whose active memtable it was written.
    pub(crate) sources: Arc<Sources>,
    pub(crate) logged: Option<Logged>,
}

impl Written {
    /// A view right after operation `sequence`, which is clamped to the batch.
    pub fn view_at(&self, sequence: SequenceNumber) -> ReadView {
        let sequence = sequence.clamp(self.first, self.last);
        let log = self.logged.as_ref().map(|logged| &*logged.log);
        let time = time_of_reads(log, &self.sources);
        ReadView::new(Arc::clone(&self.sources), sequence).at_time(time)
    }

    /// The durability handle, or `None` for an unlogged keyspace.
    pub fn logged(&self) -> Option<&Logged> {
        self.logged.as_ref()
    }
}

impl fmt::Debug for Written {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Written")
            .field("first", &self.first)
            .field("last", &self.last)
            .finish_non_exhaustive()
    }
}
