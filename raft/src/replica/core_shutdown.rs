//! Stops openraft's core, also if the caller stops waiting.
//!
//! `openraft::Raft::shutdown` is not cancel-safe. If it is dropped while it waits for the core, the
//! core's result is never stored, and every later call panics (`get_core_stop_error` in its source).

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;

use crate::snapshot::state_machine::OpenRaft;

/// Returns once the core has stopped. Cancel-safe.
pub(super) async fn stop_core(raft: OpenRaft) {
    let shutdown = async move {
        if let Err(error) = raft.shutdown().await {
            tracing::error!(%error, "raft core did not end cleanly");
        }
    };
    let mut unfinished = Unfinished(Some(shutdown.boxed()));
    if let Some(shutdown) = &mut unfinished.0 {
        shutdown.await;
    }
    unfinished.0 = None;
}

/// A shutdown that continues on a task of its own when it is dropped. The task ends with the core.
struct Unfinished(Option<BoxFuture<'static, ()>>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        // Without a runtime there is no core and no later call.
        if let (Some(shutdown), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(shutdown);
        }
    }
}
