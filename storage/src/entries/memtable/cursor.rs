//! Scans a memtable in either direction, and stops at each key's newest visible version.
//!
//! The cursor holds positions in lists that only grow, so inserts cannot invalidate it. It lends
//! keys and values, and takes no lock from one key to the next.

use std::sync::Arc;

use bytes::Bytes;

use super::Memtable;
use super::order::Buckets;
use super::sorted_keys::KeyWalk;
use super::versions::NONE;
use crate::base::direction::Direction;
use crate::entries::internal_key::Kind;
use crate::entries::key_range::{Bounds, is_beyond};
use crate::entries::range_tombstone::RangeCursor;
use crate::entries::sequence_number::SequenceNumber;

/// An owned position in a memtable. Every call gets the bounds of the scan.
pub(crate) struct MemtableCursor {
    memtable: Arc<Memtable>,
    sequence: SequenceNumber,
    direction: Direction,
    buckets: Buckets,
    /// The rest of the current bucket.
    keys: Option<KeyWalk>,
    /// The current version, and what it counts as.
    position: u32,
    kind: Kind,
    /// Whether the next `advance` stays at that version.
    is_ahead: bool,
    /// The deleted ranges around its own keys, and around those of older sources, which may be
    /// behind.
    ranges: RangeCursor,
    ranges_of_older: RangeCursor,
}

impl MemtableCursor {
    /// A cursor before the first key within `bounds`, as of `sequence`. `None` if the memtable
    /// plainly has neither a key nor a deleted range there.
    pub(crate) fn new(
        memtable: &Arc<Memtable>,
        sequence: SequenceNumber,
        bounds: &Bounds,
        direction: Direction,
    ) -> Option<Self> {
        let buckets = memtable.order.buckets(&memtable.versions, bounds);
        let ranges = memtable.ranges.cursor(sequence, bounds, direction);
        if matches!(buckets, Buckets::None) && ranges.has_ended() {
            return None;
        }
        Some(Self {
            memtable: Arc::clone(memtable),
            sequence,
            direction,
            buckets,
            keys: None,
            position: NONE,
            kind: Kind::Delete,
            is_ahead: false,
            ranges_of_older: ranges.clone(),
            ranges,
        })
    }

    /// Whether it may hide keys of older sources from here on.
    pub(crate) fn has_ranges(&self) -> bool {
        !self.ranges_of_older.has_ended()
    }

    /// The range tombstone that covers `key`, a key of an older source. Keys must come in the order
    /// of the scan.
    pub(crate) fn covering_tombstone(&mut self, key: &[u8]) -> Option<&(Bytes, Bytes)> {
        let newest = self.ranges_of_older.newest(&self.memtable.ranges, key);
        newest.map(|(_, range)| range)
    }

    /// Goes before the first key within `bounds`, a part of the scan that is still ahead.
    pub(crate) fn restart(&mut self, bounds: &Bounds) {
        self.buckets = self.memtable.order.buckets(&self.memtable.versions, bounds);
        self.keys = None;
    }

    /// Moves to the next key; false if there is none. It also stops at tombstones, because they
    /// hide older sources.
    #[inline]
    pub(crate) fn advance(&mut self, bounds: &Bounds) -> bool {
        std::mem::take(&mut self.is_ahead) || self.step(bounds)
    }

    /// Like `advance`, if the next key has a plain value. Otherwise the next call must be `advance`.
    #[inline]
    pub(crate) fn advance_to_plain(&mut self, bounds: &Bounds) -> bool {
        let has_key = self.step(bounds);
        self.is_ahead = has_key && self.kind != Kind::Put;
        has_key && !self.is_ahead
    }

    fn step(&mut self, bounds: &Bounds) -> bool {
        loop {
            let direction = self.direction;
            let Some(number) = self.keys.as_mut().and_then(|keys| keys.next(direction)) else {
                if self.enter_bucket(bounds) {
                    continue;
                }
                return false;
            };
            let versions = &self.memtable.versions;
            let newest = versions.newest(number);
            let key = newest.key();
            if is_beyond(key, bounds, direction) {
                (self.keys, self.buckets) = (None, Buckets::None);
                return false;
            }
            if let Some(version) = versions.back_to(newest, self.sequence) {
                self.position = version.position;
                self.kind = version.trailer().kind();
                if !self.ranges.has_ended()
                    && let Some((by, _)) = self.ranges.newest(&self.memtable.ranges, key)
                    && by > version.trailer().sequence()
                {
                    self.kind = Kind::Delete;
                }
                return true;
            }
        }
    }

    /// The current key. This and the next four calls need a successful `advance`.
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.memtable.versions.at(self.position).key()
    }

    /// The kind of its version: a tombstone if a later range tombstone covers it.
    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// Its stored value.
    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        self.memtable.versions.at(self.position).value()
    }

    /// Like `value`, to be kept.
    #[inline]
    pub(crate) fn shared_value(&self) -> Bytes {
        self.memtable.versions.at(self.position).shared_value()
    }

    /// The key and the stored value.
    #[inline]
    pub(crate) fn entry(&self) -> (&[u8], &[u8]) {
        let version = self.memtable.versions.at(self.position);
        (version.key(), version.value())
    }

    /// Returns false if there is no further bucket.
    fn enter_bucket(&mut self, bounds: &Bounds) -> bool {
        let (order, versions) = (&self.memtable.order, &self.memtable.versions);
        let keys = order.enter_next(versions, &mut self.buckets, self.direction);
        self.keys = keys.map(|keys| KeyWalk::new(keys, versions, bounds, self.direction));
        self.keys.is_some()
    }
}
