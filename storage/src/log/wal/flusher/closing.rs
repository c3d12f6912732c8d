//! Closes the log: writes the last records and seals the file.

use std::io;
use std::sync::Arc;

use kelp_seams::Completion;

use super::group::Group;
use super::{Failure, Writer, complete};
use crate::base::error::StorageError;
use crate::log::wal::queue::Status;

impl Writer {
    /// Writes all queued records and seals the file. Call it after the jobs have stopped.
    /// Concurrent submissions are either written or rejected.
    pub(crate) fn close(&mut self) -> Vec<Completion> {
        let mut completions = std::mem::take(&mut self.undelivered);
        if let Some(group) = self.pending.take() {
            completions.extend(self.write_last(group));
        }
        if let Some(group) = self.take_waiting(false) {
            completions.extend(self.write_last(group));
        }
        if let Some(group) = self.take_seal() {
            completions.extend(self.seal(group));
        }
        completions
    }

    fn write_last(&mut self, mut group: Group) -> Vec<Completion> {
        group.sync = true;
        match self.write(&mut group) {
            Ok(()) => {
                let (io_done, callbacks) = self.finish(group);
                std::iter::once(io_done).chain(callbacks).collect()
            }
            // The file job has stopped, so `Busy` cannot occur, and a close cannot wait for space.
            Err(Failure::Busy | Failure::NoSpace) => {
                self.fail(group, io::ErrorKind::StorageFull.into())
            }
            Err(Failure::Broken(error)) => self.fail(group, error),
        }
    }

    /// Closes the queue and takes the last group, which ends in a seal. `None` if there is nothing
    /// to seal or the database is poisoned.
    fn take_seal(&self) -> Option<Group> {
        let mut queue = self.wal.lock();
        if !matches!(queue.status, Status::Open) {
            return None;
        }
        // Under the same lock as the last take, so that no record is accepted behind the seal.
        queue.status = Status::Closed;
        let waiting = queue.is_awaited() || queue.waiting_bytes() > 0;
        if !waiting && !queue.file_is_begun() && !self.unwitnessed {
            return None;
        }
        queue.push_seal();
        Some(queue.take())
    }

    /// Ends the file with a durable seal, which also witnesses the last sync.
    fn seal(&mut self, mut group: Group) -> Vec<Completion> {
        let sealed = self.write_seal(&mut group);
        if let Err(error) = &sealed {
            tracing::warn!(%error, "cannot seal the log, the next open repairs it");
        }
        self.wal.counters.unqueued(group.waiting_bytes);
        complete(
            group.callbacks,
            sealed.map_err(|error| StorageError::Poisoned(Arc::new(error))),
        )
    }

    fn write_seal(&mut self, group: &mut Group) -> io::Result<()> {
        let file = self.file(group).map_err(|failure| match failure {
            Failure::Broken(error) => error,
            Failure::Busy | Failure::NoSpace => io::ErrorKind::StorageFull.into(),
        })?;
        group.encode_frames(self.synced);
        if let Some(header) = &group.new_header {
            file.write_at(header, 0)?;
        }
        file.write_at(&group.bytes, group.offset)?;
        self.wal.files.set_written(group.end_lsn());
        file.sync_all()?;
        // After a clean close, this detects even the loss of the whole newest file.
        match &group.votes {
            Some(votes) => self
                .hard_state
                .put_votes(votes, group.file, group.end_offset())?,
            None => self
                .hard_state
                .put_durable(group.file, group.end_offset())?,
        }
        // Last: until the seal is durable, the witness frames are the only proof of the last sync.
        self.cut_full_file()?;
        file.set_len(group.end_offset())
    }
}
