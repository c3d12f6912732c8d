//! Detects that a watched, absent key may have been created and removed again.
//!
//! The node checks that exactly, up to a revision that it puts into the request. For the few entries
//! after it, apply keeps the last removal in each of 65,536 buckets of keys. If that is newer, the
//! request is not executed and the node checks again. Removals are recorded only for a while after
//! such a request, so other workloads pay nothing.

use bytes::Bytes;
use kelp_redis::{Event, Request};
use kelp_storage::ReadView;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Execution;
use crate::model::{DecodeError, Revision};
use crate::state::StateError;

/// The key of the revision from which removals are recorded, and the prefix of the buckets.
const SINCE: &[u8] = &[0x07, 0x10];

/// Recording ends after the revisions of 65,536 entries. Starting it costs one request a second try.
const RECORDED_REVISIONS: u64 = 1 << 32;

impl Execution<'_> {
    /// Whether the request's absent keys were surely not written after the node's check.
    pub(super) fn confirms_absence(&mut self, request: &Request) -> Result<bool, StateError> {
        let checked = Revision::new(request.absent_through);
        for watch in request.watches.iter().filter(|watch| watch.is_absent()) {
            if !self.records_removals() {
                self.start_recording();
            }
            self.store_overlay();
            let bucket = bucket_of(watch.database, &watch.key);
            let key = self.record_key(watch.database, &watch.key);
            let removed = decode(self.read(&bucket)?)?;
            // It may have expired without being removed yet.
            let written = self.read_stored(&key)?.map(|(_, record)| record.revision);
            if self.redis.removals_since.max(removed).max(written) > Some(checked) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Records the removals of the command whose changes and events start at these positions.
    pub(super) fn record_removals(&mut self, first_change: usize, first_event: usize) {
        if !self.records_removals() {
            return;
        }
        if self.redis.effects.events[first_event..].contains(&Event::Flushed { lists_keys: false })
        {
            self.start_recording();
        }
        for (at, change) in (first_change..).zip(&self.changes[first_change..]) {
            if self.redis.effects.is_removal(at, change) {
                let bucket = bucket_of(change.database, &change.key);
                self.batch.put(bucket, encode(self.revision));
            }
        }
    }

    fn records_removals(&self) -> bool {
        self.redis
            .removals_since
            .is_some_and(|since| self.revision.get().abs_diff(since.get()) < RECORDED_REVISIONS)
    }

    fn start_recording(&mut self) {
        self.redis.removals_since = Some(self.revision);
        self.batch.put(SINCE, encode(self.revision));
    }
}

pub(in crate::apply) fn load_since(view: &ReadView) -> Result<Option<Revision>, StateError> {
    decode(view.get(SINCE)?)
}

fn bucket_of(database: u8, key: &[u8]) -> Bytes {
    let hash = xxh3_64_with_seed(key, database.into()).to_be_bytes();
    [SINCE, &hash[..2]].concat().into()
}

fn encode(revision: Revision) -> Bytes {
    Bytes::copy_from_slice(&revision.get().to_be_bytes())
}

fn decode(row: Option<Bytes>) -> Result<Option<Revision>, StateError> {
    let Some(row) = row else { return Ok(None) };
    let malformed = |_| StateError::corrupt(SINCE, DecodeError::malformed("removal revision"));
    let number = row[..].try_into().map_err(malformed)?;
    Ok(Some(Revision::new(u64::from_be_bytes(number))))
}
