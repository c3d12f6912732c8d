//! Background tasks, all of one type: Tokio compiles its task again for each type of future.

use futures_util::FutureExt;

/// Runs `task` on the current runtime.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(task.boxed());
}
