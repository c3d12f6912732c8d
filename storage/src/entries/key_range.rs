//! Ranges of keys as callers write them, and their conversion to owned bounds.

use std::ops::{Bound, Range, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive};

use bytes::Bytes;

use crate::base::direction::Direction;
use crate::base::limits::KEY_BYTES_MAX;
use crate::entries::internal_key::successor;

/// The lower and the upper bound of a scan.
pub(crate) type Bounds = (Bound<Bytes>, Bound<Bytes>);

/// The key that sorts after all others.
static LAST_KEY: [u8; KEY_BYTES_MAX] = [u8::MAX; KEY_BYTES_MAX];

/// A range of keys: `a..b`, `a..=b`, `a..`, `..b`, `..=b`, `..` or a pair of [`Bound`]s, over any
/// type that is `AsRef<[u8]>`. A range whose start is after its end is empty.
pub trait KeyRange {
    /// The lower and the upper bound.
    fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>);
}

macro_rules! key_range_for {
    ($($range:ty),*) => {$(
        impl<K: AsRef<[u8]>> KeyRange for $range {
            fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
                use std::ops::RangeBounds;
                let start = RangeBounds::<K>::start_bound(self);
                let end = RangeBounds::<K>::end_bound(self);
                (start.map(K::as_ref), end.map(K::as_ref))
            }
        }
    )*};
}

key_range_for!(
    Range<K>,
    RangeInclusive<K>,
    RangeFrom<K>,
    RangeTo<K>,
    RangeToInclusive<K>,
    (Bound<K>, Bound<K>)
);

impl KeyRange for RangeFull {
    fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Bound::Unbounded, Bound::Unbounded)
    }
}

impl<R: KeyRange + ?Sized> KeyRange for &R {
    fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (**self).bounds()
    }
}

/// An owned copy of a key or a value.
pub(crate) fn copied(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

/// An owned copy of the bounds of `range`.
pub(crate) fn owned_bounds(range: &impl KeyRange) -> Bounds {
    let (start, end) = range.bounds();
    (start.map(copied), end.map(copied))
}

/// The bounds of the keys that begin with `prefix`.
pub(crate) fn prefix_bounds(prefix: &[u8]) -> Bounds {
    let end = prefix_end(prefix).map_or(Bound::Unbounded, Bound::Excluded);
    (Bound::Included(copied(prefix)), end)
}

/// The bounds that contain only `key`.
pub(crate) fn key_bounds(key: Bytes) -> Bounds {
    (Bound::Included(key.clone()), Bound::Included(key))
}

/// Whether the lower bound `start` admits `key`.
#[inline]
pub(crate) fn is_after_start(key: &[u8], start: &Bound<Bytes>) -> bool {
    match start {
        Bound::Included(start) => key >= start.as_ref(),
        Bound::Excluded(start) => key > start.as_ref(),
        Bound::Unbounded => true,
    }
}

/// Whether the upper bound `end` admits `key`.
#[inline]
pub(crate) fn is_before_end(key: &[u8], end: &Bound<Bytes>) -> bool {
    match end {
        Bound::Included(end) => key <= end.as_ref(),
        Bound::Excluded(end) => key < end.as_ref(),
        Bound::Unbounded => true,
    }
}

/// Whether a scan of `bounds` in `direction` ends before `key`.
#[inline]
pub(crate) fn is_beyond(key: &[u8], bounds: &Bounds, direction: Direction) -> bool {
    match direction {
        Direction::Forward => !is_before_end(key, &bounds.1),
        Direction::Reverse => !is_after_start(key, &bounds.0),
    }
}

/// The key of a bound, whether it is included or not.
pub(crate) fn key_of(bound: &Bound<Bytes>) -> Option<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}

/// The first bytes that keys within `bounds` may have. The empty key counts as beginning with 0.
pub(crate) fn first_bytes(bounds: &Bounds) -> Range<usize> {
    let first = |key: &[u8]| key.first().map_or(0, |byte| usize::from(*byte));
    let end = match &bounds.1 {
        Bound::Excluded(key) if key.len() == 1 => first(key).max(1),
        Bound::Included(key) | Bound::Excluded(key) => first(key) + 1,
        Bound::Unbounded => usize::from(u8::MAX) + 1,
    };
    key_of(&bounds.0).map_or(0, first)..end
}

/// Whether a range that starts among the keys that begin with `prefix` also ends among them.
pub(crate) fn ends_within_prefix(end: &Bound<Bytes>, prefix: &[u8]) -> bool {
    let is_prefix_end = |end: &[u8]| {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        last.is_some_and(|last| end.split_last() == Some((&(prefix[last] + 1), &prefix[..last])))
    };
    match end {
        Bound::Included(end) => end.starts_with(prefix),
        Bound::Excluded(end) => end.starts_with(prefix) || is_prefix_end(end),
        Bound::Unbounded => false,
    }
}

/// Whether the bounds are crossed or empty, which can make `BTreeMap::range` panic.
pub(crate) fn is_crossed(bounds: &Bounds) -> bool {
    match bounds {
        (Bound::Included(first), Bound::Included(last)) => first > last,
        (
            Bound::Included(first) | Bound::Excluded(first),
            Bound::Included(last) | Bound::Excluded(last),
        ) => first >= last,
        _ => false,
    }
}

/// The deletes that remove a range of keys. A range tombstone is half-open, so it cannot cover
/// the last possible key, which then needs a delete of its own.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Removal {
    /// Never empty.
    pub(crate) range: Option<Range<Bytes>>,
    pub(crate) last_key: Option<Bytes>,
}

impl Removal {
    pub(crate) fn of(range: &impl KeyRange) -> Self {
        let (start, end) = range.bounds();
        let start = match start {
            Bound::Included(key) => valid_key_from(copied(key)),
            Bound::Excluded(key) => valid_key_from(successor(key)),
            Bound::Unbounded => Some(Bytes::new()),
        };
        let end = match end {
            Bound::Included(key) => valid_key_from(successor(key)),
            Bound::Excluded(key) => valid_key_from(copied(key)),
            Bound::Unbounded => None,
        };
        let Some(start) = start else {
            return Self::default();
        };
        let last = Bytes::from_static(&LAST_KEY);
        let last_key = end.is_none().then(|| last.clone());
        let range = Some(start..end.unwrap_or(last)).filter(|range| !range.is_empty());
        Self { range, last_key }
    }
}

/// The first key at or after `bytes` that is not too long, if there is one.
fn valid_key_from(bytes: Bytes) -> Option<Bytes> {
    if bytes.len() <= KEY_BYTES_MAX {
        return Some(bytes);
    }
    prefix_end(&bytes[..KEY_BYTES_MAX])
}

/// The first key after all that begin with `prefix`: its last byte below 0xFF is incremented.
fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end.into())
}
