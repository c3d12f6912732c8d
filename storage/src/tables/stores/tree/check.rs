//! Verifies a state: checksums, order, counts, and that each page is either used once or free.

use std::sync::Arc;

use super::Tree;
use super::extent::{CHUNK_BYTES, Extent, FIRST_PAGE, MISMATCH, PAGE, extend_checksum};
use super::node::Value;
use super::space::{OVERLAP, Run, decode_list};
use super::subtree::Subtree;
use crate::base::codec::{index, long};
use crate::base::damage::ReadError;
use crate::disk::check::{Check, CheckStep};
use crate::entries::expiring::TIME_BYTES;

pub(super) struct TreeCheck {
    tree: Arc<Tree>,
    rest: Vec<Subtree>,
    /// The values of the last leaf that are not verified yet, the next one last.
    values: Vec<PartialValue>,
    /// One bit for each page that was found.
    found: Vec<u64>,
    found_count: u64,
    entry_count: u64,
    is_done: bool,
}

struct PartialValue {
    extent: Extent,
    /// The expiry time that its leaf has, unless the first chunk begins with the same.
    unconfirmed_time: Option<[u8; TIME_BYTES]>,
    /// The length and the checksum of the chunks that were read.
    bytes: usize,
    checksum: u32,
}

impl Check for TreeCheck {
    /// After an error, the check begins again.
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError> {
        let mut bytes = 0;
        while !self.is_done && bytes < bytes_max.max(1) {
            bytes += self.verify_next().inspect_err(|_| self.restart())?;
        }
        let is_done = self.is_done;
        Ok(CheckStep { bytes, is_done })
    }

    fn restart(&mut self) {
        *self = Self::new(Arc::clone(&self.tree));
    }
}

impl TreeCheck {
    pub(super) fn new(tree: Arc<Tree>) -> Self {
        Self {
            rest: Subtree::stack(&tree.detail),
            values: Vec::new(),
            found: vec![0; index(tree.detail.page_count.div_ceil(64))],
            found_count: 0,
            entry_count: 0,
            is_done: false,
            tree,
        }
    }

    /// Returns the count of bytes read.
    fn verify_next(&mut self) -> Result<usize, ReadError> {
        if let Some(value) = self.values.pop() {
            self.verify_chunk(value)
        } else if let Some(subtree) = self.rest.pop() {
            self.verify_node(&subtree)
        } else {
            self.verify_totals()
        }
    }

    fn verify_chunk(&mut self, mut value: PartialValue) -> Result<usize, ReadError> {
        let (file, extent) = (&self.tree.file, value.extent);
        let offset = extent.offset() + long(value.bytes);
        let chunk = file.read_once(offset, CHUNK_BYTES.min(extent.bytes - value.bytes))?;
        value
            .unconfirmed_time
            .take_if(|time| value.bytes == 0 && chunk.starts_with(time));
        value.bytes += chunk.len();
        value.checksum = extend_checksum(value.checksum, file, offset, &chunk);
        if value.bytes < extent.bytes {
            self.values.push(value);
        } else if value.checksum != extent.checksum {
            return Err(file.corruption(extent.offset(), MISMATCH));
        } else if value.unconfirmed_time.is_some() {
            let fault = "the value has another expiry time than its leaf says";
            return Err(file.corruption(extent.offset(), fault));
        }
        Ok(chunk.len())
    }

    fn verify_node(&mut self, subtree: &Subtree) -> Result<usize, ReadError> {
        let (file, child) = (&self.tree.file, &subtree.child);
        let node = child.read_once(file, self.tree.detail.page_count)?;
        let entered = subtree.enter(&node, &mut self.rest);
        entered.map_err(|fault| file.corruption(child.extent.offset(), fault))?;
        self.claim(&child.extent)?;
        if node.is_leaf() {
            self.entry_count += long(node.count());
            for index in (0..node.count()).rev() {
                if let Value::Overflow(extent) = node.record(index).value() {
                    self.claim(&extent)?;
                    self.values.push(PartialValue {
                        extent,
                        unconfirmed_time: node.expiry_time(index).copied(),
                        bytes: 0,
                        checksum: 0,
                    });
                }
            }
        }
        Ok(child.extent.bytes)
    }

    fn verify_totals(&mut self) -> Result<usize, ReadError> {
        let tree = Arc::clone(&self.tree);
        let (list, page_count) = (tree.detail.free_list, tree.detail.page_count);
        let mut free = Vec::new();
        if let Some(list) = &list {
            self.claim(list)?;
            free = list.read_once(&tree.file, |bytes| decode_list(&bytes, page_count))?;
        }
        let used_bytes = (FIRST_PAGE + self.found_count) * PAGE;
        free.into_iter().try_for_each(|run| self.mark(run))?;
        let fault = if FIRST_PAGE + self.found_count != page_count {
            "a page is neither used nor free"
        } else if self.entry_count != tree.root.entries {
            "the tree has another count of entries than its root says"
        } else if used_bytes != tree.root.used_bytes {
            "the tree has another size than its root says"
        } else {
            self.is_done = true;
            return Ok(list.map_or(0, |list| list.bytes));
        };
        Err(tree.file.corruption(0, fault))
    }

    fn claim(&mut self, extent: &Extent) -> Result<(), ReadError> {
        if extent.edition > self.tree.root.edition {
            let fault = "the page is newer than the root";
            return Err(self.tree.file.corruption(extent.offset(), fault));
        }
        self.mark(extent.pages())
    }

    fn mark(&mut self, pages: Run) -> Result<(), ReadError> {
        for page in pages {
            let (word, bit) = (&mut self.found[index(page / 64)], 1 << (page % 64));
            if *word & bit != 0 {
                return Err(self.tree.file.corruption(page * PAGE, OVERLAP));
            }
            *word |= bit;
            self.found_count += 1;
        }
        Ok(())
    }
}
