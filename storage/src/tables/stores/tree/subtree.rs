//! The walk over a tree in key order that updates, checks and salvage share.

use bytes::Bytes;

use super::extent::{Child, Detail};
use super::node::{Key, Node};

/// A node that is not read yet, and the keys that it may hold.
#[derive(Clone, Debug)]
pub(super) struct Subtree {
    pub(super) child: Child,
    /// Inclusive.
    pub(super) lower: Bytes,
    /// Exclusive; none at the end of the tree.
    pub(super) upper: Option<Bytes>,
}

impl Subtree {
    /// The start of a walk: a stack of subtrees, with the next one on top.
    pub(super) fn stack(detail: &Detail) -> Vec<Self> {
        let whole = detail.top.map(|child| Self {
            child,
            lower: Bytes::new(),
            upper: None,
        });
        whole.into_iter().collect()
    }

    /// Verifies that the keys of `node` belong here, and pushes its children on `stack`. The ranges
    /// of subtrees are disjoint, so a walk ends soon even if many references name one node.
    pub(super) fn enter(&self, node: &Node, stack: &mut Vec<Self>) -> Result<(), &'static str> {
        if !self.admits(node) {
            return Err("the keys of the node are outside the range that its parent gives");
        }
        if node.is_leaf() {
            return Ok(());
        }
        let mut upper = self.upper.clone();
        for index in (0..node.count()).rev() {
            let lower = match index {
                0 => self.lower.clone(),
                _ => node.key(index).to_bytes(),
            };
            stack.push(Self {
                child: node.child(index),
                upper: upper.replace(lower.clone()),
                lower,
            });
        }
        Ok(())
    }

    fn admits(&self, node: &Node) -> bool {
        if node.count() == node.first_keyed() {
            return true;
        }
        let (first, last) = (node.key(node.first_keyed()), node.key(node.count() - 1));
        let order = first.compare(Key::whole(&self.lower));
        let upper = self.upper.as_deref();
        (order.is_gt() || order.is_eq() && node.is_leaf())
            && upper.is_none_or(|upper| last.compare(Key::whole(upper)).is_lt())
    }
}
