//! One page of a tree: sorted entries in a few contiguous bytes.
//!
//! ```text
//! level u8 | entries u16 | end of each entry u16 | {key length u16 | key | value} for each entry
//! ```
//!
//! A page is never changed: an edit makes a new one. Entries are checked when they are used, so
//! that opening a page costs nothing.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use crate::{Error, Result, Row};

pub(super) const BAD_PAGE: Error = Error::Corrupt("page");

/// Level and number of entries.
const HEAD_BYTES: usize = 3;
/// The end of an entry and the length of its key.
const ENTRY_HEAD_BYTES: usize = 4;
/// A page number or a count of entries. Neither runs out: 2^48 microseconds are nine years, and
/// only about one write in fifty takes a new number.
pub(super) const NUMBER_BYTES: usize = 6;

/// A key and its value.
pub(crate) type Entry<'a> = (&'a [u8], &'a [u8]);

/// A leaf, which has level 0, or an inner page, whose values are [`Link`]s.
///
/// Invariant: the bytes hold at least the head and the ends of all entries.
#[derive(Clone, Debug)]
pub(super) struct Page(Bytes);

impl Page {
    pub(super) fn decode(bytes: Bytes) -> Result<Self> {
        let page = Self(bytes);
        if page.0.len() < HEAD_BYTES || page.0.len() < page.data_start() {
            return Err(BAD_PAGE);
        }
        Ok(page)
    }

    pub(super) const fn empty_leaf() -> Self {
        Self(Bytes::from_static(&[0; HEAD_BYTES]))
    }

    pub(super) fn of(level: u8, entries: &[Entry<'_>]) -> Result<Self> {
        Self::empty_leaf().rebuilt(level, 0..0, entries)
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.0
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.0
    }

    pub(super) fn level(&self) -> u8 {
        self.0[0]
    }

    pub(super) fn is_leaf(&self) -> bool {
        self.level() == 0
    }

    pub(super) fn entry_count(&self) -> usize {
        u16::from_be_bytes([self.0[1], self.0[2]]).into()
    }

    /// By how much an entry enlarges a page.
    pub(super) fn bytes_of((key, value): Entry<'_>) -> usize {
        ENTRY_HEAD_BYTES + key.len() + value.len()
    }

    #[inline]
    pub(super) fn entry(&self, index: usize) -> Result<Entry<'_>> {
        let (ends, data) = self.parts();
        entry_of(ends, data, index).ok_or(BAD_PAGE)
    }

    /// The value of an entry, as a part of the page that outlives this borrow.
    pub(super) fn value(&self, index: usize) -> Result<Bytes> {
        Ok(self.0.slice_ref(self.entry(index)?.1))
    }

    /// Like `entry`, as parts of the page that outlive this borrow.
    pub(super) fn row(&self, index: usize) -> Result<Row> {
        let (key, value) = self.entry(index)?;
        Ok((self.0.slice_ref(key), self.0.slice_ref(value)))
    }

    #[inline]
    pub(super) fn link(&self, index: usize) -> Result<Link> {
        Link::decode(self.entry(index)?.1)
    }

    /// In a leaf: the index of the first key from `key` on, and whether it is equal.
    pub(super) fn search(&self, key: &[u8]) -> Result<(usize, bool)> {
        self.search_from(0, key)
    }

    /// In an inner page: the link that leads to `key`. The key of the first link has no meaning.
    pub(super) fn link_index(&self, key: &[u8]) -> Result<usize> {
        let (index, is_equal) = self.search_from(1, key)?;
        Ok(index - usize::from(!is_equal))
    }

    /// The entries of all leaves below the entries before `index`.
    pub(super) fn count_before(&self, index: usize) -> Result<u64> {
        if self.is_leaf() {
            return Ok(index as u64);
        }
        let (ends, data) = self.parts();
        let mut sum = 0;
        for end in ends.get(..index).ok_or(BAD_PAGE)? {
            sum += count_at(data, *end).ok_or(BAD_PAGE)?;
        }
        Ok(sum)
    }

    /// In an inner page: the link that leads to the entry with `rank`, and that entry's rank below it.
    pub(super) fn link_index_at(&self, mut rank: u64) -> Result<(usize, u64)> {
        let (ends, data) = self.parts();
        for (index, end) in ends.iter().enumerate() {
            let count = count_at(data, *end).ok_or(BAD_PAGE)?;
            if rank < count {
                return Ok((index, rank));
            }
            rank -= count;
        }
        Err(BAD_PAGE)
    }

    /// The page with `new` in the place of the entries at `indexes`.
    pub(super) fn spliced(&self, indexes: Range<usize>, new: &[Entry<'_>]) -> Result<Self> {
        self.rebuilt(self.level(), indexes, new)
    }

    /// The inner page with another link at `index`.
    pub(super) fn with_link(&self, index: usize, link: Link) -> Result<Self> {
        self.link(index)?;
        let end = self.data_start() + self.offset_of(index + 1)?;
        let mut out = self.0.to_vec();
        out[end - Link::BYTES..end].copy_from_slice(&link.encode());
        Ok(Self(out.into()))
    }

    /// The first index from which the entries have at most half of the bytes.
    pub(super) fn middle(&self) -> usize {
        let (ends, data) = self.parts();
        ends.partition_point(|end| usize::from(u16::from_be_bytes(*end)) < data.len() / 2) + 1
    }

    fn search_from(&self, mut low: usize, key: &[u8]) -> Result<(usize, bool)> {
        let (ends, data) = self.parts();
        let mut high = ends.len();
        while low < high {
            let middle = low + (high - low) / 2;
            match compare(entry_of(ends, data, middle).ok_or(BAD_PAGE)?.0, key) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok((middle, true)),
            }
        }
        Ok((low, false))
    }

    fn rebuilt(&self, level: u8, indexes: Range<usize>, new: &[Entry<'_>]) -> Result<Self> {
        let (ends, data) = self.parts();
        let (start, end) = (self.offset_of(indexes.start)?, self.offset_of(indexes.end)?);
        let (Some(before), Some(after)) = (data.get(..start), data.get(end..)) else {
            return Err(BAD_PAGE);
        };
        let short = |number: usize| u16::try_from(number).map_err(|_| BAD_PAGE);
        let kept = ends.len() - indexes.len();
        let new_bytes: usize = new.iter().copied().map(Self::bytes_of).sum();
        let bytes = HEAD_BYTES + 2 * kept + before.len() + new_bytes + after.len();
        short(bytes)?;
        let mut out = Vec::with_capacity(bytes);
        out.push(level);
        out.extend_from_slice(&short(kept + new.len())?.to_be_bytes());
        out.extend_from_slice(ends[..indexes.start].as_flattened());
        let mut offset = start;
        for (key, value) in new {
            offset += 2 + key.len() + value.len();
            out.extend_from_slice(&short(offset)?.to_be_bytes());
        }
        let (shift, moved) = (short(offset)?.wrapping_sub(short(end)?), out.len());
        out.extend_from_slice(ends[indexes.end..].as_flattened());
        for end in out[moved..].as_chunks_mut().0 {
            *end = u16::from_be_bytes(*end).wrapping_add(shift).to_be_bytes();
        }
        out.extend_from_slice(before);
        for (key, value) in new {
            out.extend_from_slice(&short(key.len())?.to_be_bytes());
            out.extend_from_slice(key);
            out.extend_from_slice(value);
        }
        out.extend_from_slice(after);
        Ok(Self(out.into()))
    }

    /// Where the entry at `index` starts among the entries, or where the last one ends.
    fn offset_of(&self, index: usize) -> Result<usize> {
        offset_of(self.parts().0, index).ok_or(BAD_PAGE)
    }

    fn data_start(&self) -> usize {
        HEAD_BYTES + 2 * self.entry_count()
    }

    /// The ends and the entries.
    #[inline]
    fn parts(&self) -> (&[[u8; 2]], &[u8]) {
        let (head, data) = self.0.split_at(self.data_start());
        (head[HEAD_BYTES..].as_chunks().0, data)
    }
}

/// The value of an entry of an inner page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    /// The number of a page of the level below.
    pub(super) number: u64,
    /// The entries of all leaves below it.
    pub(super) count: u64,
}

impl Link {
    const BYTES: usize = 2 * NUMBER_BYTES;

    pub(super) fn encode(self) -> [u8; Self::BYTES] {
        let mut out = [0; Self::BYTES];
        out[..NUMBER_BYTES].copy_from_slice(&encode_number(self.number));
        out[NUMBER_BYTES..].copy_from_slice(&encode_number(self.count));
        out
    }

    #[inline]
    fn decode(value: &[u8]) -> Result<Self> {
        let ([number, count], []) = value.as_chunks() else {
            return Err(BAD_PAGE);
        };
        Ok(Self {
            number: decode_number(*number),
            count: decode_number(*count),
        })
    }
}

pub(super) fn encode_number(number: u64) -> [u8; NUMBER_BYTES] {
    let [_, _, low @ ..] = number.to_be_bytes();
    low
}

#[inline]
pub(super) fn decode_number(bytes: [u8; NUMBER_BYTES]) -> u64 {
    let mut whole = [0; 8];
    whole[8 - NUMBER_BYTES..].copy_from_slice(&bytes);
    u64::from_be_bytes(whole)
}

#[inline]
fn offset_of(ends: &[[u8; 2]], index: usize) -> Option<usize> {
    match index.checked_sub(1) {
        Some(before) => Some(u16::from_be_bytes(*ends.get(before)?).into()),
        None => Some(0),
    }
}

#[inline]
fn entry_of<'a>(ends: &[[u8; 2]], data: &'a [u8], index: usize) -> Option<Entry<'a>> {
    let entry = data.get(offset_of(ends, index)?..offset_of(ends, index + 1)?)?;
    let (length, rest) = entry.split_first_chunk()?;
    rest.split_at_checked(u16::from_be_bytes(*length).into())
}

/// The count of the link whose entry has this end.
#[inline]
fn count_at(data: &[u8], end: [u8; 2]) -> Option<u64> {
    let last = data.get(..u16::from_be_bytes(end).into())?.last_chunk()?;
    Some(u64::from_be_bytes(*last) & ((1 << (8 * NUMBER_BYTES)) - 1))
}

/// Keys start with a score or a hash, so their first bytes nearly always decide.
#[inline]
fn compare(one: &[u8], other: &[u8]) -> Ordering {
    if let (Some(one), Some(other)) = (one.first_chunk(), other.first_chunk())
        && one != other
    {
        return u32::from_be_bytes(*one).cmp(&u32::from_be_bytes(*other));
    }
    one.cmp(other)
}
