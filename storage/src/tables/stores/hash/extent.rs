//! An extent: consecutive pages that were written at once, with slots of one size class.

use std::ops::Range;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::record::{RECORD_BYTES_MAX, Record, low_half};
use super::space::{PAGE_BYTES, pages};
use crate::base::codec::{Reader, index, long, push_varint};
use crate::base::damage::ReadError;
use crate::entries::batch::Change;
use crate::tables::stores::{CachedValue, StoreFile};

/// The limit for an extent of several slots. One call of this size reads or writes at nearly the
/// full rate, and an update of a few keys copies little.
pub(super) const EXTENT_BYTES_MAX: usize = 64 * 1024;

const SLOT_BYTES_MIN: usize = 16;

/// A larger record has an extent of its own, where rounding to pages wastes at most a fifth.
const SHARED_SLOT_BYTES_MAX: usize = 16 * 1024;

/// The bits of a slot's number.
pub(super) const SLOT_BITS: u32 = (EXTENT_BYTES_MAX / SLOT_BYTES_MIN).ilog2();

/// The position of a record. It stays the same when the extent is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address {
    pub(super) extent: u32,
    pub(super) slot: usize,
}

impl Address {
    pub(super) const FIRST: Self = Self::new(0, 0);

    pub(super) const fn new(extent: u32, slot: usize) -> Self {
        Self { extent, slot }
    }

    /// One number in the same order. The slot after the last possible one is in the next extent.
    #[inline]
    pub(super) fn pack(self) -> u64 {
        (u64::from(self.extent) << SLOT_BITS) + long(self.slot)
    }

    #[inline]
    pub(super) fn unpack(packed: u64) -> Self {
        Self::new(
            low_half(packed >> SLOT_BITS),
            index(packed % (1 << SLOT_BITS)),
        )
    }
}

/// The size class of a record: multiples of 8 up to 64, then four classes for each doubling, then
/// whole pages.
pub(super) fn slot_bytes_for(record_bytes: usize) -> usize {
    let bytes = record_bytes.max(SLOT_BYTES_MIN);
    if bytes > SHARED_SLOT_BYTES_MAX {
        return bytes.next_multiple_of(PAGE_BYTES);
    }
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(8))
}

/// The most slots that an extent of this class can have.
pub(super) fn slot_count_max(slot_bytes: usize) -> usize {
    if slot_bytes > SHARED_SLOT_BYTES_MAX {
        1
    } else {
        EXTENT_BYTES_MAX / slot_bytes
    }
}

/// What the map holds of an extent.
#[derive(Clone)]
pub(super) struct Extent {
    pub(super) offset: u64,
    /// The update that wrote these pages.
    pub(super) edition: u64,
    pub(super) slot_bytes: usize,
    slot_count: usize,
    /// A hash of the place and of all that was written there. The check of each record depends on
    /// it, so no record passes that an earlier, later or dropped update wrote to these pages.
    salt: u64,
    /// One bit for each slot.
    live: Vec<u8>,
    live_count: usize,
}

impl Extent {
    /// An extent without records, and without pages until it is [placed](Self::place).
    pub(super) fn new(slot_bytes: usize, edition: u64) -> Self {
        let mut extent = Self {
            offset: 0,
            edition,
            slot_bytes,
            slot_count: 0,
            salt: 0,
            live: Vec::new(),
            live_count: 0,
        };
        extent.reopen(edition);
        extent
    }

    /// Gives the extent all slots that its class allows. It must be placed again.
    pub(super) fn reopen(&mut self, edition: u64) {
        self.edition = edition;
        self.resize(slot_count_max(self.slot_bytes));
    }

    /// Drops the free slots at the end.
    pub(super) fn trim(&mut self) {
        let last = (0..self.slot_count).rfind(|slot| self.is_live(*slot));
        self.resize(last.map_or(0, |last| last + 1));
    }

    /// Assigns the pages from `offset`. `content` has the checks of all records, without masks.
    pub(super) fn place(&mut self, file: &StoreFile, offset: u64, content: &[u8]) {
        self.offset = offset;
        self.salt = self.salt_of(file, content);
    }

    /// Whether [`place`](Self::place) was given this `content`.
    pub(super) fn was_placed_with(&self, file: &StoreFile, content: &[u8]) -> bool {
        self.salt == self.salt_of(file, content)
    }

    /// The length of all slots.
    pub(super) fn bytes(&self) -> usize {
        self.slot_count * self.slot_bytes
    }

    pub(super) fn pages(&self) -> Range<u64> {
        pages(self.offset, self.bytes())
    }

    /// Whether the class allows several records in an extent.
    pub(super) fn is_shared(&self) -> bool {
        self.slot_bytes <= SHARED_SLOT_BYTES_MAX
    }

    /// Whether at least half of the possible slots are free. A copy of such an extent takes at
    /// least one new record for each old one.
    pub(super) fn is_sparse(&self) -> bool {
        self.live_count * 2 <= slot_count_max(self.slot_bytes)
    }

    /// The length of the live slots.
    pub(super) fn live_bytes(&self) -> usize {
        self.live_count * self.slot_bytes
    }

    /// Whether it is `old`, perhaps with fewer live slots.
    pub(super) fn continues(&self, old: &Self) -> bool {
        let place = |own: &Self| (own.offset, own.edition, own.salt, own.slot_count);
        let mut bits = self.live.iter().zip(&old.live);
        place(self) == place(old) && bits.all(|(new, old)| new & !old == 0)
    }

    pub(super) fn live_count(&self) -> usize {
        self.live_count
    }

    pub(super) fn live_slots(&self) -> impl Iterator<Item = usize> {
        (0..self.slot_count).filter(|slot| self.is_live(*slot))
    }

    pub(super) fn next_live(&self, from: usize) -> Option<usize> {
        (from..self.slot_count).find(|slot| self.is_live(*slot))
    }

    /// The slots from `first` on that begin within `bytes`.
    pub(super) fn slots_from(&self, first: usize, bytes: usize) -> Range<usize> {
        first..self.slot_count.min(first + bytes.div_ceil(self.slot_bytes))
    }

    #[inline]
    pub(super) fn next_free(&self, from: usize) -> Option<usize> {
        (from..self.slot_count).find(|slot| !self.is_live(*slot))
    }

    pub(super) fn occupy(&mut self, slot: usize) {
        assert!(!self.is_live(slot), "slot {slot} is taken twice");
        self.live[slot / 8] |= 1 << (slot % 8);
        self.live_count += 1;
    }

    pub(super) fn vacate(&mut self, slot: usize) {
        assert!(self.is_live(slot), "slot {slot} is freed twice");
        self.live[slot / 8] &= !(1 << (slot % 8));
        self.live_count -= 1;
    }

    /// The bytes of `slot` within the extent.
    pub(super) fn slot_range(&self, slot: usize) -> Range<usize> {
        slot * self.slot_bytes..(slot + 1) * self.slot_bytes
    }

    pub(super) fn slot_offset(&self, slot: usize) -> u64 {
        self.offset + long(slot * self.slot_bytes)
    }

    /// What the check of the record in `slot` is combined with.
    pub(super) fn mask(&self, slot: usize) -> u32 {
        low_half(self.salt.wrapping_add(long(slot) * 0x9E37_79B9))
    }

    /// The verified record in `bytes`, which are those of `slot`.
    #[inline]
    pub(super) fn record<'a>(
        &self,
        bytes: &'a [u8],
        slot: usize,
    ) -> Result<Record<'a>, &'static str> {
        Record::decode(bytes, self.mask(slot))
    }

    /// The verified record of `slot` in the bytes of the whole extent. Reports no damage.
    pub(super) fn record_in<'a>(
        &self,
        file: &StoreFile,
        bytes: &'a [u8],
        slot: usize,
    ) -> Result<Record<'a>, ReadError> {
        let record = self.record(&bytes[self.slot_range(slot)], slot);
        record.map_err(|fault| file.corruption(self.slot_offset(slot), fault))
    }

    /// Reads the value in `slot`, if the record there has `key`.
    pub(super) fn get(
        &self,
        file: &StoreFile,
        slot: usize,
        key: &[u8],
    ) -> Result<Option<Change>, ReadError> {
        file.read(self.slot_offset(slot), self.slot_bytes, |bytes| {
            let record = self.record(&bytes, slot)?;
            Ok((record.key == key).then(|| record.shared_change(&bytes)))
        })
    }

    /// Like `get`, from the cache.
    pub(super) fn get_cached(&self, file: &StoreFile, slot: usize, key: &[u8]) -> CachedValue {
        let Some(bytes) = self.cached(file) else {
            return CachedValue::NeedsDisk;
        };
        match self.record(&bytes[self.slot_range(slot)], slot) {
            Ok(record) => CachedValue::Known((record.key == key).then(|| record.copied_change())),
            Err(_) => CachedValue::NeedsDisk,
        }
    }

    /// Gives the bytes of `slots` to `decode`, from the cache or else with one read.
    pub(super) fn read_slots<T>(
        &self,
        file: &StoreFile,
        slots: Range<usize>,
        mut decode: impl FnMut(Bytes) -> Result<T, &'static str>,
    ) -> Result<T, ReadError> {
        let range = slots.start * self.slot_bytes..slots.end * self.slot_bytes;
        let cached = self.cached(file);
        match cached.map(|bytes| decode(bytes.slice(range.clone()))) {
            Some(Ok(decoded)) => Ok(decoded),
            _ => file.read(self.slot_offset(slots.start), range.len(), decode),
        }
    }

    /// Like `read_slots`, for the whole extent.
    pub(super) fn read<T>(
        &self,
        file: &StoreFile,
        decode: impl FnMut(Bytes) -> Result<T, &'static str>,
    ) -> Result<T, ReadError> {
        self.read_slots(file, 0..self.slot_count, decode)
    }

    /// Caches the bytes of the whole extent. A large record is left to the row cache.
    pub(super) fn cache(&self, file: &StoreFile, bytes: Bytes) {
        if self.is_shared() {
            file.cache(self.offset, self.salt, bytes);
        }
    }

    pub(super) fn uncache(&self, file: &StoreFile) {
        file.uncache(self.offset, self.salt);
    }

    /// Appends an entry of a map block.
    pub(super) fn encode(extent: Option<&Self>, out: &mut Vec<u8>) {
        let Some(extent) = extent else {
            return push_varint(out, 0);
        };
        push_varint(out, long(extent.slot_bytes));
        push_varint(out, long(extent.slot_count));
        push_varint(out, extent.offset);
        push_varint(out, extent.edition);
        out.extend_from_slice(&extent.salt.to_le_bytes());
        out.extend_from_slice(&extent.live);
    }

    /// Decodes an entry of a map block. The caller checks the offset and the edition.
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Option<Self>, &'static str> {
        let extent = match reader.varint() {
            Some(0) => return Ok(None),
            slot_bytes => slot_bytes.and_then(|bytes| Self::decode_fields(bytes, reader)),
        };
        extent.map(Some).ok_or("the map has an impossible extent")
    }

    fn decode_fields(slot_bytes: u64, reader: &mut Reader<'_>) -> Option<Self> {
        let slot_bytes = usize::try_from(slot_bytes).ok()?;
        let slot_count = usize::try_from(reader.varint()?).ok()?;
        if slot_bytes > slot_bytes_for(RECORD_BYTES_MAX)
            || slot_bytes != slot_bytes_for(slot_bytes)
            || slot_count > slot_count_max(slot_bytes)
        {
            return None;
        }
        let (offset, edition, salt) = (reader.varint()?, reader.varint()?, reader.u64()?);
        let live = reader.take(slot_count.div_ceil(8))?.to_vec();
        let extent = Self {
            offset,
            edition,
            slot_bytes,
            slot_count,
            salt,
            live_count: live.iter().map(|bits| bits.count_ones() as usize).sum(),
            live,
        };
        let has_stray_bits = (slot_count..extent.live.len() * 8).any(|slot| extent.is_live(slot));
        (extent.live_count > 0 && !has_stray_bits).then_some(extent)
    }

    fn salt_of(&self, file: &StoreFile, content: &[u8]) -> u64 {
        let seed = file.checksum(self.offset, &self.edition.to_le_bytes());
        xxh3_64_with_seed(content, u64::from(seed))
    }

    fn cached(&self, file: &StoreFile) -> Option<Bytes> {
        let bytes = self
            .is_shared()
            .then(|| file.cached(self.offset, self.salt))??;
        (bytes.len() >= self.bytes()).then_some(bytes)
    }

    /// Like `is_live`, but does not wait for the bits of a full extent to be loaded.
    #[inline]
    pub(super) fn has_record(&self, slot: usize) -> bool {
        slot < self.slot_count && (self.live_count == self.slot_count || self.is_live(slot))
    }

    #[inline]
    pub(super) fn is_live(&self, slot: usize) -> bool {
        self.live[slot / 8] >> (slot % 8) & 1 == 1
    }

    fn resize(&mut self, slot_count: usize) {
        self.slot_count = slot_count;
        self.live.resize(slot_count.div_ceil(8), 0);
    }
}
