//! Reads strings in segments from a view, for readers that take whole values.

use bytes::Bytes;
use kelp_redis::segments::Segments;

use super::key::record_key;
use super::redis::EngineStore;
use super::{Form, Record, StateError, StateView};
use crate::changes::Change;

impl StateView {
    /// Puts the string into the record of [`Form::Segments`] that was read at the engine's `key`.
    pub(super) fn assemble(&self, key: &[u8], mut record: Record) -> Result<Record, StateError> {
        let segments = record.segments(key)?;
        let bytes = segments.length;
        let bytes_max = self.limits()?.value_bytes_max_at(self.rules()?);
        if bytes > bytes_max {
            return Err(StateError::TooLarge { bytes, bytes_max });
        }
        record.value = self.read_segments(key, &segments, bytes)?;
        Ok(record)
    }

    /// The value after a change that left a string of `length` bytes in segments. `None` if a later
    /// change in this view has overwritten or removed it.
    pub(crate) fn value_after(
        &self,
        change: &Change,
        length: usize,
    ) -> Result<Option<Bytes>, StateError> {
        let key = record_key(change.database, &change.key);
        let Some((Form::Segments, record)) = self.stored(&key)? else {
            return Ok(None);
        };
        let segments = record.segments(&key)?;
        let is_kept = segments.edited_at <= change.revision.get();
        is_kept
            .then(|| self.read_segments(&key, &segments, length))
            .transpose()
    }

    fn read_segments(
        &self,
        key: &[u8],
        segments: &Segments,
        length: usize,
    ) -> Result<Bytes, StateError> {
        let store = EngineStore::new(self.engine());
        let bytes = segments.read(&store, key[1], &key[2..], length);
        bytes.map_err(|error| store.cause_of(&error))
    }
}
