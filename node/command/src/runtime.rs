//! The runtime of a client command. At the shell's prompt, Ctrl-C cancels what runs on it.

use tokio::runtime::Builder;

use crate::{Failure, interruption};

/// Runs `work` to its end, or until Ctrl-C cancels it. This thread serves all its connections, and
/// they are closed afterwards.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::refused(format!("cannot start: {error}")))?;
    let result = runtime.block_on(interruption::cancellable(Box::pin(work)));
    // Dropping the runtime would wait for a name lookup that hangs.
    runtime.shutdown_background();
    result
}
