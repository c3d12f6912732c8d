//! Ctrl-C and SIGTERM handling, for commands that report their progress before they exit.

use std::sync::Arc;

use kelp_seams::{SystemClock, ThreadExecutor, blocking};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::Exit;
use super::Failure;

/// Receives SIGINT and SIGTERM from its creation on.
pub(crate) struct Interruption {
    interrupt: Signal,
    terminate: Signal,
}

impl Interruption {
    /// Installs the handlers, so that the signals no longer kill the process.
    pub(crate) fn new() -> Result<Self, Failure> {
        let listen = |kind| {
            signal(kind)
                .map_err(|error| Failure::new(Exit::Refused, format!("no signals: {error}")))
        };
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for either signal.
    pub(crate) async fn next(&mut self) -> Failure {
        tokio::select! {
            _ = self.interrupt.recv() => Failure::new(Exit::Interrupted, "interrupted"),
            _ = self.terminate.recv() => Failure::new(Exit::Terminated, "ended by SIGTERM"),
        }
    }
}

/// Threads for blocking work, such as writing to a full pipe, so that signals are still handled.
pub(crate) struct BlockingPool(ThreadExecutor);

impl BlockingPool {
    pub(crate) fn new() -> Self {
        Self(ThreadExecutor::new(Arc::new(SystemClock::new())))
    }

    /// Runs `work` on another thread and waits for it.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let done = blocking(&self.0, work).await;
        done.map_err(|error| Failure::caused(Exit::Refused, &error))
    }
}
