//! The order of versions, shared by memtables and sstables: user key ascending, then newest first.

use std::cmp::Ordering;

use crate::entries::sequence_number::SequenceNumber;
use bytes::Bytes;

/// The type of a version; its number is the low byte of the trailer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A tombstone.
    Delete = 0,
    /// A value.
    Put = 1,
    /// A value with an expiry time, see [`Expiring`](crate::entries::expiring::Expiring).
    PutUntil = 2,
}

impl Kind {
    pub(crate) const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Delete),
            1 => Some(Self::Put),
            2 => Some(Self::PutUntil),
            _ => None,
        }
    }
}

/// A sequence number and a kind in one word: `sequence << 8 | kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Trailer(u64);

impl Trailer {
    /// Sorts before every version of its key.
    pub(crate) const BEFORE_ALL: Self = Self(u64::MAX);
    /// Sorts after every version of its key: no tombstone has sequence number 0.
    pub(crate) const AFTER_ALL: Self = Self(0);

    pub(crate) fn new(sequence: SequenceNumber, kind: Kind) -> Self {
        Self(sequence.get() << 8 | kind as u64)
    }

    /// Sorts directly before the newest version at or below `sequence`.
    pub(crate) fn newest_at(sequence: SequenceNumber) -> Self {
        Self(sequence.get() << 8 | 0xFF)
    }

    /// The trailer that was encoded as `sequence` and `kind`.
    pub(crate) fn from_encoded(sequence: u64, kind: u8) -> Option<Self> {
        let kind = Kind::from_number(kind)?;
        (sequence <= SequenceNumber::MAX.get())
            .then(|| Self::new(SequenceNumber::new(sequence), kind))
    }

    /// Its form in memory.
    pub(crate) const fn to_word(self) -> u64 {
        self.0
    }

    /// The inverse of `to_word`.
    pub(crate) const fn from_word(word: u64) -> Self {
        Self(word)
    }

    #[inline]
    pub(crate) fn sequence(self) -> SequenceNumber {
        SequenceNumber::new(self.0 >> 8)
    }

    /// Treats any other number as a put; [`Trailer::new`] and [`Trailer::from_encoded`] create only
    /// valid kinds.
    pub(crate) fn kind(self) -> Kind {
        const DELETE: u64 = Kind::Delete as u64;
        const PUT_UNTIL: u64 = Kind::PutUntil as u64;
        match self.0 & 0xFF {
            DELETE => Kind::Delete,
            PUT_UNTIL => Kind::PutUntil,
            _ => Kind::Put,
        }
    }
}

/// The order of two versions, each a user key and its trailer.
#[inline]
pub(crate) fn compare(left: (&[u8], Trailer), right: (&[u8], Trailer)) -> Ordering {
    left.0.cmp(right.0).then_with(|| right.1.cmp(&left.1))
}
/// The key that comes right after `key`.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}
