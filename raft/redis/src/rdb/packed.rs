//! Reads the encodings that pack many items into one string, and checks all their redundant fields.

use bytes::{Buf, Bytes};

use super::decoder::{RdbError, Result, require};
use super::listpack;
use crate::number::parse_integer;

/// The last byte of a zipmap, ziplist or listpack.
pub(super) const END: u8 = 0xFF;
/// In a zipmap or ziplist, this byte is followed by a 32-bit length.
const LONG_LENGTH: u8 = 0xFE;
const ZIPLIST_HEADER_BYTES: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Zipmap,
    Ziplist,
    Listpack,
    Intset,
}

impl Packing {
    fn name(self) -> &'static str {
        match self {
            Self::Zipmap => "zipmap",
            Self::Ziplist => "ziplist",
            Self::Listpack => "listpack",
            Self::Intset => "intset",
        }
    }
}

/// The items of one packed string. Integers are returned as text.
pub(super) struct Packed {
    packing: Packing,
    /// The unread items, without the end byte.
    rest: Bytes,
    /// The number of items, unless it is too large for the header.
    count: Option<u64>,
    read_count: u64,
    /// The size of the previous item.
    previous_bytes: usize,
    /// The size of the last item of a ziplist, or of each item of an intset.
    last_bytes: usize,
    previous_integer: Option<i64>,
}

impl Packed {
    pub(super) fn open(packing: Packing, bytes: Bytes) -> Result<Self> {
        let mut packed = Self {
            packing,
            rest: bytes,
            count: None,
            read_count: 0,
            previous_bytes: 0,
            last_bytes: 0,
            previous_integer: None,
        };
        require(packed.read_header().is_some(), packing.name())?;
        Ok(packed)
    }

    /// Whether an item is left. At the end it checks the header.
    pub(super) fn has_more(&self) -> Result<bool> {
        let is_complete = self.count.is_none_or(|count| count == self.read_count)
            && (self.packing != Packing::Ziplist || self.previous_bytes == self.last_bytes);
        require(is_complete || !self.rest.is_empty(), self.packing.name())?;
        Ok(!self.rest.is_empty())
    }

    pub(super) fn item(&mut self) -> Result<Bytes> {
        let before = self.rest.len();
        let item = match self.packing {
            Packing::Zipmap => self.zipmap_item(),
            Packing::Ziplist => self.ziplist_item(),
            Packing::Listpack => listpack::take_item(&mut self.rest),
            Packing::Intset => self.intset_item(),
        };
        self.previous_bytes = before - self.rest.len();
        self.read_count += 1;
        item.ok_or(RdbError::Malformed(self.packing.name()))
    }

    /// An item that must be an integer in the range of `T`.
    pub(super) fn integer<T: TryFrom<i64>>(&mut self) -> Result<T> {
        let number = parse_integer(&self.item()?).and_then(|number| number.try_into().ok());
        number.ok_or(RdbError::Malformed("packed integer"))
    }

    fn read_header(&mut self) -> Option<()> {
        let total = self.rest.len();
        if self.packing == Packing::Intset {
            self.last_bytes = take_size(&mut self.rest)?;
            self.count = Some(self.rest.try_get_u32_le().ok()?.into());
            return matches!(self.last_bytes, 2 | 4 | 8).then_some(());
        }
        self.rest.truncate(self.rest.strip_suffix(&[END])?.len());
        if self.packing == Packing::Zipmap {
            let pairs = self.rest.try_get_u8().ok()?;
            self.count = (pairs < LONG_LENGTH).then_some(2 * u64::from(pairs));
            return Some(());
        }
        take_size(&mut self.rest).filter(|size| *size == total)?;
        if self.packing == Packing::Ziplist {
            let tail = take_size(&mut self.rest).filter(|tail| *tail >= ZIPLIST_HEADER_BYTES)?;
            self.last_bytes = (total - 1).checked_sub(tail)?;
        }
        let count = self.rest.try_get_u16_le().ok()?;
        self.count = (count < u16::MAX).then_some(count.into());
        Some(())
    }

    fn zipmap_item(&mut self) -> Option<Bytes> {
        let length = self.short_length()?;
        let is_value = self.read_count % 2 == 1;
        let unused = if is_value {
            self.rest.try_get_u8().ok()?
        } else {
            0
        };
        let item = take(&mut self.rest, length)?;
        take(&mut self.rest, unused.into()).and(Some(item))
    }

    fn ziplist_item(&mut self) -> Option<Bytes> {
        self.short_length()
            .filter(|length| *length == self.previous_bytes)?;
        let rest = &mut self.rest;
        let length = match rest.try_get_u8().ok()? {
            first @ 0..0x40 => first.into(),
            first @ 0x40..0x80 => {
                u16::from_be_bytes([first & 0x3F, rest.try_get_u8().ok()?]).into()
            }
            0x80..0xC0 => rest.try_get_u32().ok()?.try_into().ok()?,
            0xFE => return take_integer(rest, 1).map(text),
            0xC0 => return take_integer(rest, 2).map(text),
            0xF0 => return take_integer(rest, 3).map(text),
            0xD0 => return take_integer(rest, 4).map(text),
            0xE0 => return take_integer(rest, 8).map(text),
            first @ 0xF1..=0xFD => return Some(text((first - 0xF1).into())),
            _ => return None,
        };
        take(rest, length)
    }

    fn intset_item(&mut self) -> Option<Bytes> {
        let number = take_integer(&mut self.rest, self.last_bytes)?;
        (self.previous_integer.replace(number) < Some(number)).then(|| text(number))
    }

    fn short_length(&mut self) -> Option<usize> {
        match self.rest.try_get_u8().ok()? {
            END => None,
            LONG_LENGTH => take_size(&mut self.rest),
            length => Some(length.into()),
        }
    }
}

pub(super) fn take(rest: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= rest.len()).then(|| rest.split_to(length))
}

pub(super) fn take_size(rest: &mut Bytes) -> Option<usize> {
    rest.try_get_u32_le().ok()?.try_into().ok()
}

/// A signed little-endian integer of 1 to 8 bytes.
pub(super) fn take_integer(rest: &mut Bytes, width: usize) -> Option<i64> {
    let unused_bits = 64 - 8 * width;
    Some((rest.try_get_uint_le(width).ok()? << unused_bits).cast_signed() >> unused_bits)
}

pub(super) fn text(number: i64) -> Bytes {
    number.to_string().into()
}
