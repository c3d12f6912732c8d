//! What depends on the kind of a keyspace.

use super::Keyspace;
use crate::base::error::StorageError;
use crate::base::kind::KeyspaceKind;
use crate::entries::batch::{Action, Lent, Operations, WriteBatch};

impl Keyspace {
    /// The kind that the keyspace was created with.
    pub fn kind(&self) -> KeyspaceKind {
        self.shared.kind
    }

    /// Refuses a range delete in a keyspace without order.
    pub(super) fn check_operations(&self, batch: &WriteBatch) -> Result<(), StorageError> {
        let is_range = |operation: Lent<'_>| operation.action == Action::DeleteRange;
        let kind = self.kind();
        if kind == KeyspaceKind::Hash && batch.split().1.any(is_range) {
            let operation = "range deletes";
            return Err(StorageError::Unsupported { kind, operation });
        }
        Ok(())
    }

    /// The disk space that puts can use without making a file longer.
    pub(super) fn reusable_bytes(&self) -> u64 {
        let sources = self.sources();
        sources
            .version()
            .store()
            .map_or(0, |store| store.free_bytes())
    }

    /// Asks for a rewrite of the store, if that is still worthwhile then.
    pub(crate) fn want_rewrite(&self) {
        self.shared.control.notices().rewrites.add(self);
        self.notify_rewriter();
    }

    pub(crate) fn notify_rewriter(&self) {
        self.shared.control.notify_rewriter();
    }
}
