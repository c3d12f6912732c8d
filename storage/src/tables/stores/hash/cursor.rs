//! Scans the live records in the order of their addresses.

use std::any::Any;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::HashState;
use super::extent::{Address, EXTENT_BYTES_MAX};
use crate::base::damage::ReadError;
use crate::entries::internal_key::Kind;
use crate::tables::stores::{Store, StoreCursor};

/// The first read is this short, for a caller that wants one entry. Each further one is twice as long.
const FIRST_READ_BYTES: usize = 512;

/// An entry keeps at most so many other bytes alive, like one from a block or a leaf.
const KEPT_BYTES_MAX: usize = 4 << 10;

pub(crate) struct HashCursor {
    state: Arc<HashState>,
    /// The first slot that was not read.
    unread: Address,
    read_bytes: usize,
    omits_values: bool,
    /// What the last read has returned, and the verified records in it.
    bytes: Bytes,
    records: Vec<Span>,
    /// The position of the current one in `records`.
    current: usize,
}

/// Where a record is in the bytes of a read.
struct Span {
    slot: usize,
    kind: Kind,
    key_start: usize,
    value_start: usize,
    end: usize,
}

impl HashCursor {
    pub(super) fn new(state: Arc<HashState>) -> Self {
        Self {
            state,
            unread: Address::FIRST,
            read_bytes: FIRST_READ_BYTES,
            omits_values: false,
            bytes: Bytes::new(),
            records: Vec::new(),
            current: 0,
        }
    }

    /// A cursor over `store` from `position` on, where 0 is the start. `None` for another kind.
    pub(crate) fn of(store: &Store, position: u64) -> Option<Self> {
        let state: Arc<dyn Any + Send + Sync> = Arc::clone(&store.state) as _;
        let unread = Address::unpack(position);
        Some(Self {
            unread,
            ..Self::new(state.downcast().ok()?)
        })
    }

    /// The position of the current entry, or of the end.
    pub(crate) fn position(&self) -> u64 {
        let current = self.records.get(self.current);
        let slot = current.map_or(self.unread.slot, |span| span.slot);
        Address::new(self.unread.extent, slot).pack()
    }

    /// Reads and verifies the next records of one extent; false if there are none.
    fn read(&mut self) -> Result<bool, ReadError> {
        let HashState { file, map, .. } = &*self.state;
        // It stays empty after a failure.
        let mut records = std::mem::take(&mut self.records);
        (self.bytes, self.current) = (Bytes::new(), 0);
        let Some((first, extent)) = map.next_live(self.unread) else {
            return Ok(false);
        };
        let slots = extent.slots_from(first.slot, self.read_bytes);
        if self.omits_values && !extent.is_shared() {
            let head = extent.read_head(file)?;
            self.bytes = [&*head.key, &*head.expiry].concat().into();
            records = vec![Span {
                slot: 0,
                kind: head.kind,
                key_start: 0,
                value_start: head.key.len(),
                end: self.bytes.len(),
            }];
        } else {
            self.bytes = extent.read_slots(file, slots.clone(), |bytes| {
                records.clear();
                for slot in slots.clone().filter(|slot| extent.is_live(*slot)) {
                    let record =
                        extent.record(&bytes[extent.slot_range(slot - first.slot)], slot)?;
                    let key_start = record.key.as_ptr().addr() - bytes.as_ptr().addr();
                    let value_start = key_start + record.key.len();
                    let (kind, end) = (record.kind, value_start + record.value.len());
                    records.push(Span {
                        slot,
                        kind,
                        key_start,
                        value_start,
                        end,
                    });
                }
                Ok(bytes)
            })?;
        }
        self.records = records;
        self.unread = Address::new(first.extent, slots.end);
        self.read_bytes = (self.read_bytes * 2).min(EXTENT_BYTES_MAX);
        Ok(true)
    }
}

impl StoreCursor for HashCursor {
    #[inline]
    fn advance(&mut self) -> Result<bool, ReadError> {
        self.current += 1;
        Ok(self.current < self.records.len() || self.read()?)
    }

    #[inline]
    fn entry(&self) -> (&[u8], Kind, &[u8]) {
        let span = &self.records[self.current];
        let key = &self.bytes[span.key_start..span.value_start];
        (key, span.kind, &self.bytes[span.value_start..span.end])
    }

    fn owned_entry(&self) -> (Bytes, Bytes) {
        let (key, _, value) = self.entry();
        let owned = |part: &[u8]| {
            if self.bytes.len() - part.len() > KEPT_BYTES_MAX.max(part.len()) {
                return Bytes::copy_from_slice(part);
            }
            self.bytes.slice_ref(part)
        };
        (owned(key), owned(value))
    }

    fn omit_values(&mut self) {
        self.omits_values = true;
    }

    fn skip_to(&mut self, _bound: Bound<Bytes>) {
        unreachable!("a hash store has no order to skip in");
    }
}
