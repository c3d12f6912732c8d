//! The properties block: a table's own metadata.
//!
//! A list of tagged fields in ascending order: an unknown field is skipped, an unknown required
//! flag refuses the table. Format page: docs/formats/sstable.md.

use bytes::Bytes;
use kelp_seams::WallMillis;

use crate::base::codec::{Reader, push_field};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;

/// Features without which a reader would misread the table.
const REQUIRED_FLAGS_KNOWN: u32 = DELETES_RANGES | EXPIRES;

/// The table deletes ranges of keys in older ones.
const DELETES_RANGES: u32 = 1;

/// The table has values that expire.
const EXPIRES: u32 = 2;

const ENTRIES: u64 = 1;
const TOMBSTONES: u64 = 2;
const USER_KEYS: u64 = 3;
const RAW_KEY_BYTES: u64 = 4;
const RAW_VALUE_BYTES: u64 = 5;
const DATA_BLOCKS: u64 = 6;
const SEQUENCE_MIN: u64 = 7;
const SEQUENCE_MAX: u64 = 8;
const SMALLEST: u64 = 9;
const LARGEST: u64 = 10;
const ORIGIN: u64 = 11;
const BORN_NUMBER: u64 = 12;
const DELETED: u64 = 13;
const HALF_EXPIRED: u64 = 14;

/// A table's permanent identity: the random ID of the database open that wrote it, and its original
/// file number. A copy in another database has a new number but the same birth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Birth {
    pub(crate) origin: DatabaseId,
    pub(crate) number: FileNumber,
}

/// Statistics and bounds of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Properties {
    /// Versions, tombstones included.
    pub(crate) entry_count: u64,
    pub(crate) tombstone_count: u64,
    /// Distinct user keys.
    pub(crate) user_key_count: u64,
    /// The total length of all entries' user keys, before prefix compression.
    pub(crate) raw_key_bytes: u64,
    pub(crate) raw_value_bytes: u64,
    pub(crate) data_block_count: u64,
    pub(crate) sequence_min: SequenceNumber,
    pub(crate) sequence_max: SequenceNumber,
    /// The smallest user key that is stored or range-deleted.
    pub(crate) smallest: Bytes,
    /// The largest such key, or an upper bound, since a half-open range may have no last key.
    pub(crate) largest: Bytes,
    pub(crate) birth: Birth,
    /// Ranges deleted in older tables. They do not apply to this table's own keys.
    pub(crate) deleted: RangeSet,
    /// Whether it has values that expire.
    pub(crate) expires: bool,
    /// The time by which half of the entries have expired, if that many expire.
    pub(crate) half_expired: Option<WallMillis>,
}

impl Properties {
    /// The properties before the first entry is counted. They are not valid yet.
    pub(super) fn empty(birth: Birth) -> Self {
        Self {
            entry_count: 0,
            tombstone_count: 0,
            user_key_count: 0,
            raw_key_bytes: 0,
            raw_value_bytes: 0,
            data_block_count: 0,
            sequence_min: SequenceNumber::MAX,
            sequence_max: SequenceNumber::ZERO,
            smallest: Bytes::new(),
            largest: Bytes::new(),
            birth,
            deleted: RangeSet::default(),
            expires: false,
            half_expired: None,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut flags = 0;
        if !self.deleted.is_empty() {
            flags |= DELETES_RANGES;
        }
        if self.expires {
            flags |= EXPIRES;
        }
        let mut out = flags.to_le_bytes().to_vec();
        let mut field = |tag, value: &[u8]| push_field(&mut out, tag, value);
        field(ENTRIES, &self.entry_count.to_le_bytes());
        field(TOMBSTONES, &self.tombstone_count.to_le_bytes());
        field(USER_KEYS, &self.user_key_count.to_le_bytes());
        field(RAW_KEY_BYTES, &self.raw_key_bytes.to_le_bytes());
        field(RAW_VALUE_BYTES, &self.raw_value_bytes.to_le_bytes());
        field(DATA_BLOCKS, &self.data_block_count.to_le_bytes());
        field(SEQUENCE_MIN, &self.sequence_min.get().to_le_bytes());
        field(SEQUENCE_MAX, &self.sequence_max.get().to_le_bytes());
        field(SMALLEST, &self.smallest);
        field(LARGEST, &self.largest);
        field(ORIGIN, self.birth.origin.as_bytes());
        field(BORN_NUMBER, &self.birth.number.get().to_le_bytes());
        if flags & DELETES_RANGES != 0 {
            field(DELETED, &self.deleted.encode());
        }
        if let Some(time) = self.half_expired {
            field(HALF_EXPIRED, &time.get().to_le_bytes());
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        let mut fields = Fields::new(bytes)?;
        let properties = Self {
            entry_count: fields.number(ENTRIES)?,
            tombstone_count: fields.number(TOMBSTONES)?,
            user_key_count: fields.number(USER_KEYS)?,
            raw_key_bytes: fields.number(RAW_KEY_BYTES)?,
            raw_value_bytes: fields.number(RAW_VALUE_BYTES)?,
            data_block_count: fields.number(DATA_BLOCKS)?,
            sequence_min: fields.sequence(SEQUENCE_MIN)?,
            sequence_max: fields.sequence(SEQUENCE_MAX)?,
            smallest: Bytes::copy_from_slice(fields.find(SMALLEST)?),
            largest: Bytes::copy_from_slice(fields.find(LARGEST)?),
            birth: Birth {
                origin: DatabaseId::from_bytes(fields.array(ORIGIN)?),
                number: FileNumber::new(fields.number(BORN_NUMBER)?),
            },
            expires: fields.required & EXPIRES != 0,
            deleted: match fields.required & DELETES_RANGES {
                0 => RangeSet::default(),
                _ => RangeSet::decode(fields.find(DELETED)?).ok_or(DAMAGED)?,
            },
            half_expired: match fields.required & EXPIRES {
                0 => None,
                _ => fields.number_at_end(HALF_EXPIRED)?.map(WallMillis::new),
            },
        };
        fields.finish()?;
        let counts = properties.tombstone_count <= properties.entry_count
            && properties.user_key_count <= properties.entry_count
            && properties.entry_count > 0;
        let ordered = properties.smallest <= properties.largest
            && properties.sequence_min <= properties.sequence_max;
        if counts && ordered {
            Ok(properties)
        } else {
            Err("the properties contradict each other")
        }
    }
}

const DAMAGED: &str = "the properties cannot be read";

/// Walks the fields once, in ascending order of their tags.
struct Fields<'a> {
    /// The flags that a reader must know.
    required: u32,
    reader: Reader<'a>,
    tag_before: u64,
}

impl<'a> Fields<'a> {
    fn new(bytes: &'a [u8]) -> Result<Self, &'static str> {
        let mut reader = Reader::new(bytes);
        let required = reader.u32().ok_or(DAMAGED)?;
        if required & !REQUIRED_FLAGS_KNOWN != 0 {
            return Err("the table needs a feature that is not known");
        }
        Ok(Self {
            required,
            reader,
            tag_before: 0,
        })
    }

    /// The next tag and value.
    fn next(&mut self) -> Option<(u64, &'a [u8])> {
        let (tag, value) = self.reader.field()?;
        let is_ascending = tag > std::mem::replace(&mut self.tag_before, tag);
        is_ascending.then_some((tag, value))
    }

    /// The field `wanted`; unknown ones before it are skipped.
    fn find(&mut self, wanted: u64) -> Result<&'a [u8], &'static str> {
        loop {
            match self.next() {
                Some((tag, value)) if tag == wanted => return Ok(value),
                Some((tag, _)) if tag < wanted => {}
                _ => return Err(DAMAGED),
            }
        }
    }

    fn array<const N: usize>(&mut self, wanted: u64) -> Result<[u8; N], &'static str> {
        self.find(wanted)?.try_into().map_err(|_| DAMAGED)
    }

    fn number(&mut self, wanted: u64) -> Result<u64, &'static str> {
        self.array(wanted).map(u64::from_le_bytes)
    }

    /// The field `wanted` if it is there; no known one comes after it.
    fn number_at_end(&mut self, wanted: u64) -> Result<Option<u64>, &'static str> {
        while !self.reader.rest().is_empty() {
            let (tag, value) = self.next().ok_or(DAMAGED)?;
            if tag == wanted {
                let number = value.try_into().map_err(|_| DAMAGED)?;
                return Ok(Some(u64::from_le_bytes(number)));
            }
        }
        Ok(None)
    }

    fn sequence(&mut self, wanted: u64) -> Result<SequenceNumber, &'static str> {
        SequenceNumber::from_encoded(self.number(wanted)?).ok_or(DAMAGED)
    }

    /// Skips fields added by newer versions.
    fn finish(&mut self) -> Result<(), &'static str> {
        while !self.reader.rest().is_empty() {
            self.next().ok_or(DAMAGED)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
