//! Merges sorted sources of versions into one sorted sequence.

use bytes::Bytes;

use crate::entries::internal_key::Trailer;
use crate::entries::loser_tree::LoserTree;

/// A sorted sequence of versions, walked forward.
pub(super) trait Source {
    type Error;

    /// The current version, or `None` at the end.
    fn entry(&self) -> Option<(&[u8], Trailer)>;

    /// The value of that version; none at the end.
    fn value(&self) -> Option<Bytes>;

    /// Goes to the next version.
    fn advance(&mut self) -> Result<(), Self::Error>;
}

/// Yields all versions in key order. For equal keys, newer sources come first, regardless of
/// sequence numbers, which ingested data lacks.
pub(super) struct Merge<S> {
    sources: Vec<S>,
    tree: LoserTree,
}

impl<S: Source> Merge<S> {
    /// `sources` must be positioned at their first versions, newest source first.
    pub(super) fn new(sources: Vec<S>) -> Self {
        let tree = LoserTree::new(sources.len(), |left, right| {
            comes_first(&sources, left, right)
        });
        Self { sources, tree }
    }

    /// The source with the next version, or `None` at the end.
    pub(super) fn head(&self) -> Option<&S> {
        let source = &self.sources[self.tree.winner()?];
        source.entry().is_some().then_some(source)
    }

    pub(super) fn sources(&self) -> &[S] {
        &self.sources
    }

    pub(super) fn advance(&mut self) -> Result<(), S::Error> {
        let Some(winner) = self.tree.winner() else {
            return Ok(());
        };
        self.sources[winner].advance()?;
        let sources = &self.sources;
        self.tree
            .replay(|left, right| comes_first(sources, left, right));
        Ok(())
    }
}

fn comes_first<S: Source>(sources: &[S], left: usize, right: usize) -> bool {
    match (sources[left].entry(), sources[right].entry()) {
        (Some((one, _)), Some((other, _))) => one.cmp(other).then(left.cmp(&right)).is_lt(),
        (None, None) => left < right,
        (one, None) => one.is_some(),
        (None, Some(_)) => false,
    }
}
