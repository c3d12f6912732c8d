//! Commands that change several keys.

use bytes::{BufMut, Bytes, BytesMut};
use kelp_redis::Ending;
use kelp_redis::layout::{prefix_span, record_key};

use super::Execution;
use super::live_keys::LiveKeys;
use crate::model::{
    BatchRef, CommandReply, DELETE_RANGE_BYTES_MAX, DELETE_RANGE_KEYS_MAX, OperationRef,
    ReplyStatus,
};
use crate::state::{EntryStore, Record, StateError};

impl Execution<'_> {
    /// Executes all parts under one revision; limits are already checked. The reply holds each
    /// part's status, or is empty if all succeeded.
    pub(super) fn batch(
        &mut self,
        database: u8,
        batch: BatchRef<'_>,
    ) -> Result<CommandReply, StateError> {
        let mut statuses = BytesMut::with_capacity(batch.count());
        let mut all_done = true;
        for part in batch.parts() {
            let status = match part {
                OperationRef::Put { key, value, expiry } => {
                    self.put(database, key, value, expiry)?.status
                }
                OperationRef::Delete { key } => self.delete(database, key)?.status,
                _ => ReplyStatus::Malformed,
            };
            all_done &= status == ReplyStatus::Ok;
            statuses.put_u8(status.get());
        }
        if all_done {
            statuses.clear();
        }
        Ok(CommandReply {
            value: statuses.freeze(),
            ..CommandReply::done(self.revision)
        })
    }

    /// Deletes the first keys of a range. Replies with the count and the key to resume at, if any.
    pub(super) fn delete_range(
        &mut self,
        database: u8,
        count_max: u32,
        first: &[u8],
        end: &[u8],
    ) -> Result<CommandReply, StateError> {
        // Scanning the batch counts as work too.
        if !self.try_charge(self.batch_work()) {
            return Ok(CommandReply::of(ReplyStatus::TryAgain));
        }
        let count_max = usize::try_from(count_max).map_or(DELETE_RANGE_KEYS_MAX, |count_max| {
            count_max.min(DELETE_RANGE_KEYS_MAX)
        });
        // An empty key leaves the range open.
        let end_key = match end {
            [] => prefix_span(record_key(database, &[])).end,
            end => record_key(database, end),
        };
        let engine = EntryStore::with_scans(self.view, self.scans);
        let mut keys = LiveKeys::new(self.batch, &engine, record_key(database, first)..end_key);
        let (mut count, mut bytes) = (0_u32, 0);
        let mut next = None;
        while let Some((key, value)) = keys.next()? {
            let (form, record) = Record::decode_at(&key, value)?;
            // Expired keys count as absent; the sweep removes them.
            if record.is_dead_at(self.now()) && self.try_charge(key.len()) {
                continue;
            }
            let full = usize::try_from(count).map_or(true, |count| count >= count_max);
            if full || bytes >= DELETE_RANGE_BYTES_MAX || !self.try_charge(key.len()) {
                // The key is copied into the reply.
                self.work += key.len();
                next = Some(key);
                break;
            }
            count += 1;
            bytes += key.len();
            self.remove_typed(key, form, record)?;
        }
        self.redis.journal.endings.push(Ending::Cleared {
            database,
            first: Bytes::copy_from_slice(first),
            end: next
                .as_ref()
                .map_or_else(|| Bytes::copy_from_slice(end), |key| key.slice(2..)),
        });
        self.arena.put_u32(count);
        // Skip the kind and database bytes.
        self.arena
            .put_slice(next.as_deref().and_then(|key| key.get(2..)).unwrap_or(&[]));
        Ok(CommandReply {
            value: self.split_arena(),
            ..CommandReply::done(self.revision)
        })
    }
}
