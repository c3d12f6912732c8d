//! One connection's view of the access table, which wakes the connection when the table changes.

use std::sync::Arc;
use std::task::{Context, Poll};

use kelp_state::access::AccessTable;
use tokio::sync::watch;

use super::when_woken::WhenWoken;

/// Invariant: `change` waits for a table after the one that was taken last.
/// Test: `a_table_is_a_change_only_until_it_is_taken`.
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

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_table_is_a_change_only_until_it_is_taken() {
        let (sender, receiver) = watch::channel(Arc::default());
        let (mut tables, context) = (
            TableWatch::new(receiver),
            Context::from_waker(Waker::noop()),
        );
        for _ in 0..3 {
            assert!(tables.poll(&context).is_pending());
            sender.send_replace(Arc::default());
            assert!(tables.poll(&context).is_ready());
            assert!(tables.change.as_mut().unwrap().poll().is_ready());
            tables.take();
            assert!(tables.change.is_none());
        }
    }
}
