//! How `kelp dev node` reaches the supervisor: a request file, a signal, a reply file.
//!
//! Files work with any path length and leave a trace when something hangs. The signal only wakes
//! the supervisor. A request is renamed into place, so it is never seen half written.

use std::io;
use std::path::Path;
use std::time::Duration;

use kelp_command::identity::ProcessIdentity;
use kelp_command::words::for_shell;
use kelp_command::{Exit, Failure, files};
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::child::ProcessState;
use super::cluster_file::ClusterFile;
use super::layout::Layout;

/// What to do with one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Start,
    Stop,
    Kill,
    Adopt,
    Halt,
    Resume,
    Restart,
    Cut,
    Heal,
}

impl Order {
    /// Those for the process of a node that the supervisor has, as the console lists them.
    pub(crate) const OF_NODES: [Self; 6] = [
        Self::Start,
        Self::Kill,
        Self::Halt,
        Self::Resume,
        Self::Stop,
        Self::Restart,
    ];

    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Kill => "kill",
            Self::Adopt => "adopt",
            Self::Halt => "halt",
            Self::Resume => "resume",
            Self::Restart => "restart",
            Self::Cut => "cut",
            Self::Heal => "heal",
        }
    }

    pub(crate) fn parse(word: &str) -> Option<Self> {
        let mut all = Self::OF_NODES
            .into_iter()
            .chain([Self::Adopt, Self::Cut, Self::Heal]);
        all.find(|order| order.word() == word)
    }

    /// Why it does not apply to a process in this state; `None` if it does.
    pub(crate) fn obstacle(self, state: ProcessState) -> Option<&'static str> {
        match (self, state) {
            (Self::Adopt, _) => Some("is here already"),
            (_, ProcessState::Stopping) => Some("is stopping"),
            (Self::Start | Self::Resume, ProcessState::Running) => Some("runs already"),
            (Self::Start | Self::Halt, ProcessState::Halted) => Some("is halted"),
            (Self::Stop | Self::Kill, ProcessState::Down) => Some("is down already"),
            (Self::Halt | Self::Resume | Self::Restart, ProcessState::Down) => Some("is down"),
            _ => None,
        }
    }
}

/// Requests and replies are a few words.
const MESSAGE_BYTES_MAX: u64 = 4 << 10;
/// Longer than a graceful stop may take.
const REPLY_DEADLINE: Duration = Duration::from_secs(20);
const REPLY_POLL: Duration = Duration::from_millis(20);
/// The suffix of request files.
const REQUEST: &str = ".request";
/// The suffix of reply files.
const REPLY: &str = ".reply";

/// Asks the supervisor in `directory` to apply `order` to a node, and waits for the result.
///
/// # Errors
/// `Unavailable` when no supervisor runs there, `Usage` when the cluster has no such node.
pub(crate) async fn send(directory: &Path, order: Order, node: u16) -> Result<(), Failure> {
    let cluster = described_cluster(directory)?;
    if !cluster.nodes.iter().any(|member| member.id == node) {
        let nodes: Vec<String> = cluster
            .nodes
            .iter()
            .map(|node| node.id.to_string())
            .collect();
        return Err(Failure::usage(format!(
            "no node {node}: this cluster has the nodes {}",
            nodes.join(", ")
        )));
    }
    deliver(directory, order, node).await
}

/// The cluster in `directory`, if a supervisor runs there.
pub(crate) fn running_cluster(directory: &Path) -> Result<ClusterFile, Failure> {
    let cluster = described_cluster(directory)?;
    let supervisor = read_supervisor(&Layout::new(directory));
    supervisor.ok_or_else(|| not_running(directory))?;
    Ok(cluster)
}

fn described_cluster(directory: &Path) -> Result<ClusterFile, Failure> {
    ClusterFile::read(directory)
        .map_err(|error| Failure::file(Exit::Usage, &directory.join("cluster.json"), &error))?
        .ok_or_else(|| {
            Failure::usage(format!(
                "{} holds no development cluster: give the --dir of a running `kelp dev`",
                directory.display()
            ))
        })
}

/// Hands a request to the supervisor and waits for its reply.
pub(crate) async fn deliver(directory: &Path, order: Order, node: u16) -> Result<(), Failure> {
    let layout = Layout::new(directory);
    let supervisor = read_supervisor(&layout).ok_or_else(|| not_running(directory))?;
    let own = ProcessIdentity::own().map_err(|error| internal(&error))?;
    let name = format!("{}-{}", own.pid, own.started);
    let reply = layout.control().join(format!("{name}{REPLY}"));
    let message = format!("{} {node}", order.word());
    let staged = layout.control().join(format!("{name}{REQUEST}"));
    files::write_atomically(&staged, message.as_bytes()).map_err(|error| internal(&error))?;
    supervisor
        .signal(Signal::USR1)
        .map_err(|error| internal(&error))?;
    let answer = wait_for_reply(&reply, supervisor)
        .await
        .ok_or_else(|| not_running(directory))?;
    match answer.as_str() {
        "ok" => Ok(()),
        other => Err(Failure::refused(other)),
    }
}

async fn wait_for_reply(path: &Path, supervisor: ProcessIdentity) -> Option<String> {
    let deadline = Instant::now() + REPLY_DEADLINE;
    loop {
        if let Ok(bytes) = files::read(path, MESSAGE_BYTES_MAX) {
            // The next supervisor removes any leftover reply.
            drop(files::remove(path));
            return Some(String::from_utf8_lossy(&bytes).into_owned());
        }
        if Instant::now() >= deadline || !supervisor.is_alive() {
            return None;
        }
        sleep(REPLY_POLL).await;
    }
}

fn not_running(directory: &Path) -> Failure {
    Failure::unavailable(format!(
        "no `kelp dev` runs in {dir}: start it with `kelp dev --dir {dir}`",
        dir = for_shell(directory.display())
    ))
}

fn internal(error: &io::Error) -> Failure {
    Failure::unavailable(format!("cannot reach `kelp dev`: {error}"))
}

/// The supervisor that runs now, if one does.
pub(super) fn read_supervisor(layout: &Layout) -> Option<ProcessIdentity> {
    let bytes = files::read(&layout.supervisor(), MESSAGE_BYTES_MAX).ok()?;
    let identity: ProcessIdentity = serde_json::from_slice(&bytes).ok()?;
    identity.is_alive().then_some(identity)
}

/// The supervisor's side of the control protocol.
pub(crate) struct ControlInbox {
    layout: Layout,
}

/// One request that waits for an answer.
#[derive(Debug)]
pub(crate) struct ControlRequest {
    /// The action and node id; `None` if the request is malformed.
    pub(crate) command: Option<(Order, u16)>,
    name: String,
}

impl ControlInbox {
    /// Removes an earlier supervisor's files and registers this process.
    pub(crate) fn open(layout: &Layout) -> io::Result<Self> {
        files::create_directory(&layout.control())?;
        for name in files::list(&layout.control())? {
            files::remove(&layout.control().join(name))?;
        }
        let identity = serde_json::to_vec(&ProcessIdentity::own()?)?;
        files::write_atomically(&layout.supervisor(), &identity)?;
        Ok(Self {
            layout: layout.clone(),
        })
    }

    /// Takes all pending requests.
    pub(crate) fn take_requests(&self) -> io::Result<Vec<ControlRequest>> {
        let mut requests = Vec::new();
        for file in files::list(&self.layout.control())? {
            let Some(name) = file.strip_suffix(REQUEST) else {
                continue;
            };
            let path = self.layout.control().join(&file);
            let text = files::read(&path, MESSAGE_BYTES_MAX)?;
            files::remove(&path)?;
            requests.push(ControlRequest {
                command: parse_command(&String::from_utf8_lossy(&text)),
                name: name.to_owned(),
            });
        }
        Ok(requests)
    }

    /// Answers one request: `Ok` or one line that says what went wrong.
    pub(crate) fn answer(
        &self,
        request: &ControlRequest,
        outcome: &Result<(), String>,
    ) -> io::Result<()> {
        let path = self
            .layout
            .control()
            .join(format!("{}{REPLY}", request.name));
        let text = match outcome {
            Ok(()) => "ok",
            Err(message) => message,
        };
        files::write_atomically(&path, text.as_bytes())
    }

    /// Unregisters this process.
    pub(crate) fn close(&self) -> io::Result<()> {
        files::remove(&self.layout.supervisor())
    }
}

fn parse_command(text: &str) -> Option<(Order, u16)> {
    let (word, node) = text.trim().split_once(' ')?;
    Some((Order::parse(word)?, node.parse().ok()?))
}

#[cfg(test)]
mod tests;
