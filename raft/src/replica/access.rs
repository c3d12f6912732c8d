//! The access table and the audit records of a replica.

use std::sync::Arc;
use std::time::Duration;

use kelp_redis::acl::ScriptRefusal;
use kelp_state::access::AccessTable;

use tokio::sync::watch;

use super::Raft;

impl Raft {
    /// The applied access table. A change is published before a read can wait for its entry, and
    /// before its writer is answered.
    pub fn access(&self) -> watch::Receiver<Arc<AccessTable>> {
        self.inner.published.access_table.subscribe()
    }

    /// The number of the next audit record. A view that is taken later has all earlier ones.
    pub fn audit_end(&self) -> watch::Receiver<u64> {
        self.inner.published.audit_end.subscribe()
    }

    /// Sets the function that receives the refusals within the scripts that this node has proposed.
    /// It runs on the applier's thread, and must not block.
    pub fn on_script_refusal(&self, listener: impl Fn(&ScriptRefusal) + Send + 'static) {
        *self.inner.published.on_script_refusal.lock() = Some(Box::new(listener));
    }

    /// The applied feature version.
    pub fn features(&self) -> u32 {
        self.inner.progress.borrow().features
    }

    /// Whether the state has reached [`RaftOptions::serves_from`](crate::RaftOptions::serves_from).
    /// Until then no read gets a view. It never becomes false again.
    pub fn serves(&self) -> bool {
        self.features() >= self.inner.serves_from
    }

    /// Waits until the replica serves. Returns false if it has stopped before.
    pub async fn wait_until_serving(&self) -> bool {
        let mut progress = self.inner.progress.clone();
        let raised = progress.wait_for(|progress| progress.features >= self.inner.serves_from);
        raised.await.is_ok()
    }

    /// Waits up to `deadline` for a feature version, and returns whether it came.
    pub async fn wait_for_features(&self, version: u32, deadline: Duration) -> bool {
        let mut progress = self.inner.progress.clone();
        let raised = progress.wait_for(|progress| progress.features >= version);
        matches!(tokio::time::timeout(deadline, raised).await, Ok(Ok(_)))
    }
}
