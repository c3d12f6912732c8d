//! One connection's view of the access table, which wakes the connection when the table changes.

use std::sync::Arc;
use std::task::{Context, Poll};

use kelp_raft::access::AccessTable;
use tokio::sync::watch;

use super::when_woken::WhenWoken;

/// Invariant: `change` waits for a table after the one that was taken last.
pub(super) struct TableWatch {
    tables: watch::Receiver<Arc<AccessTable>>,
    /// Holds the task's waker until the table changes.
    change: Option<WhenWoken>,
}

impl TableWatch {
    pub(super) fn new(tables: watch::Receiver<Arc<AccessTable>>) -> Self {
        let change = None;
        Self { tables, change }
    }

    /// The newest table, which does not count as taken.
    pub(super) fn peek(&self) -> watch::Ref<'_, Arc<AccessTable>> {
        self.tables.borrow()
    }

    /// The newest table. Only a later one is a change.
    pub(super) fn take(&mut self) -> Arc<AccessTable> {
        let table = Arc::clone(&self.tables.borrow_and_update());
        // That wait was for the table just taken, and would report it as a change again.
        self.change = None;
        table
    }

    #[inline]
    pub(super) fn has_changed(&self) -> bool {
        self.tables.has_changed().unwrap_or(false)
    }

    /// Ready when there is a table that was not taken.
    #[inline]
    pub(super) fn poll(&mut self, context: &Context<'_>) -> Poll<()> {
        if self.has_changed() {
            return Poll::Ready(());
        }
        // The clone has seen the same table as `tables`, so a change since the check above still
        // ends the wait.
        let change = self.change.get_or_insert_with(|| {
            let mut tables = self.tables.clone();
            let changed = async move {
                if tables.changed().await.is_err() {
                    // The node stops, and its table stays as it is.
                    std::future::pending::<()>().await;
                }
            };
            WhenWoken::new(changed, context)
        });
        let changed = change.poll();
        self.change.take_if(|_| changed.is_ready());
        changed
    }
}
