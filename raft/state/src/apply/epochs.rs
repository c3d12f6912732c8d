//! Where apply begins and ends epochs.

use bytes::Bytes;
use kelp_storage::IndexedBatch;

use super::EntryApplier;
use crate::model::Revision;
use crate::state::{Epoch, EpochRow};

impl EntryApplier {
    /// The newest epoch, up to the last applied entry.
    pub fn epoch(&self) -> Option<Epoch> {
        self.epoch.map(|row| row.epoch.until(self.last_revision()))
    }

    /// A blank entry begins a term, or replaces a lost entry. So another writer may follow `last`.
    #[cold]
    pub(super) fn end_epoch(&mut self, last: Revision, batch: &mut IndexedBatch) {
        if let Some(row) = &mut self.epoch {
            row.end(last, &mut |key, value| write(batch, key, value));
        }
    }

    /// The chain hash must still be that of `after`.
    #[cold]
    pub(super) fn begin_epoch(
        &mut self,
        after: Revision,
        random: [u8; 16],
        batch: &mut IndexedBatch,
    ) {
        let write = &mut |key, value| write(batch, key, value);
        self.epoch = Some(EpochRow::begin(
            self.epoch,
            (after, self.chain),
            random,
            write,
        ));
    }
}

fn write(batch: &mut IndexedBatch, key: Bytes, value: Option<Bytes>) {
    match value {
        Some(value) => batch.put(key, value),
        None => batch.delete(key),
    }
}
