//! The signals that end or wake the supervisor.

use std::io;

use kelp_command::{Exit, Failure, interruption};
use tokio::signal::unix::{self, SignalKind};

/// The signals that the supervisor handles.
pub(crate) struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: unix::Signal,
    child: unix::Signal,
    control: unix::Signal,
}

/// The meaning of a received signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// Stop all nodes and exit with this code.
    End(Exit),
    /// A child may have exited.
    Child,
    /// A request may have come.
    Control,
}

impl Signals {
    /// Installs the signal handlers.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
            hangup: unix::signal(SignalKind::hangup())?,
            child: unix::signal(SignalKind::child())?,
            control: unix::signal(SignalKind::user_defined1())?,
        })
    }

    /// Waits for a signal that asks to exit, in a command that it leaves unfinished. Cancel-safe.
    pub(crate) async fn interruption(&mut self) -> Failure {
        loop {
            if let Event::End(exit) = self.next().await {
                return Self::failure_of(exit);
            }
        }
    }

    /// The failure of a command that [`Event::End`] leaves unfinished.
    pub(crate) fn failure_of(exit: Exit) -> Failure {
        match exit {
            Exit::Interrupted => interruption::interrupted(),
            _ => Failure::new(Exit::Terminated, "ended by a signal"),
        }
    }

    /// Waits for the next signal. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Event {
        tokio::select! {
            _ = self.interrupt.recv() => Event::End(Exit::Interrupted),
            _ = self.terminate.recv() => Event::End(Exit::Done),
            _ = self.hangup.recv() => Event::End(Exit::Done),
            _ = self.child.recv() => Event::Child,
            _ = self.control.recv() => Event::Control,
        }
    }
}
