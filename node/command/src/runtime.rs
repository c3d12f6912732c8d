//! The runtime of a client command. At the shell's prompt, Ctrl-C cancels what runs on it.

use tokio::runtime::{Builder, Runtime};

use crate::{Exit, Failure, interruption};

/// Dropping it closes all connections, and does not wait for a name lookup that hangs.
pub struct ClientRuntime(Option<Runtime>);

/// A runtime for commands that talk to a cluster. One thread serves all their connections.
pub fn client_runtime() -> Result<ClientRuntime, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::new(Exit::Refused, format!("cannot start: {error}")))?;
    Ok(ClientRuntime(Some(runtime)))
}

impl ClientRuntime {
    /// Runs `work` to its end, or until Ctrl-C cancels it.
    pub fn block_on<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let runtime = self.0.as_ref().expect("only the drop takes it");
        runtime.block_on(interruption::cancellable(Box::pin(work)))
    }
}

impl Drop for ClientRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
