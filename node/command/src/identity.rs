//! Identifies a process by pid and start time, because pids are reused.

use std::io;

use rustix::process::{Pid, Signal};
use serde::{Deserialize, Serialize};

use crate::system;

/// A process and when it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessIdentity {
    /// The process id.
    pub pid: u32,
    /// On Linux, clock ticks since the boot: field 22 of `/proc/PID/stat`. Elsewhere it is only fit
    /// for a test of equality.
    pub started: u64,
}

impl ProcessIdentity {
    /// This process.
    pub fn own() -> io::Result<Self> {
        let pid = std::process::id();
        Self::of(pid)?.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))
    }

    /// The process that now has this pid; `None` if there is none or it is a zombie.
    pub fn of(pid: u32) -> io::Result<Option<Self>> {
        let started = system::processes().started(pid)?;
        Ok(started.map(|started| Self { pid, started }))
    }

    /// Whether the same process still runs.
    pub fn is_alive(self) -> bool {
        matches!(Self::of(self.pid), Ok(Some(now)) if now == self)
    }

    /// Sends a signal if the same process still runs, and says whether it did.
    pub fn signal(self, signal: Signal) -> io::Result<bool> {
        if !self.is_alive() {
            return Ok(false);
        }
        send(self.pid, signal)?;
        Ok(true)
    }
}

/// Signals a child that has not been reaped, so its pid cannot have been reused.
pub fn send(pid: u32, signal: Signal) -> io::Result<()> {
    let pid = i32::try_from(pid)
        .ok()
        .and_then(Pid::from_raw)
        .ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
    Ok(rustix::process::kill_process(pid, signal)?)
}

#[cfg(test)]
mod tests;
