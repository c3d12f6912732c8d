//! Ctrl-C and SIGTERM handling, for commands that report their progress before they exit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kelp_seams::{SystemClock, ThreadExecutor, blocking};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::mode::Mode;
use crate::{Exit, Failure};

/// How many [`Interruption`]s exist.
static COUNT: AtomicUsize = AtomicUsize::new(0);

/// Receives SIGINT and SIGTERM from its creation on.
///
/// A handler stays for the life of the process. So a shell gets none for the signals that must end
/// it: SIGTERM, and with piped input also SIGINT.
pub struct Interruption {
    interrupt: Option<Signal>,
    terminate: Option<Signal>,
}

impl Interruption {
    /// Installs the handlers, so that the signals no longer kill the process.
    pub fn new() -> Result<Self, Failure> {
        let mode = Mode::current();
        let interrupt = (mode != Mode::Script).then(|| listen(SignalKind::interrupt()));
        let terminate = (mode == Mode::Command).then(|| listen(SignalKind::terminate()));
        let (interrupt, terminate) = (interrupt.transpose()?, terminate.transpose()?);
        COUNT.fetch_add(1, Ordering::Relaxed);
        Ok(Self {
            interrupt,
            terminate,
        })
    }

    /// Waits for either signal.
    pub async fn next(&mut self) -> Failure {
        let receive = async |signal: &mut Option<Signal>| match signal {
            Some(signal) => signal.recv().await,
            None => std::future::pending().await,
        };
        tokio::select! {
            _ = receive(&mut self.interrupt) => interrupted(),
            _ = receive(&mut self.terminate) => Failure::new(Exit::Terminated, "ended by SIGTERM"),
        }
    }
}

impl Drop for Interruption {
    fn drop(&mut self) {
        COUNT.fetch_sub(1, Ordering::Relaxed);
    }
}

/// At the shell's prompt, Ctrl-C cancels `work`, unless that has an [`Interruption`] of its own.
pub(crate) async fn cancellable<T>(
    mut work: impl Future<Output = Result<T, Failure>> + Unpin,
) -> Result<T, Failure> {
    if Mode::current() != Mode::Prompt {
        return work.await;
    }
    let mut interrupt = listen(SignalKind::interrupt())?;
    loop {
        tokio::select! {
            biased;
            _ = interrupt.recv() => if COUNT.load(Ordering::Relaxed) == 0 {
                return Err(interrupted());
            },
            ended = &mut work => return ended,
        }
    }
}

/// At the shell's prompt, takes over SIGINT, and drops one that came after the last command ended.
pub fn prepare_command() -> Result<(), Failure> {
    if Mode::current() != Mode::Prompt {
        return Ok(());
    }
    // A runtime delivers pending signals when it polls for events, which a yield makes it do.
    let drained = super::block_on(async {
        tokio::task::yield_now().await;
        Ok(())
    });
    match drained {
        Err(failure) if failure.exit == Exit::Interrupted => Ok(()),
        other => other,
    }
}

/// The failure of a command that Ctrl-C has stopped.
pub fn interrupted() -> Failure {
    Failure::new(Exit::Interrupted, "interrupted")
}

fn listen(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::refused(format!("no signals: {error}")))
}

/// Threads for blocking work, such as writing to a full pipe, so that signals are still handled.
pub struct BlockingPool(ThreadExecutor);

impl Default for BlockingPool {
    fn default() -> Self {
        Self(ThreadExecutor::new(Arc::new(SystemClock::new())))
    }
}

impl BlockingPool {
    /// Runs `work` on another thread and waits for it.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let done = blocking(&self.0, work).await;
        done.map_err(|error| Failure::caused(Exit::Refused, &error))
    }
}
