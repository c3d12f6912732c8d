//! One node as a child process.

use std::io;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};

use kelp_command::{files, identity, system};
use kelp_server::process::faults::Faults;
use rustix::io::Errno;
use rustix::process::Signal;
use serde::Serialize;
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};

/// Environment variables that would conflict with the supervisor's arguments, or between nodes.
const VARIABLES_WITHHELD: [&str; 8] = [
    "KELP_CONFIG",
    "KELP_JOIN",
    "KELP_MEMBER",
    "KELP_RESP_ANNOUNCE",
    "KELP_RESP_CLUSTER_ANNOUNCE",
    "KELP_RESP_SENTINEL",
    "KELP_RESP_SENTINEL_ANNOUNCE",
    "KELP_RESP_SOCKET",
];

/// A node that this process starts, signals and waits for.
///
/// Invariant: `child` is cleared when it is reaped, so its pid never belongs to another process.
pub(crate) struct NodeProcess {
    pub(crate) id: u16,
    /// The arguments of `kelp start`.
    pub(crate) arguments: Vec<String>,
    /// The file for its standard output and error.
    pub(crate) log: PathBuf,
    child: Option<Child>,
    /// The state while there is a child.
    state: ProcessState,
    /// They last through a restart.
    faults: Faults,
}

/// What the supervisor has last done to a process. Signals from others do not change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ProcessState {
    Running,
    Halted,
    Stopping,
    Down,
}

impl NodeProcess {
    /// A node that does not run yet.
    pub(crate) fn new(id: u16, arguments: Vec<String>, log: PathBuf) -> Self {
        Self {
            id,
            arguments,
            log,
            child: None,
            state: ProcessState::Down,
            faults: Faults::default(),
        }
    }

    /// `None` unless the process is running.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    pub(crate) fn state(&self) -> ProcessState {
        self.pid().map_or(ProcessState::Down, |_| self.state)
    }

    /// Starts the process unless it is running. Its standard input is a pipe that closes when the
    /// supervisor exits. It has its own process group, so Ctrl-C reaches only the supervisor.
    #[expect(
        clippy::disallowed_methods,
        reason = "the development supervisor starts nodes as child processes"
    )]
    pub(crate) fn start(&mut self) -> io::Result<()> {
        if self.child.is_some() {
            return Ok(());
        }
        let log = files::append(&self.log)?;
        let mut command = Command::new(system::processes().this_program()?);
        command
            .arg0("kelp")
            .arg("start")
            .arg("--parent")
            .arg(std::process::id().to_string())
            .args(&self.arguments)
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true);
        for variable in VARIABLES_WITHHELD {
            command.env_remove(variable);
        }
        self.child = Some(command.spawn()?);
        self.state = ProcessState::Running;
        if self.faults == Faults::default() {
            return Ok(());
        }
        self.send_faults()
    }

    /// Replaces the faults of the node's links and clock.
    pub(crate) fn set_faults(&mut self, faults: Faults) -> io::Result<()> {
        if std::mem::replace(&mut self.faults, faults) == self.faults {
            return Ok(());
        }
        self.send_faults()
    }

    /// The pipe does not block, and is full only after a hundred orders to a halted node.
    fn send_faults(&self) -> io::Result<()> {
        let Some(pipe) = self.child.as_ref().and_then(|child| child.stdin.as_ref()) else {
            return Ok(());
        };
        match rustix::io::write(pipe, self.faults.to_line().as_bytes()) {
            // A node that has just ended gets them at its next start.
            Ok(_) | Err(Errno::PIPE) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends a signal if the process runs.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        match self.pid() {
            Some(pid) => identity::send(pid, signal),
            None => Ok(()),
        }
    }

    /// Suspends the process. Its sockets stay open, as those of a host that hangs.
    pub(crate) fn halt(&mut self) -> io::Result<()> {
        self.state = ProcessState::Halted;
        self.signal(Signal::STOP)
    }

    pub(crate) fn resume(&mut self) -> io::Result<()> {
        self.state = ProcessState::Running;
        self.signal(Signal::CONT)
    }

    /// Closes the child's pipe, which makes it exit as if its parent had died.
    pub(crate) fn release(&mut self) {
        if let Some(child) = &mut self.child {
            drop(child.stdin.take());
        }
        // A halted process must run to notice that. One that does not is killed at the deadline.
        drop(self.signal(Signal::CONT));
    }

    /// Returns the exit status once, if the process has exited.
    pub(crate) fn poll_exit(&mut self) -> io::Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else {
            return Ok(None);
        };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }

    /// Waits for the process to exit, killing it at `deadline`.
    pub(crate) async fn wait_or_kill(&mut self, deadline: Instant) -> io::Result<()> {
        let Some(child) = &mut self.child else {
            return Ok(());
        };
        // `wait` would close the pipe, and the node would take that for the end of its supervisor.
        let _pipe = child.stdin.take();
        if timeout_at(deadline, child.wait()).await.is_err() {
            child.kill().await?;
        }
        self.child = None;
        Ok(())
    }

    /// Asks the process to stop gracefully, for which a halted one must run again.
    pub(crate) fn request_stop(&mut self) -> io::Result<()> {
        self.state = ProcessState::Stopping;
        self.signal(Signal::TERM)?;
        self.signal(Signal::CONT)
    }

    pub(crate) async fn kill(&mut self) -> io::Result<()> {
        self.signal(Signal::KILL)?;
        self.wait_or_kill(Instant::now()).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    #[expect(clippy::disallowed_methods, reason = "a child in the place of a node")]
    async fn the_pipe_stays_open_while_a_node_stops() {
        let mut node = NodeProcess::new(1, Vec::new(), PathBuf::new());
        // It exits as soon as its input closes.
        let mut command = Command::new("cat");
        let child = command.stdin(Stdio::piped()).kill_on_drop(true).spawn();
        node.child = Some(child.unwrap());
        let deadline = Instant::now() + Duration::from_millis(500);
        node.wait_or_kill(deadline).await.unwrap();
        assert!(Instant::now() >= deadline, "it has exited by itself");
    }
}
