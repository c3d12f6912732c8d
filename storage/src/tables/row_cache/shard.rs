//! One shard of the row cache: a hash table with a size limit and CLOCK eviction.

use std::collections::{HashMap, VecDeque};

use crate::entries::key_hash::KeyHashing;
use crate::entries::prefetch::touch;

/// Longer rows stay in the block cache, which serves them without a copy.
const ROW_BYTES_MAX: usize = 2 << 10;

/// Memory per row besides key and value: 41 bytes in a table and 8 in a queue, both two thirds
/// full on average, and allocator rounding.
const ROW_OVERHEAD_BYTES: usize = 84;

/// A full shard admits one of this many offers. A hot key is offered again soon, while uniform
/// reads of much data do not pay for an eviction each.
const OFFERS_PER_ADMISSION: u32 = 8;

/// A key, and its hash combined with its keyspace.
#[derive(Clone, Copy)]
pub(super) struct RowKey<'a> {
    pub(super) id: u64,
    pub(super) bytes: &'a [u8],
}

/// Invariants:
/// - `queue` has the id of each row once.
/// - `bytes` is the memory of all rows, at most `bytes_max`.
#[derive(Default)]
pub(super) struct Shard {
    rows: HashMap<u64, Row, KeyHashing>,
    queue: VecDeque<u64>,
    bytes: usize,
    bytes_max: usize,
    peak_bytes: usize,
    offer_count: u32,
    pub(super) hit_count: u64,
}

struct Row {
    /// The key, then the value. `None` if the row is invalid and waits for its eviction.
    data: Option<Box<[u8]>>,
    key_bytes: u32,
    /// The key has had this value from this sequence number on.
    since: u64,
    was_read: bool,
}

impl Shard {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// The value of `key`, if `is_usable` accepts the row's sequence number, which it may raise.
    pub(super) fn get(
        &mut self,
        key: RowKey<'_>,
        is_usable: impl FnOnce(&mut u64) -> bool,
    ) -> Option<&[u8]> {
        let row = self.rows.get_mut(&key.id)?;
        let (own, value) = row.data.as_ref()?.split_at(row.key_bytes as usize);
        if own != key.bytes || !is_usable(&mut row.since) {
            return None;
        }
        row.was_read = true;
        self.hit_count += 1;
        Some(value)
    }

    /// Loads the row with this id into the CPU cache. That does not count as a read.
    #[inline]
    pub(super) fn prefetch(&self, id: u64) {
        if let Some(data) = self.rows.get(&id).and_then(|row| row.data.as_ref()) {
            touch(data);
        }
    }

    /// Adds a row if the admission policy allows it.
    pub(super) fn offer(&mut self, key: RowKey<'_>, since: u64, value: &[u8]) {
        let bytes = key.bytes.len() + value.len();
        let is_full = self.bytes + bytes + ROW_OVERHEAD_BYTES > self.bytes_max;
        self.offer_count = self.offer_count.wrapping_add(1);
        if bytes <= ROW_BYTES_MAX
            && (!is_full || self.offer_count.is_multiple_of(OFFERS_PER_ADMISSION))
        {
            self.put(key, since, Some(value));
        }
    }

    /// Adds a row that no lookup has asked for. It leaves a quarter of the shard to the others.
    pub(super) fn offer_unread(&mut self, key: RowKey<'_>, since: u64, value: &[u8]) {
        let bytes = key.bytes.len() + value.len();
        if bytes <= ROW_BYTES_MAX && self.bytes + bytes <= self.bytes_max / 4 * 3 {
            self.put(key, since, Some(value));
        }
    }

    /// Replaces the value of an existing row; `None` invalidates it. Returns whether there was one.
    pub(super) fn update(&mut self, key: RowKey<'_>, since: u64, value: Option<&[u8]>) -> bool {
        let Some(row) = self.rows.get_mut(&key.id) else {
            return false;
        };
        match (row.value_of(key.bytes), value) {
            (None, _) => return false,
            (Some(old), Some(new)) if old.len() == new.len() => {
                old.copy_from_slice(new);
                row.since = since;
            }
            (Some(_), _) => {
                let fits = |value: &&[u8]| key.bytes.len() + value.len() <= ROW_BYTES_MAX;
                self.put(key, since, value.filter(fits));
            }
        }
        true
    }

    /// By how much it is larger than at any earlier call.
    pub(super) fn take_growth(&mut self) -> usize {
        let growth = self.bytes.saturating_sub(self.peak_bytes);
        self.peak_bytes += growth;
        growth
    }

    fn put(&mut self, key: RowKey<'_>, since: u64, value: Option<&[u8]>) {
        let row = Row {
            data: value.map(|value| [key.bytes, value].concat().into()),
            key_bytes: u32::try_from(key.bytes.len()).expect("rows are short"),
            since,
            was_read: false,
        };
        self.bytes += row.bytes();
        match self.rows.insert(key.id, row) {
            Some(replaced) => self.bytes -= replaced.bytes(),
            None => self.queue.push_back(key.id),
        }
        self.evict();
    }

    /// Removes the oldest rows that were not read since their last turn, until the rest fits.
    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some(id) = self.queue.pop_front()
        {
            let row = self.rows.get_mut(&id).expect("only eviction removes rows");
            if std::mem::take(&mut row.was_read) {
                self.queue.push_back(id);
            } else {
                self.bytes -= row.bytes();
                self.rows.remove(&id);
            }
        }
    }
}

impl Row {
    /// `None` if the row is invalid, or belongs to another key with the same id.
    fn value_of(&mut self, key: &[u8]) -> Option<&mut [u8]> {
        let (own, value) = self.data.as_mut()?.split_at_mut(self.key_bytes as usize);
        (own == key).then_some(value)
    }

    fn bytes(&self) -> usize {
        ROW_OVERHEAD_BYTES + self.data.as_ref().map_or(0, |data| data.len())
    }
}
