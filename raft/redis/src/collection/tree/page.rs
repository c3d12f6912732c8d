//! One page of a tree: sorted entries in a few contiguous bytes.
//!
//! ```text
//! level u8 | entries u16 | end of each entry u16 | {key length u16 | key | value} for each entry
//! ```
//!
//! An edit makes a new page, unless it changes only the count of a link. Entries are checked when
//! they are used, so that opening a page costs nothing.

use std::cmp::Ordering;
use std::ops::{Deref, Range};

use bytes::Bytes;

use crate::overlay::Patch;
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
#[derive(Clone, Copy, Debug)]
pub(super) struct Page<B = Bytes>(B);

/// A page that is lent by the store, the overlay or a [`Page`].
pub(super) type PageRef<'a> = Page<&'a [u8]>;

impl Page {
    pub(super) const fn empty_leaf() -> Self {
        Self(Bytes::from_static(&[0; HEAD_BYTES]))
    }

    pub(super) fn of(level: u8, entries: &[Entry<'_>]) -> Result<Self> {
        Self::empty_leaf().borrowed().rebuilt(level, 0..0, entries)
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.0
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.0
    }

    /// By how much an entry enlarges a page.
    pub(super) fn bytes_of((key, value): Entry<'_>) -> usize {
        ENTRY_HEAD_BYTES + key.len() + value.len()
    }

    /// Like `entry`, as parts of the page that outlive this borrow.
    pub(super) fn row(&self, index: usize) -> Result<Row> {
        let (key, value) = self.entry(index)?;
        Ok((self.0.slice_ref(key), self.0.slice_ref(value)))
    }

    /// Changes a count; see `link_with_offset`.
    pub(super) fn apply(&mut self, patch: Patch) -> Result<()> {
        if !patch.fits(self.0.len()) {
            return Err(BAD_PAGE);
        }
        patch.apply(&mut self.0);
        Ok(())
    }
}

impl<B: Deref<Target = [u8]>> Page<B> {
    #[inline]
    pub(super) fn decode(bytes: B) -> Result<Self> {
        let page = Self(bytes);
        if page.0.len() < HEAD_BYTES || page.0.len() < page.data_start() {
            return Err(BAD_PAGE);
        }
        Ok(page)
    }

    /// Like `decode`, for a page below the root. The levels also end a cycle of links.
    #[inline]
    pub(super) fn decode_child(bytes: B, parent_level: u8) -> Result<Self> {
        let page = Self::decode(bytes)?;
        if Some(page.level()) != parent_level.checked_sub(1) || page.entry_count() == 0 {
            return Err(BAD_PAGE);
        }
        Ok(page)
    }

    pub(super) fn borrowed(&self) -> PageRef<'_> {
        Page(&self.0)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn level(&self) -> u8 {
        self.0[0]
    }

    pub(super) fn is_leaf(&self) -> bool {
        self.level() == 0
    }

    #[inline]
    pub(super) fn entry_count(&self) -> usize {
        u16::from_be_bytes([self.0[1], self.0[2]]).into()
    }

    #[inline]
    pub(super) fn entry(&self, index: usize) -> Result<Entry<'_>> {
        let (ends, data) = self.parts();
        entry_of(ends, data, index).ok_or(BAD_PAGE)
    }

    #[inline]
    pub(super) fn link(&self, index: usize) -> Result<Link> {
        Ok(self.link_with_offset(index)?.0)
    }

    /// A link, and where its count is in the page.
    #[inline]
    pub(super) fn link_with_offset(&self, index: usize) -> Result<(Link, usize)> {
        let (ends, data) = self.parts();
        let end = offset_of(ends, index + 1).ok_or(BAD_PAGE)?;
        let value = data
            .get(..end)
            .and_then(<[u8]>::last_chunk::<{ Link::BYTES }>);
        Ok((
            Link::decode(value.ok_or(BAD_PAGE)?)?,
            self.data_start() + end - NUMBER_BYTES,
        ))
    }

    /// In a leaf: the index of the first key from `key` on, and whether it is equal.
    pub(super) fn search(&self, key: &[u8]) -> Result<(usize, bool)> {
        self.borrowed().search_from(0, key)
    }

    /// In an inner page: the link that leads to `key`. The key of the first link has no meaning.
    pub(super) fn link_index(&self, key: &[u8]) -> Result<usize> {
        let (index, is_equal) = self.borrowed().search_from(1, key)?;
        Ok(index - usize::from(!is_equal))
    }

    /// The entries of all leaves below the entries at `indexes`.
    pub(super) fn count_below(&self, indexes: Range<usize>) -> Result<u64> {
        if self.is_leaf() {
            return Ok(indexes.len() as u64);
        }
        let (ends, data) = self.parts();
        let mut sum = 0;
        for end in ends.get(indexes).ok_or(BAD_PAGE)? {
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
    pub(super) fn spliced(&self, indexes: Range<usize>, new: &[Entry<'_>]) -> Result<Page> {
        self.borrowed().rebuilt(self.level(), indexes, new)
    }

    /// The first index from which the entries have at most half of the bytes.
    pub(super) fn middle(&self) -> usize {
        let (ends, data) = self.parts();
        ends.partition_point(|end| usize::from(u16::from_be_bytes(*end)) < data.len() / 2) + 1
    }

    /// Where the entry at `index` starts among the entries, or where the last one ends.
    #[inline]
    fn offset_of(&self, index: usize) -> Result<usize> {
        offset_of(self.parts().0, index).ok_or(BAD_PAGE)
    }

    #[inline]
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

impl PageRef<'_> {
    fn search_from(self, mut low: usize, key: &[u8]) -> Result<(usize, bool)> {
        let (ends, data) = self.parts();
        if low == 0 {
            // A leaf is rarely in the processor's cache. These loads overlap, and those of a search do not.
            std::hint::black_box(data.iter().step_by(64).fold(0, |all, byte| all | byte));
        }
        let (mut high, wanted) = (ends.len(), first_word(key));
        while low < high {
            let middle = usize::midpoint(low, high);
            // Keys start with a score or a hash, so their first bytes nearly always decide.
            let order = match first_word_at(ends, data, middle) {
                Some(word) if word < wanted => Ordering::Less,
                Some(word) if word > wanted => Ordering::Greater,
                _ => entry_of(ends, data, middle).ok_or(BAD_PAGE)?.0.cmp(key),
            };
            match order {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok((middle, true)),
            }
        }
        Ok((low, false))
    }

    fn rebuilt(self, level: u8, indexes: Range<usize>, new: &[Entry<'_>]) -> Result<Page> {
        let (ends, data) = self.parts();
        let (start, end) = (self.offset_of(indexes.start)?, self.offset_of(indexes.end)?);
        let (Some(before), Some(after)) = (data.get(..start), data.get(end..)) else {
            return Err(BAD_PAGE);
        };
        let short = |number: usize| u16::try_from(number).map_err(|_| BAD_PAGE);
        let kept = ends.len() - indexes.len();
        let new_bytes: usize = new.iter().copied().map(Page::bytes_of).sum();
        let bytes = HEAD_BYTES + 2 * kept + before.len() + new_bytes + after.len();
        short(bytes)?;
        let mut out = Vec::with_capacity(bytes);
        let [high, low] = short(kept + new.len())?.to_be_bytes();
        out.extend_from_slice(&self.0[..HEAD_BYTES + 2 * indexes.start]);
        out[..HEAD_BYTES].copy_from_slice(&[level, high, low]);
        let mut offset = start;
        for (key, value) in new {
            offset += 2 + key.len() + value.len();
            out.extend_from_slice(&short(offset)?.to_be_bytes());
        }
        let (shift, moved) = (short(offset)?.wrapping_sub(short(end)?), out.len());
        // The later ends and the earlier entries are next to each other.
        out.extend_from_slice(&self.0[HEAD_BYTES + 2 * indexes.end..self.data_start() + start]);
        for end in out[moved..][..2 * (ends.len() - indexes.end)]
            .as_chunks_mut()
            .0
        {
            *end = u16::from_be_bytes(*end).wrapping_add(shift).to_be_bytes();
        }
        for (key, value) in new {
            out.extend_from_slice(&short(key.len())?.to_be_bytes());
            out.extend_from_slice(key);
            out.extend_from_slice(value);
        }
        out.extend_from_slice(after);
        Ok(Page(out.into_boxed_slice().into()))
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

/// The first bytes of a key, padded with zeros. Words that differ have the order of their keys.
#[inline]
fn first_word(key: &[u8]) -> u64 {
    let padded = || std::array::from_fn(|at| key.get(at).copied().unwrap_or(0));
    u64::from_be_bytes(key.first_chunk().copied().unwrap_or_else(padded))
}

/// Like `first_word`, for the key of an entry. `None` if the page ends within that word.
#[inline]
fn first_word_at(ends: &[[u8; 2]], data: &[u8], index: usize) -> Option<u64> {
    let start = offset_of(ends, index)?;
    let (length, word) = data.get(start..start + 10)?.split_first_chunk()?;
    let word = u64::from_be_bytes(*word.first_chunk()?);
    Some(match u16::from_be_bytes(*length) {
        length @ ..8 => word & !(u64::MAX >> (8 * length)),
        _ => word,
    })
}
