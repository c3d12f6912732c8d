//! Merges sorted sources; for each key the newest source wins.

use std::cmp::Ordering;
use std::ops::Bound;

use bytes::Bytes;

use crate::base::direction::Direction;
use crate::entries::loser_tree::LoserTree;

/// A sorted source of unique keys.
pub(crate) trait KeySource {
    type Item;
    type Error;

    fn next(&mut self) -> Result<Option<(Bytes, Self::Item)>, Self::Error>;

    /// Seeks to `bound`, which must not be before the current position.
    fn skip_to(&mut self, bound: Bound<Bytes>);
}

/// Yields each key once, with the item from the newest source that has it.
///
/// Sources advance lazily, so a caller that stops early has not read ahead.
pub(crate) struct KeyMerge<S: KeySource> {
    /// Newest first.
    sources: Vec<S>,
    /// Each source's current entry; `None` if it is exhausted or the entry was just yielded.
    heads: Vec<Option<Head<S::Item>>>,
    direction: Direction,
    /// `None` if it must be rebuilt from the heads.
    tree: Option<LoserTree>,
    /// None before the first key.
    yielded: Option<LastYielded>,
}

/// A key with its item from the newest source that has it.
pub(crate) struct Newest<T> {
    /// The index of that source.
    pub(crate) place: usize,
    pub(crate) key: Bytes,
    pub(crate) item: T,
}

struct Head<T> {
    /// The first eight bytes of the key, which decide most comparisons.
    prefix: u64,
    key: Bytes,
    item: T,
}

/// The last key yielded and its source. The same key in other sources is skipped.
struct LastYielded {
    place: usize,
    prefix: u64,
    key: Vec<u8>,
}

impl<S: KeySource> KeyMerge<S> {
    /// Merges sources that walk in `direction`, newest first.
    pub(crate) fn new(sources: Vec<S>, direction: Direction) -> Self {
        Self {
            heads: Vec::with_capacity(sources.len()),
            sources,
            direction,
            tree: None,
            yielded: None,
        }
    }

    /// The sources, newest first.
    pub(crate) fn sources(&self) -> &[S] {
        &self.sources
    }

    pub(crate) fn next(&mut self) -> Result<Option<Newest<S::Item>>, S::Error> {
        match &self.yielded {
            Some(yielded) => self.advance(yielded.place)?,
            None => self.start()?,
        }
        while let Some(place) = self.tree.as_ref().and_then(LoserTree::winner)
            && let Some(head) = self.heads[place].take()
        {
            let Head { prefix, key, item } = head;
            if let Some(yielded) = &mut self.yielded {
                if yielded.prefix == prefix && yielded.key == *key {
                    self.advance(place)?;
                    continue;
                }
                (yielded.place, yielded.prefix) = (place, prefix);
                yielded.key.clear();
                yielded.key.extend_from_slice(&key);
            } else {
                let key = key.to_vec();
                self.yielded = Some(LastYielded { place, prefix, key });
            }
            return Ok(Some(Newest { place, key, item }));
        }
        Ok(None)
    }

    /// Advances the winning source.
    fn advance(&mut self, place: usize) -> Result<(), S::Error> {
        self.heads[place] = head_of(&mut self.sources[place])?;
        let (heads, direction) = (&self.heads, self.direction);
        let comes_first = |left, right| comes_first(heads, direction, left, right);
        match &mut self.tree {
            Some(tree) => tree.replay(comes_first),
            None => self.tree = Some(LoserTree::new(heads.len(), comes_first)),
        }
        Ok(())
    }

    /// Moves the sources from index `first` on past `range`, if they are within it.
    pub(crate) fn skip(&mut self, first: usize, range: &(Bytes, Bytes)) -> Result<(), S::Error> {
        let (start, end) = range;
        let is_within = |key: &[u8]| **start <= *key && *key < **end;
        for place in first..self.sources.len() {
            // The source of the last key is advanced by the next call to `next`.
            let yielded = self
                .yielded
                .as_ref()
                .filter(|yielded| yielded.place == place);
            let stands_within = match (&self.heads[place], yielded) {
                (Some(head), _) => is_within(&head.key),
                (None, Some(yielded)) => is_within(&yielded.key),
                (None, None) => false,
            };
            if stands_within {
                self.sources[place].skip_to(match self.direction {
                    Direction::Forward => Bound::Included(end.clone()),
                    Direction::Reverse => Bound::Excluded(start.clone()),
                });
                if yielded.is_none() {
                    self.heads[place] = head_of(&mut self.sources[place])?;
                }
            }
        }
        self.tree = None;
        Ok(())
    }

    fn start(&mut self) -> Result<(), S::Error> {
        self.heads.clear();
        for source in &mut self.sources {
            self.heads.push(head_of(source)?);
        }
        let (heads, direction) = (&self.heads, self.direction);
        let comes_first = |left, right| comes_first(heads, direction, left, right);
        self.tree = Some(LoserTree::new(heads.len(), comes_first));
        Ok(())
    }
}

fn head_of<S: KeySource>(source: &mut S) -> Result<Option<Head<S::Item>>, S::Error> {
    let next = source.next()?;
    Ok(next.map(|(key, item)| Head {
        prefix: prefix(&key),
        key,
        item,
    }))
}

/// For equal keys the newer source comes first, in both directions.
fn comes_first<T>(
    heads: &[Option<Head<T>>],
    direction: Direction,
    left: usize,
    right: usize,
) -> bool {
    let (Some(one), Some(other)) = (&heads[left], &heads[right]) else {
        return heads[left].is_some() || (heads[right].is_none() && left < right);
    };
    let order = one.prefix.cmp(&other.prefix);
    let order = order.then_with(|| one.key.cmp(&other.key));
    match (order, direction) {
        (Ordering::Equal, _) => left < right,
        (order, Direction::Forward) => order.is_lt(),
        (order, Direction::Reverse) => order.is_gt(),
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
