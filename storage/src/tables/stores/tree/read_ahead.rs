//! Reads the next leaves of a long scan in one call, if they are near each other in the file.

use bytes::Bytes;

use super::Tree;
use super::extent::{Child, PAGE};
use super::node::Node;
use crate::base::codec::{index, long};
use crate::base::damage::ReadError;
use crate::base::direction::Direction;

/// Longer reads are no faster.
const WINDOW_BYTES_MAX: u64 = 256 << 10;

#[derive(Default)]
pub(super) struct ReadAhead {
    /// The count of leaves asked for since the last seek. No more than these are read ahead, so a
    /// short scan reads little that it does not need.
    leaf_count: usize,
    /// Unverified bytes from `offset` of the file. The state is pinned, so its leaves in them do
    /// not change.
    window: Bytes,
    offset: u64,
}

impl ReadAhead {
    pub(super) fn restart(&mut self) {
        self.leaf_count = 0;
    }

    /// The leaf at `index` of `parent`.
    pub(super) fn leaf(
        &mut self,
        tree: &Tree,
        parent: &Node,
        index: usize,
        direction: Direction,
    ) -> Result<Node, ReadError> {
        self.leaf_count += 1;
        let child = parent.child(index);
        if let Some(leaf) = child.cached(&tree.file) {
            return Ok(leaf);
        }
        if self.bytes_of(&child).is_none() {
            let following = (1..self.leaf_count).map_while(|distance| match direction {
                Direction::Forward => Some(index + distance).filter(|at| *at < parent.count()),
                Direction::Reverse => index.checked_sub(distance),
            });
            self.fill(tree, &child, following.map(|at| parent.child(at)));
        }
        // After any failure the leaf is read by itself, which reports damage in the right place.
        match self.decode(tree, &child) {
            Some(leaf) => {
                child.cache(&tree.file, leaf.bytes().clone());
                Ok(leaf)
            }
            None => tree.read_and_cache(&child),
        }
    }

    /// Reads `first` and the leaves after it, as long as they are half of what is read.
    fn fill(&mut self, tree: &Tree, first: &Child, following: impl Iterator<Item = Child>) {
        let mut span = first.extent.pages();
        let mut wanted = span.end - span.start;
        for pages in following.map(|child| child.extent.pages()) {
            wanted += pages.end - pages.start;
            let wider = span.start.min(pages.start)..span.end.max(pages.end);
            if wider.end - wider.start > (2 * wanted).min(WINDOW_BYTES_MAX / PAGE) {
                break;
            }
            span = wider;
        }
        if span != first.extent.pages() {
            self.offset = span.start * PAGE;
            let length = index((span.end - span.start) * PAGE);
            self.window = tree.file.read_once(self.offset, length).unwrap_or_default();
        }
    }

    fn bytes_of(&self, child: &Child) -> Option<&[u8]> {
        let start = child.extent.offset().checked_sub(self.offset)?;
        let end = start + long(child.extent.bytes);
        (end <= long(self.window.len())).then(|| &self.window[index(start)..index(end)])
    }

    /// Copies the leaf, so that neither the cache nor an entry keeps the whole window alive.
    fn decode(&self, tree: &Tree, child: &Child) -> Option<Node> {
        let bytes = Bytes::copy_from_slice(self.bytes_of(child)?);
        let bytes = child.extent.verify(&tree.file, bytes).ok()?;
        Node::decode(bytes, child, tree.detail.page_count).ok()
    }
}
