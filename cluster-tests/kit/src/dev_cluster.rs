//! A cluster of real processes on this machine, as `kelp dev` starts it.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::waiting::POLL_INTERVAL;
use crate::{Process, output, send_signal};

/// A killed process ends at once; noticing it takes the supervisor a moment on a busy machine.
const END_TIMEOUT: Duration = Duration::from_secs(20);
/// The lines of `kelp dev` that are kept until they are read; callers need only the first few.
const UNREAD_LINES_MAX: usize = 16;
/// The lines of each log that a failed test prints.
const PRINTED_LINES_MAX: usize = 15;

/// One node as `cluster.json` describes it.
#[derive(Clone, Debug, Deserialize)]
pub struct ClusterNode {
    /// The node id, from 1.
    pub id: u16,
    /// Its process; `None` while it is down.
    pub pid: Option<u32>,
    /// Address for clients.
    pub client: String,
    /// Address for Redis clients, if it serves them.
    pub resp: Option<String>,
    /// Address for metrics and health checks.
    pub http: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// Its log file.
    pub log: PathBuf,
}

impl ClusterNode {
    /// Sends a signal to its process.
    ///
    /// # Errors
    /// When the node is down.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let id = self.id;
        send_signal(
            self.pid.with_context(|| format!("node {id} is down"))?,
            signal,
        )
    }
}

/// A running `kelp dev`; dropping it stops all nodes.
#[derive(Debug)]
pub struct DevCluster {
    program: PathBuf,
    directory: PathBuf,
    supervisor: Process,
    printed: Mutex<Receiver<String>>,
}

impl DevCluster {
    /// Starts three nodes on free ports, with their data below `directory`, and waits until they
    /// are ready; resumes the cluster that lies there already.
    ///
    /// # Errors
    /// When `kelp dev` ends before it is ready; its own message is on stderr.
    pub fn start(program: &Path, directory: &Path) -> Result<Self> {
        Self::start_with(program, directory, &[])
    }

    /// The same with a single node.
    ///
    /// # Errors
    /// As for [`DevCluster::start`].
    pub fn start_single(program: &Path, directory: &Path) -> Result<Self> {
        Self::launch(program, directory, &["--nodes", "1"], &[])
    }

    /// As [`DevCluster::start`], with variables of the environment, such as `KELP_SCRUB_INTERVAL`.
    ///
    /// # Errors
    /// As for [`DevCluster::start`].
    pub fn start_with(
        program: &Path,
        directory: &Path,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        Self::launch(program, directory, &[], variables)
    }

    /// As [`DevCluster::start_with`], with further arguments of `kelp dev`, such as `--nodes 2`.
    ///
    /// # Errors
    /// As for [`DevCluster::start`].
    pub fn launch(
        program: &Path,
        directory: &Path,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let mut command = Command::new(program);
        command
            .args(["dev", "--dir"])
            .arg(directory)
            .args(arguments);
        command.envs(variables.iter().copied());
        if !directory.join("cluster.json").exists() {
            command.args(["--base-port", "0"]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut supervisor = Process::start(&mut command)?;
        let pipe = supervisor.child().stdout.take();
        let lines = BufReader::new(pipe.expect("it was asked to be a pipe")).lines();
        let (sender, printed) = sync_channel(UNREAD_LINES_MAX);
        // The pipe is always drained, so that `kelp dev` never blocks on it.
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                drop(sender.try_send(line));
            }
        });
        let cluster = Self {
            program: program.to_path_buf(),
            directory: directory.to_path_buf(),
            supervisor,
            printed: Mutex::new(printed),
        };
        let first = cluster.next_line();
        let first = first.context("kelp dev ended before it was ready")?;
        ensure!(first.starts_with("ready"), "kelp dev printed {first:?}");
        Ok(cluster)
    }

    /// Waits for the next line that `kelp dev` prints after `ready`; `None` when it has exited.
    pub fn next_line(&self) -> Option<String> {
        let printed = self.printed.lock().expect("receiving does not panic");
        printed.recv().ok()
    }

    /// The process id of `kelp dev`, whose children are the nodes.
    pub fn pid(&self) -> u32 {
        self.supervisor.id()
    }

    /// All of `cluster.json`, as it is now.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn file(&self) -> Result<Value> {
        let path = self.directory.join("cluster.json");
        let text = std::fs::read(&path).with_context(|| path.display().to_string())?;
        serde_json::from_slice(&text).context("cluster.json")
    }

    /// The nodes as `cluster.json` has them now, in the order of their ids.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn nodes(&self) -> Result<Vec<ClusterNode>> {
        Vec::deserialize(&self.file()?["nodes"]).context("cluster.json")
    }

    /// A command of `kelp` against all nodes.
    ///
    /// # Errors
    /// As for [`DevCluster::nodes`].
    pub fn command(&self, arguments: &[&str]) -> Result<Command> {
        let clients: Vec<_> = self.nodes()?.into_iter().map(|node| node.client).collect();
        let mut command = Command::new(&self.program);
        command.env("KELP_ENDPOINTS", clients.join(","));
        command.args(arguments);
        Ok(command)
    }

    /// The directory of the cluster.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// One node.
    ///
    /// # Errors
    /// When the cluster has no such node.
    pub fn node(&self, id: u16) -> Result<ClusterNode> {
        let found = self.nodes()?.into_iter().find(|node| node.id == id);
        found.with_context(|| format!("the cluster has no node {id}"))
    }

    /// Kills nodes with `SIGKILL` and waits until the supervisor reports them as down.
    ///
    /// # Errors
    /// When one of them is down already, or does not end.
    pub async fn kill(&self, ids: &[u16]) -> Result<()> {
        for &id in ids {
            self.node(id)?.signal(Signal::KILL)?;
        }
        let deadline = Instant::now() + END_TIMEOUT;
        for &id in ids {
            while self.node(id)?.pid.is_some() {
                ensure!(
                    Instant::now() < deadline,
                    "node {id} was killed and does not end"
                );
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Starts a node that was killed.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&self, id: u16) -> Result<()> {
        self.control_node("start", id)
    }

    /// Runs `kelp dev node` with an action such as `kill` or `halt`.
    ///
    /// # Errors
    /// When the command fails.
    pub fn control_node(&self, action: &str, id: u16) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["dev", "node", action, &id.to_string(), "--dir"]);
        output(command.arg(&self.directory)).map(drop)
    }

    /// Adds the end of each node's log to the output of a failed test, which removes the files.
    #[expect(clippy::print_stderr, reason = "the test harness captures it")]
    fn print_logs(&self) {
        for node in self.nodes().unwrap_or_default() {
            let log = std::fs::read_to_string(&node.log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let last = &lines[lines.len().saturating_sub(PRINTED_LINES_MAX)..];
            eprintln!("-- node {}\n{}", node.id, last.join("\n"));
        }
    }

    /// Stops all nodes gracefully and waits for them.
    ///
    /// # Errors
    /// When they do not end as asked.
    pub fn stop(mut self) -> Result<()> {
        let status = self.end(Signal::TERM)?;
        ensure!(status.success(), "kelp dev ended with {status}");
        Ok(())
    }

    /// Sends a signal to `kelp dev` and waits for its exit.
    ///
    /// # Errors
    /// When the system refuses either.
    pub fn end(&mut self, signal: Signal) -> Result<ExitStatus> {
        self.supervisor.end(signal)
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
        // After SIGKILL the nodes would outlive this call, and write into a removed directory.
        drop(self.end(Signal::TERM));
    }
}
