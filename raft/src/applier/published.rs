//! The access state that the applier shares with the ports.

use std::sync::Arc;

use kelp_state::EntryApplier;
use kelp_state::access::AccessTable;

use tokio::sync::watch;

/// Channels that change only with their value, because every connection waits on the table.
#[derive(Default)]
pub(crate) struct PublishedAccess {
    pub(crate) table: watch::Sender<Arc<AccessTable>>,
    pub(crate) audit_end: watch::Sender<u64>,
}

impl PublishedAccess {
    /// Call it before a batch becomes visible, so that no view is newer than the table.
    pub(super) fn publish_table(&self, entries: &EntryApplier) {
        if !Arc::ptr_eq(&self.table.borrow(), entries.access()) {
            self.table.send_replace(Arc::clone(entries.access()));
        }
    }

    /// Call it after a batch has become visible.
    pub(super) fn publish_audit_end(&self, entries: &EntryApplier) {
        if *self.audit_end.borrow() != entries.audit_end() {
            self.audit_end.send_replace(entries.audit_end());
        }
    }
}
