//! The invariants of a shard that a split has made.

use kelp_state::LogIndex;

use super::Invariants;

impl Invariants {
    /// A checker for a child, whose log continues this one after the entry `suspend`.
    #[must_use]
    pub(crate) fn child(&self, suspend: LogIndex) -> Self {
        let mut child = Self::new(self.trace.clone());
        let entries = self.committed.iter();
        for entry in entries.take_while(|entry| entry.position.index <= suspend) {
            child.committed.push(entry.clone());
        }
        // The parent's majority holds these entries while the new nodes convert one by one.
        let end = child.committed.end().get();
        for node in self.nodes.keys() {
            child.nodes.entry(*node).or_default().dies(Some(end));
        }
        child
    }
}
