//! Scans of a tree, in both directions.

use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::Tree;
use super::node::{Node, Value};
use super::read_ahead::ReadAhead;
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::entries::batch::Change;
use crate::entries::key_range::Bounds;
use crate::tables::stores::StoreCursor;

/// A scan. A call that fails leaves it where it was.
pub(super) struct TreeCursor {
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
    keys: WholeKeys,
    ahead: ReadAhead,
}

/// The keys of a leaf that omits its prefix, rebuilt in one buffer.
#[derive(Default)]
struct WholeKeys {
    bytes: Bytes,
    /// The index in the leaf of the first key.
    first: usize,
    /// The offset of each key in `bytes`, and the end of the last.
    offsets: Vec<usize>,
}

impl StoreCursor for TreeCursor {
    fn next(&mut self) -> Result<Option<(Bytes, Change)>, ReadError> {
        if self.range.is_empty() && !self.refill()? {
            return Ok(None);
        }
        let leaf = self.leaf.as_ref().expect("the range belongs to a leaf");
        let (index, rest) = match self.direction {
            Direction::Forward => (self.range.start, self.range.start + 1..self.range.end),
            Direction::Reverse => (self.range.end - 1, self.range.start..self.range.end - 1),
        };
        let record = leaf.record(index);
        let value = match record.value() {
            Value::Inline(range) => leaf.bytes().slice(range),
            Value::Overflow(extent) => self.tree.value(&extent)?,
        };
        let key = if leaf.omitted().is_empty() {
            leaf.bytes().slice(record.key_range())
        } else {
            self.keys.get(index)
        };
        self.range = rest;
        Ok(Some((key, Change::from_stored(record.kind(), value))))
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
            keys: WholeKeys::default(),
            ahead: ReadAhead::default(),
        }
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
            let leaf = self.ahead.leaf(&self.tree, parent, *index, direction)?;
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
            if !leaf.omitted().is_empty() {
                self.keys.rebuild(leaf, self.range.clone());
            }
        }
        self.leaf = leaf;
    }
}

impl WholeKeys {
    fn rebuild(&mut self, leaf: &Node, range: Range<usize>) {
        self.first = range.start;
        self.offsets.clear();
        self.offsets.reserve(range.len() + 1);
        let mut end = 0;
        self.offsets.push(end);
        for index in range.clone() {
            end += leaf.omitted().len() + leaf.record(index).stored_key.len();
            self.offsets.push(end);
        }
        let mut bytes = Vec::with_capacity(end);
        range.for_each(|index| leaf.key(index).append_to(&mut bytes));
        self.bytes = bytes.into();
    }

    fn get(&self, index: usize) -> Bytes {
        let at = index - self.first;
        self.bytes.slice(self.offsets[at]..self.offsets[at + 1])
    }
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
