//! What the tests of the tree store share.

mod costs;
mod faults;
mod format;
mod model;

use super::subtree::Subtree;
use super::*;
use crate::base::codec::long;
use crate::tables::stores::StoreKind;
use crate::tables::stores::testing::{Fixture, Model, check, scan};

const LARGE_CACHE: u64 = 16 << 20;

fn empty_tree(cache_bytes: u64) -> Fixture {
    Fixture::new(StoreKind::Tree, cache_bytes)
}

impl Fixture {
    fn verify(&self) {
        verify(&self.state, &self.model);
        self.file.check_header(self.root().file_bytes).unwrap();
    }

    fn detail(&self) -> Detail {
        Detail::decode(&self.file, &self.root()).unwrap()
    }

    /// All nodes, each before its children.
    fn nodes(&self) -> Vec<(Subtree, Node)> {
        let detail = self.detail();
        let (mut rest, mut nodes) = (Subtree::stack(&detail), Vec::new());
        while let Some(subtree) = rest.pop() {
            let node = subtree.child.read(&self.file, detail.page_count).unwrap();
            subtree.enter(&node, &mut rest).unwrap();
            nodes.push((subtree, node));
        }
        nodes
    }
}

fn verify(state: &Arc<dyn State>, model: &Model) {
    check(state).unwrap();
    assert_eq!(state.root().entries, long(model.len()));
    let found = scan(state, Direction::Forward).unwrap();
    assert!(found.iter().map(|(key, value)| (key, value)).eq(model));
}

/// A key of 16 bytes.
fn key(number: usize) -> Bytes {
    format!("{number:016}").into()
}

/// A value of `bytes` bytes that differs with `seed`.
fn value(seed: usize, bytes: usize) -> Bytes {
    let pattern = format!("{seed}.");
    let mut value = pattern.repeat(bytes / pattern.len() + 1).into_bytes();
    value.truncate(bytes);
    value.into()
}

fn puts(numbers: impl IntoIterator<Item = usize>, round: usize, bytes: usize) -> Model {
    let put = |number| (key(number), Change::Put(value(number + round, bytes)));
    numbers.into_iter().map(put).collect()
}
