//! Closes the log: writes the last records and seals the file.

use std::io;
use std::sync::Arc;

use kelp_seams::Completion;

use super::group::Group;
use super::{Failure, Outcome, WaitsFor, Writer, complete};
use crate::base::error::StorageError;
use crate::log::wal::queue::{Fill, Status};

impl Writer {
    pub(super) fn close(&mut self) -> Vec<Completion> {
        let mut completions = std::mem::take(&mut self.undelivered);
        if self.unsynced.is_some() {
            completions.extend(self.finish_last(Outcome::Unsynced));
        }
        for take in [|own: &mut Self| own.pending.take(), Self::take_waiting] {
            if let Some(mut group) = take(self) {
                group.sync = true;
                let outcome = self.write_group(group);
                completions.extend(self.finish_last(outcome));
            }
        }
        if let Some(group) = self.take_seal() {
            completions.extend(self.seal(group));
        }
        completions
    }

    fn finish_last(&mut self, mut outcome: Outcome) -> Vec<Completion> {
        loop {
            outcome = match outcome {
                Outcome::Done { io_done, callbacks } => {
                    return io_done.into_iter().chain(callbacks).collect();
                }
                Outcome::Unsynced => {
                    let unsynced = self.unsynced.take().expect("a group waits for its sync");
                    let synced = unsynced.sync(&self.wal, &self.hard_state, &*self.clock);
                    self.end_sync(unsynced.group, synced)
                }
                Outcome::Blocked(waits) => {
                    let group = self.pending.take().expect("a blocked group is kept");
                    self.fail(group, given_up(waits))
                }
            };
        }
    }

    /// Takes the queued records, if there are any and the log is open.
    fn take_waiting(&mut self) -> Option<Group> {
        let mut queue = self.wal.lock();
        let is_due = queue.is_awaited() || queue.waiting_bytes() > 0;
        (is_due && matches!(queue.status, Status::Open)).then(|| queue.take(Fill::Open))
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
        Some(queue.take(Fill::Open))
    }

    /// Ends the file with a durable seal, which also witnesses the last sync.
    fn seal(&mut self, mut group: Group) -> Vec<Completion> {
        let sealed = self.write_seal(&mut group).map_err(Arc::new);
        if let Err(error) = &sealed {
            tracing::error!(%error, "cannot seal the log, writes that were not synced may be lost");
            self.wal.lock().status = Status::Poisoned(Arc::clone(error));
        }
        self.wal.counters.unqueued(group.waiting_bytes);
        complete(group.callbacks, sealed.map_err(StorageError::Poisoned))
    }

    fn write_seal(&mut self, group: &mut Group) -> io::Result<()> {
        self.begin_file(group).map_err(|failure| match failure {
            Failure::Broken(error) => error,
            Failure::Blocked(waits) => given_up(waits),
        })?;
        let active = self.active.as_ref().expect("the file was begun");
        let file = Arc::clone(&active.file);
        group.encode_frames(active.synced, false);
        if let Some(header) = &group.new_header {
            file.write_at(header, 0)?;
        }
        let write = |bytes: &[u8], offset| file.write_at(bytes, offset);
        group.bytes.write_with(group.offset, write)?;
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

/// A close cannot wait for space or a descriptor. The jobs have stopped, so nothing else blocks it.
fn given_up(waits: WaitsFor) -> io::Error {
    match waits {
        WaitsFor::Descriptor(error) => error,
        WaitsFor::Space | WaitsFor::File | WaitsFor::Sync => io::ErrorKind::StorageFull.into(),
    }
}
