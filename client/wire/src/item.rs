//! The list encoding shared by operations and comparisons in a request value.
//!
//! ```text
//! count u16 | items
//! item: kind u8 | key bytes u16 | value bytes u32 | key | value
//! ```

use bytes::{BufMut, BytesMut};

use crate::{ITEM_COUNT_MAX, KEY_BYTES_MAX, RequestError};

const ITEM_HEADER_BYTES: usize = 1 + 2 + 4;

/// One entry of a list; the kind says what key and value mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Item<'a> {
    pub(crate) kind: u8,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

/// A complete list whose framing has been validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Items<'a> {
    count: u16,
    bytes: &'a [u8],
}

impl<'a> Items<'a> {
    /// Splits a list off the start of `bytes`; `None` if it is truncated.
    pub(crate) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (count, bytes) = bytes.split_first_chunk()?;
        let count = u16::from_be_bytes(*count);
        let mut rest = bytes;
        for _ in 0..count {
            (_, rest) = split_item(rest)?;
        }
        let items = Self {
            count,
            bytes: &bytes[..bytes.len() - rest.len()],
        };
        Some((items, rest))
    }

    pub(crate) fn count(&self) -> usize {
        usize::from(self.count)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Item<'a>> + use<'a> {
        let mut rest = self.bytes;
        std::iter::from_fn(move || {
            let (item, behind) = split_item(rest)?;
            rest = behind;
            Some(item)
        })
    }
}

fn split_item(bytes: &[u8]) -> Option<(Item<'_>, &[u8])> {
    let (&[kind, key_high, key_low], rest) = bytes.split_first_chunk()?;
    let (value_bytes, rest) = rest.split_first_chunk()?;
    let key_bytes = u16::from_be_bytes([key_high, key_low]);
    let value_bytes = usize::try_from(u32::from_be_bytes(*value_bytes)).ok()?;
    let (key, rest) = rest.split_at_checked(usize::from(key_bytes))?;
    let (value, rest) = rest.split_at_checked(value_bytes)?;
    Some((Item { kind, key, value }, rest))
}

/// Appends a list.
pub(crate) fn encode_items<'a>(
    items: impl ExactSizeIterator<Item = Item<'a>>,
    out: &mut BytesMut,
) -> Result<(), RequestError> {
    let too_many = RequestError::TooManyItems { count: items.len() };
    if items.len() > ITEM_COUNT_MAX {
        return Err(too_many);
    }
    out.put_u16(u16::try_from(items.len()).map_err(|_| too_many)?);
    for Item { kind, key, value } in items {
        let too_long = RequestError::KeyTooLong {
            bytes: key.len(),
            bytes_max: KEY_BYTES_MAX,
        };
        out.reserve(ITEM_HEADER_BYTES + key.len() + value.len());
        out.put_u8(kind);
        out.put_u16(u16::try_from(key.len()).map_err(|_| too_long)?);
        out.put_u32(u32::try_from(value.len()).unwrap_or(u32::MAX));
        out.put_slice(key);
        out.put_slice(value);
    }
    Ok(())
}
