//! Scans of a tree, in both directions.
//!
//! A scan of cached leaves waits for main memory. So with each record, it loads the same part of
//! the next leaf into the CPU cache.

use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::Tree;
use super::node::{Node, Record, Value, prefetch_range, prefetch_record};
use super::read_ahead::ReadAhead;
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::entries::internal_key::Kind;
use crate::entries::key_range::Bounds;
use crate::tables::stores::StoreCursor;

/// A scan. A call that fails leaves it where it was.
pub(crate) struct TreeCursor {
    tree: Arc<Tree>,
    direction: Direction,
    /// Where the scan continues, if it must descend from the root first.
    seek: Option<Bound<Bytes>>,
    /// Where the scan ends.
    limit: Bound<Bytes>,
    /// The inner nodes above `leaf` from the root down, each with the index of the child taken.
    path: Vec<(Node, usize)>,
    leaf: Option<Node>,
    /// The indices of the entries of `leaf` that are still to come.
    range: Range<usize>,
    /// Whether the scan ends in `leaf`.
    is_last: bool,
    ahead: ReadAhead,
    /// The leaf after `leaf` if it is cached and the scan may reach it, or else empty.
    upcoming: Bytes,
    warmth: Warmth,
    omits_values: bool,
    current: Current,
}

/// How far the scan is with loading memory ahead. Many scans end after one entry, and load nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Warmth {
    Sought,
    AfterFirstEntry,
    Warm,
}

/// The entry that the scan is at.
struct Current {
    kind: Kind,
    /// The offsets of the stored key and of the payload in the leaf.
    key: Range<usize>,
    payload: Range<usize>,
    /// The key, if the leaf omits its prefix; otherwise empty.
    joined_key: Vec<u8>,
    /// The value, if it is not the payload.
    large_value: Option<Bytes>,
}

impl StoreCursor for TreeCursor {
    #[inline]
    fn advance(&mut self) -> Result<bool, ReadError> {
        if self.advance_to_plain() {
            return Ok(true);
        }
        self.advance_to_any()
    }

    #[inline]
    fn entry(&self) -> (&[u8], Kind, &[u8]) {
        (self.key(), self.kind(), self.value())
    }

    fn owned_entry(&self) -> (Bytes, Bytes) {
        self.owned_entry_with(Bytes::copy_from_slice)
    }

    fn omit_values(&mut self) {
        self.omits_values = true;
    }

    fn skip_to(&mut self, bound: Bound<Bytes>) {
        if let Some(seek) = &mut self.seek {
            if is_further(&bound, seek, self.direction) {
                *seek = bound;
            }
        } else if let Some(leaf) = &self.leaf {
            let (rest, _) = split(leaf, &bound, &Bound::Unbounded, self.direction);
            self.range = self.range.start.max(rest.start)..self.range.end.min(rest.end);
            if rest.is_empty() && !self.is_last {
                self.seek = Some(bound);
            }
        }
    }
}

impl TreeCursor {
    pub(super) fn new(tree: Arc<Tree>, (lower, upper): Bounds, direction: Direction) -> Self {
        let (seek, limit) = match direction {
            Direction::Forward => (lower, upper),
            Direction::Reverse => (upper, lower),
        };
        Self {
            tree,
            direction,
            seek: Some(seek),
            limit,
            path: Vec::new(),
            leaf: None,
            range: 0..0,
            is_last: false,
            ahead: ReadAhead::default(),
            upcoming: Bytes::new(),
            warmth: Warmth::Sought,
            omits_values: false,
            current: Current {
                kind: Kind::Put,
                key: 0..0,
                payload: 0..0,
                joined_key: Vec::new(),
                large_value: None,
            },
        }
    }

    /// The usual case of `advance`: the next entry is in the same leaf with its value, and does not
    /// expire. Otherwise it returns false and stays where it is.
    #[inline]
    pub(crate) fn advance_to_plain(&mut self) -> bool {
        let (Some(leaf), Warmth::Warm, None) = (&self.leaf, self.warmth, &self.current.large_value)
        else {
            return false;
        };
        let Some((index, rest)) = split_next(&self.range, self.direction) else {
            return false;
        };
        let record = leaf.record(index);
        if record.flags != 0 {
            return false;
        }
        prefetch_record(&self.upcoming, record.key_range().start);
        self.current.set(leaf, &record);
        self.range = rest;
        true
    }

    /// Passes the entries before `limit` that `advance_to_plain` would find in a forward scan, and
    /// gives them to `visit`. The scan then has no current entry until it advances.
    #[inline]
    pub(crate) fn visit_plain(
        &mut self,
        limit: Option<&[u8]>,
        visit: &mut impl FnMut(&[u8], &[u8]),
    ) {
        let (Some(leaf), Warmth::Warm, Direction::Forward) =
            (&self.leaf, self.warmth, self.direction)
        else {
            return;
        };
        let (upcoming, current) = (&*self.upcoming, &mut self.current);
        let is_joined = !current.joined_key.is_empty();
        self.range.start = leaf.visit_plain(self.range.clone(), |start, stored_key, value| {
            prefetch_record(upcoming, start);
            let key = if is_joined {
                current.join_key(leaf, stored_key)
            } else {
                stored_key
            };
            let is_before = limit.is_none_or(|limit| key < limit);
            if is_before {
                visit(key, value);
            }
            is_before
        });
    }

    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        match &*self.current.joined_key {
            [] => &self.leaf_bytes()[self.current.key.clone()],
            joined => joined,
        }
    }

    #[inline]
    pub(crate) fn kind(&self) -> Kind {
        self.current.kind
    }

    /// The stored value.
    #[inline]
    pub(crate) fn value(&self) -> &[u8] {
        match &self.current.large_value {
            None => &self.leaf_bytes()[self.current.payload.clone()],
            Some(value) => value,
        }
    }

    /// Like `owned_entry`; `copy` gets a key that is not in the leaf in one piece.
    #[inline]
    pub(crate) fn owned_entry_with(&self, copy: impl FnOnce(&[u8]) -> Bytes) -> (Bytes, Bytes) {
        let (leaf, current) = (self.leaf_bytes(), &self.current);
        let key = match &*current.joined_key {
            [] => leaf.slice(current.key.clone()),
            joined => copy(joined),
        };
        let value = current.large_value.clone();
        (
            key,
            value.unwrap_or_else(|| leaf.slice(current.payload.clone())),
        )
    }

    /// See [`StoreCursor::skip_to`]; it skips to the start of `bounds`.
    pub(crate) fn restart(&mut self, bounds: &Bounds) {
        self.skip_to(match self.direction {
            Direction::Forward => bounds.0.clone(),
            Direction::Reverse => bounds.1.clone(),
        });
    }

    #[inline]
    fn leaf_bytes(&self) -> &Bytes {
        self.leaf.as_ref().expect("the scan is at an entry").bytes()
    }

    #[inline(never)]
    fn advance_to_any(&mut self) -> Result<bool, ReadError> {
        self.current.large_value = None;
        if self.range.is_empty() && !self.refill()? {
            return Ok(false);
        }
        match self.warmth {
            Warmth::Sought => self.warmth = Warmth::AfterFirstEntry,
            Warmth::AfterFirstEntry => self.warm_up(),
            Warmth::Warm => {}
        }
        let leaf = self.leaf.as_ref().expect("the range belongs to a leaf");
        let (index, rest) = split_next(&self.range, self.direction).expect("it was refilled");
        let record = leaf.record(index);
        prefetch_record(&self.upcoming, record.key_range().start);
        if let Value::Overflow(extent) = record.value() {
            self.current.large_value = Some(if self.omits_values {
                self.tree.omitted_value(leaf, index, &extent)?
            } else {
                self.tree.value(&extent)?
            });
        }
        self.current.set(leaf, &record);
        self.range = rest;
        Ok(true)
    }

    /// Loads the rest of the leaf, and the part of the next leaf that the rest will not load.
    fn warm_up(&mut self) {
        let leaf = self.leaf.as_ref().expect("the range belongs to a leaf");
        let rest = leaf.start(self.range.start)..leaf.start(self.range.end);
        prefetch_range(leaf.bytes(), rest.clone());
        self.upcoming = self.find_upcoming().unwrap_or_default();
        prefetch_range(&self.upcoming, 0..rest.start);
        prefetch_range(&self.upcoming, rest.end..self.upcoming.len());
        self.warmth = Warmth::Warm;
    }

    fn find_upcoming(&self) -> Option<Bytes> {
        let (parent, index) = self.path.last().filter(|_| !self.is_last)?;
        let next = match self.direction {
            Direction::Forward => Some(index + 1).filter(|next| *next < parent.count()),
            Direction::Reverse => index.checked_sub(1),
        };
        parent.child(next?).cached_ahead(&self.tree.file)
    }

    /// Moves to the next leaf that has entries to yield. Returns false at the end of the scan.
    #[inline(never)]
    fn refill(&mut self) -> Result<bool, ReadError> {
        while self.range.is_empty() {
            if self.is_last {
                return Ok(false);
            }
            if let Some(start) = self.seek.take() {
                match self.descend(&start) {
                    Ok(leaf) => self.enter(leaf, &start),
                    Err(error) => {
                        self.seek = Some(start);
                        return Err(error);
                    }
                }
                continue;
            }
            let previous = self.leaf.take().expect("a seek or a step found a leaf");
            match self.step(&previous) {
                Ok(leaf) => self.enter(leaf, &Bound::Unbounded),
                Err(error) => {
                    let passed = previous.key(last_index(&previous, self.direction));
                    self.seek = Some(Bound::Excluded(passed.to_bytes()));
                    return Err(error);
                }
            }
        }
        Ok(true)
    }

    /// Finds the leaf in which `start` lies.
    fn descend(&mut self, start: &Bound<Bytes>) -> Result<Option<Node>, ReadError> {
        self.path.clear();
        self.ahead.restart();
        (self.upcoming, self.warmth) = (Bytes::new(), Warmth::Sought);
        let choose = |node: &Node| {
            let index = match start {
                Bound::Included(key) | Bound::Excluded(key) => node.child_index(key),
                Bound::Unbounded => first_index(node, self.direction),
            };
            self.path.push((node.clone(), index));
            index
        };
        self.tree.descend(choose, |child| self.tree.node(child))
    }

    /// Finds the leaf that follows `previous`.
    fn step(&mut self, previous: &Node) -> Result<Option<Node>, ReadError> {
        let direction = self.direction;
        let is_finished = |(node, index): &mut (Node, usize)| *index == last_index(node, direction);
        while self.path.pop_if(is_finished).is_some() {}
        match (self.path.last_mut(), direction) {
            (None, _) => return Ok(None),
            (Some((_, index)), Direction::Forward) => *index += 1,
            (Some((_, index)), Direction::Reverse) => *index -= 1,
        }
        loop {
            let (parent, index) = self.path.last().expect("the path is not empty");
            if parent.level() > 1 {
                let node = self.tree.node(&parent.child(*index))?;
                let index = first_index(&node, direction);
                self.path.push((node, index));
                continue;
            }
            let leaf = if self.upcoming.is_empty() {
                self.ahead.leaf(&self.tree, parent, *index, direction)?
            } else {
                Node::trusted(std::mem::take(&mut self.upcoming))
            };
            let (left, right) = match direction {
                Direction::Forward => (previous, &leaf),
                Direction::Reverse => (&leaf, previous),
            };
            // This also ends the scan of a file in which many references name one leaf.
            if left.key(left.count() - 1).compare(right.key(0)).is_ge() {
                let offset = parent.child(*index).extent.offset();
                return Err(self.tree.file.report(offset, "the leaves do not ascend"));
            }
            return Ok(Some(leaf));
        }
    }

    /// Continues at `start` in `leaf`; ends the scan if there is none.
    fn enter(&mut self, leaf: Option<Node>, start: &Bound<Bytes>) {
        self.is_last = true;
        if let Some(leaf) = &leaf {
            (self.range, self.is_last) = split(leaf, start, &self.limit, self.direction);
            leaf.omitted().clone_into(&mut self.current.joined_key);
        }
        self.leaf = leaf;
        if self.warmth == Warmth::Warm {
            self.upcoming = self.find_upcoming().unwrap_or_default();
        }
    }
}

impl Current {
    #[inline]
    fn set(&mut self, leaf: &Node, record: &Record<'_>) {
        (self.key, self.payload) = (record.key_range(), record.payload_range());
        self.kind = record.kind();
        if !self.joined_key.is_empty() {
            self.join_key(leaf, record.stored_key);
        }
    }

    #[inline(never)]
    fn join_key(&mut self, leaf: &Node, stored_key: &[u8]) -> &[u8] {
        self.joined_key.truncate(leaf.omitted().len());
        self.joined_key.extend_from_slice(stored_key);
        &self.joined_key
    }
}

/// The index of `range` that comes next, and the others.
#[inline]
fn split_next(range: &Range<usize>, direction: Direction) -> Option<(usize, Range<usize>)> {
    let mut rest = range.clone();
    let index = match direction {
        Direction::Forward => rest.next(),
        Direction::Reverse => rest.next_back(),
    };
    Some((index?, rest))
}

/// The indices of `leaf` from `start` to `limit`, and whether any of its keys is beyond `limit`.
fn split(
    leaf: &Node,
    start: &Bound<Bytes>,
    limit: &Bound<Bytes>,
    direction: Direction,
) -> (Range<usize>, bool) {
    let (lower, upper) = match direction {
        Direction::Forward => (start, limit),
        Direction::Reverse => (limit, start),
    };
    let before = |key: &[u8]| leaf.search(key).unwrap_or_else(|index| index);
    let after = |key: &[u8]| leaf.search(key).map_or_else(|index| index, |at| at + 1);
    let first = match lower {
        Bound::Included(key) => before(key),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => 0,
    };
    let end = match upper {
        Bound::Included(key) => after(key),
        Bound::Excluded(key) => before(key),
        Bound::Unbounded => leaf.count(),
    };
    let is_cut = match direction {
        Direction::Forward => end < leaf.count(),
        Direction::Reverse => first > 0,
    };
    (first..end.max(first), is_cut)
}

/// Whether a scan that starts at `bound` yields less than one that starts at `other`.
fn is_further(bound: &Bound<Bytes>, other: &Bound<Bytes>, direction: Direction) -> bool {
    let (Bound::Included(key) | Bound::Excluded(key)) = bound else {
        return false;
    };
    let (Bound::Included(other) | Bound::Excluded(other)) = other else {
        return true;
    };
    if key == other {
        return matches!(bound, Bound::Excluded(_));
    }
    (key > other) == (direction == Direction::Forward)
}

fn first_index(node: &Node, direction: Direction) -> usize {
    node.count() - 1 - last_index(node, direction)
}

fn last_index(node: &Node, direction: Direction) -> usize {
    match direction {
        Direction::Forward => node.count() - 1,
        Direction::Reverse => 0,
    }
}
