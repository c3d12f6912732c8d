//! Merges sorted sources; for each key the newest source wins.
//!
//! Sources lend their keys, and the merge copies none. While one source has the next keys, a step
//! takes one comparison, and none once the others have ended.

use std::cmp::Ordering;
use std::ops::Bound;

use bytes::Bytes;

use crate::base::direction::Direction;
use crate::entries::key_range::Bounds;

/// A sorted source of unique keys. It begins before its first key.
pub(crate) trait KeySource {
    type Error;

    /// Moves to the next key within `bounds`; false if there is none.
    fn advance(&mut self, bounds: &Bounds) -> Result<bool, Self::Error>;

    /// The key that the last `advance` has found.
    fn key(&self) -> &[u8];

    /// Goes before the first key within `bounds`, a part of the scan that is still ahead. The next
    /// `advance` gets the same bounds.
    fn restart(&mut self, bounds: &Bounds);
}

/// Stops at each key once, in the newest source that has it.
///
/// A source is at most one key ahead of the merge, so a caller that stops early has read little
/// more than it needed. After an error the merge must not be used.
///
/// Invariant: the sources in `waiting` are at different keys.
pub(crate) struct KeyMerge<S> {
    /// Newest first.
    sources: Vec<S>,
    /// The places of the sources that have not ended. The one with the next key is last.
    waiting: Vec<usize>,
    bounds: Bounds,
    direction: Direction,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    Unstarted,
    /// The caller has seen the key of the last waiting source.
    AtKey,
    BeforeKey,
}

impl<S: KeySource> KeyMerge<S> {
    /// Merges the keys within `bounds` of sources that walk in `direction`, newest first.
    pub(crate) fn new(sources: Vec<S>, bounds: Bounds, direction: Direction) -> Self {
        Self {
            waiting: Vec::with_capacity(sources.len()),
            sources,
            bounds,
            direction,
            state: State::Unstarted,
        }
    }

    /// The sources, newest first.
    #[inline]
    pub(crate) fn sources(&self) -> &[S] {
        &self.sources
    }

    /// Whether all sources but one have ended.
    #[inline]
    pub(crate) fn has_one_source(&self) -> bool {
        self.waiting.len() == 1
    }

    /// The sources. The caller may advance one only if all others have ended.
    #[inline]
    pub(crate) fn sources_mut(&mut self) -> &mut [S] {
        &mut self.sources
    }

    /// The source at `place` and its bounds, for a caller that moves the only source itself.
    #[inline]
    pub(crate) fn source_with_bounds(&mut self, place: usize) -> (&mut S, &Bounds) {
        (&mut self.sources[place], &self.bounds)
    }

    /// The source of the current key, and the next key of any other source. The caller may advance
    /// the source over keys before that one, and must call `advance` next.
    #[inline]
    pub(crate) fn run(&mut self) -> Option<(&mut S, Option<&[u8]>)> {
        match *self.waiting {
            [] => None,
            [place] => Some((&mut self.sources[place], None)),
            [.., second, place] => {
                let [source, other] = self.sources.get_disjoint_mut([place, second]).ok()?;
                Some((source, Some(S::key(other))))
            }
        }
    }

    /// The sources that are newer than the one at `place`, which the caller must not move, and that one.
    #[inline]
    pub(crate) fn split_at(&mut self, place: usize) -> (&mut [S], &S) {
        let (newer, others) = self.sources.split_at_mut(place);
        (newer, &others[0])
    }

    /// Moves to the next key, and returns the place of the source that is at it.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<Option<usize>, S::Error> {
        let (State::AtKey, Some(&place)) = (self.state, self.waiting.last()) else {
            return self.resume();
        };
        if self.sources[place].advance(&self.bounds)? {
            let [.., second, _] = *self.waiting else {
                return Ok(Some(place));
            };
            let order = self.compare(place, second);
            if order.is_lt() {
                return Ok(Some(place));
            }
            self.waiting.pop();
            self.enqueue(place, usize::from(order.is_gt()))?;
        } else {
            self.waiting.pop();
        }
        Ok(self.waiting.last().copied())
    }

    /// Moves the sources from place `first` on past `range`, if they are within it. It must contain
    /// the current key, whose source must be one of them.
    pub(crate) fn skip(&mut self, first: usize, range: &(Bytes, Bytes)) -> Result<(), S::Error> {
        let (start, end) = range;
        let rest = match self.direction {
            Direction::Forward => (Bound::Included(end.clone()), self.bounds.1.clone()),
            Direction::Reverse => (self.bounds.0.clone(), Bound::Excluded(start.clone())),
        };
        let sources = &self.sources;
        let is_skipped = |place: &mut usize| {
            let key = sources[*place].key();
            *place >= first && **start <= *key && *key < **end
        };
        let skipped: Vec<_> = self.waiting.extract_if(.., is_skipped).collect();
        self.state = State::BeforeKey;
        for place in skipped {
            self.sources[place].restart(&rest);
            if self.sources[place].advance(&rest)? {
                self.enqueue(place, 0)?;
            }
        }
        Ok(())
    }

    /// Drops the sources, so that there is no further key.
    pub(crate) fn close(&mut self) {
        self.waiting.clear();
        self.sources.clear();
    }

    /// Like `advance`, when there is no current key to leave.
    #[inline(never)]
    fn resume(&mut self) -> Result<Option<usize>, S::Error> {
        if let State::Unstarted = std::mem::replace(&mut self.state, State::AtKey) {
            for place in 0..self.sources.len() {
                if self.sources[place].advance(&self.bounds)? {
                    self.enqueue(place, 0)?;
                }
            }
        }
        Ok(self.waiting.last().copied())
    }

    /// Adds a source to `waiting`, of which the last `earlier` are known to come before it. Of two
    /// sources at the same key, the older one moves on.
    #[inline(never)]
    fn enqueue(&mut self, mut place: usize, earlier: usize) -> Result<(), S::Error> {
        let mut end = self.waiting.len() - earlier;
        loop {
            match self.waiting[..end].binary_search_by(|other| self.compare(place, *other)) {
                Ok(at) => {
                    let other = self.waiting[at];
                    (self.waiting[at], place) = (other.min(place), other.max(place));
                    if !self.sources[place].advance(&self.bounds)? {
                        return Ok(());
                    }
                    end = at;
                }
                Err(at) => {
                    self.waiting.insert(at, place);
                    return Ok(());
                }
            }
        }
    }

    /// The order in the scan of the keys of two sources.
    #[inline]
    fn compare(&self, left: usize, right: usize) -> Ordering {
        let order = self.sources[left].key().cmp(self.sources[right].key());
        match self.direction {
            Direction::Forward => order,
            Direction::Reverse => order.reverse(),
        }
    }
}

/// The first eight bytes of a key, zero-padded. Their order is consistent with the key order.
pub(crate) fn prefix(key: &[u8]) -> u64 {
    if let Some(first) = key.first_chunk() {
        return u64::from_be_bytes(*first);
    }
    let mut padded = [0; 8];
    padded[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(padded)
}
