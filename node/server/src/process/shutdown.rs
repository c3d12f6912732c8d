//! Shutdown triggers: signals, and the exit of the parent process.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use kelp_command::Exit;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::signal::unix::{self, SignalKind};
use tokio::task::JoinHandle;

use super::faults::Switch;

/// Several times the longest order of a supervisor.
const LINE_BYTES_MAX: u64 = 4 << 10;

/// The shorter grace period once the supervisor is gone: a leadership transfer is not needed.
pub(crate) const ORPHAN_GRACE: Duration = Duration::from_millis(500);

/// Waits for a shutdown trigger.
pub(crate) struct Shutdown {
    terminate: unix::Signal,
    interrupt: unix::Signal,
    /// Reads the pipe from the parent, and ends with it.
    parent: Option<JoinHandle<()>>,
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
    pub(crate) fn new(has_parent: bool, switch: Option<Switch>) -> io::Result<Self> {
        for kind in HARMLESS {
            // tokio keeps the handler installed after the receiver is dropped.
            drop(unix::signal(kind)?);
        }
        let parent = if has_parent {
            let input = io::stdin().as_fd().try_clone_to_owned()?;
            let pipe = pipe::Receiver::from_owned_fd(input)?;
            Some(tokio::spawn(read_orders(pipe, switch)))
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
        let parent = self.parent.as_mut();
        let parent_gone = async {
            match parent {
                Some(reader) if reader.is_finished() => {}
                Some(reader) => drop(reader.await),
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

/// Reads until the other end of the pipe closes. Without a switch the data is discarded.
async fn read_orders(pipe: pipe::Receiver, switch: Option<Switch>) {
    let (mut pipe, mut line) = (BufReader::new(pipe), Vec::new());
    while let Ok(1..) = (&mut pipe)
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
        .await
    {
        if let Some(switch) = &switch {
            switch.obey(&line);
        }
        line.clear();
    }
}
