//! The state rebuilt by replaying the write-ahead log.

use crate::base::ids::{KeyspaceId, Lsn};
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::replay::ReplayKeyspaces;
use crate::log::wal::batch_record::DecodedBatch;
use crate::log::wal::queue::RecordLocation;
use crate::log::wal::record::Record;
use crate::log::wal::recover::Replay;
use crate::log::{LogNumber, ReplayLogs};

/// Logs and logged keyspaces.
#[derive(Default)]
pub(crate) struct Replayed {
    pub(crate) logs: ReplayLogs,
    pub(crate) keyspaces: ReplayKeyspaces,
}

impl Replay for Replayed {
    fn apply(
        &mut self,
        log: LogNumber,
        record: Record<'_>,
        location: RecordLocation,
    ) -> Result<(), String> {
        self.logs.apply(log, record, location)
    }

    fn apply_batch(&mut self, batch: DecodedBatch, start: Lsn) -> Result<(), String> {
        self.keyspaces.apply(batch, start)
    }

    fn check_keyspaces(&self, marks: &[(KeyspaceId, SequenceNumber)]) -> Result<(), String> {
        self.keyspaces.check(marks)
    }

    fn missing(&self) -> Option<String> {
        self.logs.missing()
    }
}
