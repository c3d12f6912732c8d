//! Shutdown triggers: signals, and the exit of the parent process.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use kelp_command::Exit;
use tokio::net::unix::pipe;
use tokio::signal::unix::{self, SignalKind};

/// The shorter grace period once the supervisor is gone: a leadership transfer is not needed.
pub(crate) const ORPHAN_GRACE: Duration = Duration::from_millis(500);

/// Waits for a shutdown trigger.
pub(crate) struct Shutdown {
    terminate: unix::Signal,
    interrupt: unix::Signal,
    parent: Option<pipe::Receiver>,
}

/// The reason for a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShutdownCause {
    Terminated,
    Interrupted,
    ParentGone,
}

impl ShutdownCause {
    pub(crate) fn exit(self) -> Exit {
        match self {
            Self::Terminated | Self::ParentGone => Exit::Done,
            Self::Interrupted => Exit::Interrupted,
        }
    }

    pub(crate) fn grace(self, wanted: Duration) -> Duration {
        match self {
            Self::Terminated | Self::Interrupted => wanted,
            Self::ParentGone => wanted.min(ORPHAN_GRACE),
        }
    }
}

/// Signals commonly sent to reload, reopen logs or dump state. They must not kill the node.
const HARMLESS: [SignalKind; 3] = [
    SignalKind::hangup(),
    SignalKind::user_defined1(),
    SignalKind::user_defined2(),
];

impl Shutdown {
    pub(crate) fn new(has_parent: bool) -> io::Result<Self> {
        for kind in HARMLESS {
            // tokio keeps the handler installed after the receiver is dropped.
            drop(unix::signal(kind)?);
        }
        let parent = if has_parent {
            let input = io::stdin().as_fd().try_clone_to_owned()?;
            Some(pipe::Receiver::from_owned_fd(input)?)
        } else {
            None
        };
        Ok(Self {
            terminate: unix::signal(SignalKind::terminate())?,
            interrupt: unix::signal(SignalKind::interrupt())?,
            parent,
        })
    }

    /// Cancel-safe.
    pub(crate) async fn next(&mut self) -> ShutdownCause {
        let parent = self.parent.as_ref();
        let parent_gone = async {
            match parent {
                Some(pipe) => closed(pipe).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => ShutdownCause::Terminated,
            _ = self.interrupt.recv() => ShutdownCause::Interrupted,
            () = parent_gone => ShutdownCause::ParentGone,
        }
    }

    pub(crate) async fn signal(&mut self) -> ShutdownCause {
        tokio::select! {
            _ = self.terminate.recv() => ShutdownCause::Terminated,
            _ = self.interrupt.recv() => ShutdownCause::Interrupted,
        }
    }
}

/// Waits until the other end of the pipe closes, discarding any data.
async fn closed(pipe: &pipe::Receiver) {
    let mut bytes = [0; 64];
    loop {
        if pipe.readable().await.is_err() {
            return;
        }
        match pipe.try_read(&mut bytes) {
            Ok(0) => return,
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return,
            Ok(_) | Err(_) => {}
        }
    }
}
