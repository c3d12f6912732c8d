//! Injects faults into existing servers, by calling the user's program once for each action.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use kelp_command::{Exit, Failure, files};
use kelp_verify::{Action, Nemesis, Node};
use rustix::fs::{Access, access};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;
use tokio::time::timeout;

use crate::dev::supervisor::last_line;

pub(super) struct HookProgram {
    path: PathBuf,
    timeout: Duration,
}

impl HookProgram {
    pub(super) fn find(path: &Path, timeout: Duration) -> Result<Self, Failure> {
        let unusable = |error: io::Error| {
            Failure::file(Exit::Usage, path, &error)
                .hint("--hook wants the path of an executable file")
        };
        if files::list(path).is_ok() {
            return Err(unusable(io::ErrorKind::IsADirectory.into()));
        }
        access(path, Access::EXEC_OK).map_err(|error| unusable(error.into()))?;
        // A bare name would be looked up in PATH.
        let path = Path::new(".").join(path);
        Ok(Self { path, timeout })
    }

    /// `None` if it was killed at the timeout, with all that it had started.
    #[expect(clippy::disallowed_methods, reason = "the user has named this program")]
    async fn call(&self, arguments: &[String], log: &Path) -> io::Result<Option<ExitStatus>> {
        // A file, because a server that the hook starts would keep a pipe open.
        let mut log = files::append(log)?;
        writeln!(log, "{}", prompt(arguments))?;
        let mut command = Command::new(&self.path);
        command
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        // In a group of its own, Ctrl-C does not stop it halfway.
        let mut child = command.process_group(0).kill_on_drop(true).spawn()?;
        if let Ok(status) = timeout(self.timeout, child.wait()).await {
            return status.map(Some);
        }
        if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            kill_process_group(group, Signal::KILL)?;
        }
        child.wait().await.map(|_| None)
    }
}

/// The line before the output of a call.
fn prompt(arguments: &[String]) -> String {
    format!("$ {}", arguments.join(" "))
}

pub(super) struct Hook<'a> {
    /// Without one, no fault of the run has actions.
    program: Option<HookProgram>,
    nodes: &'a [Node],
    log: PathBuf,
}

impl<'a> Hook<'a> {
    pub(super) fn new(program: Option<HookProgram>, nodes: &'a [Node], log: PathBuf) -> Self {
        Self {
            program,
            nodes,
            log,
        }
    }

    fn arguments(&self, action: Action) -> Option<Vec<String>> {
        let find = |id| self.nodes.iter().find(|node| node.id == id);
        let (word, node, rest) = match action {
            Action::Kill(node) => ("kill", node, Vec::new()),
            Action::Start(node) => ("start", node, Vec::new()),
            Action::Halt(node) => ("halt", node, Vec::new()),
            Action::Resume(node) => ("resume", node, Vec::new()),
            Action::Cut { node, other } => (
                "cut",
                node,
                vec![find(other)?.peer_host.clone(), other.to_string()],
            ),
            Action::Slow { node, millis } => ("slow", node, vec![millis.to_string()]),
            Action::Heal(node) => ("heal", node, Vec::new()),
            Action::Clock { node, seconds } => ("clock", node, vec![seconds.to_string()]),
            Action::Add => return None,
        };
        Some(
            [
                vec![word.to_owned(), node.to_string(), find(node)?.host.clone()],
                rest,
            ]
            .concat(),
        )
    }

    async fn execute(&self, action: Action) -> Result<(), String> {
        let (Some(program), Some(arguments)) = (&self.program, self.arguments(action)) else {
            return Err(format!("no hook executes {action:?}"));
        };
        let problem = match program.call(&arguments, &self.log).await {
            Ok(Some(status)) if status.success() => return Ok(()),
            Ok(Some(status)) => {
                match last_line(&self.log).filter(|line| *line != prompt(&arguments)) {
                    Some(output) => format!("failed, {status}: {output}"),
                    None => format!("failed, {status}"),
                }
            }
            Ok(None) => format!("did not end within {:?}, and was killed", program.timeout),
            Err(error) => format!("cannot be run: {error}"),
        };
        Err(format!("the hook `{}` {problem}", arguments.join(" ")))
    }
}

impl Nemesis for Hook<'_> {
    fn act(&mut self, action: Action) -> LocalBoxFuture<'_, Result<(), String>> {
        self.execute(action).boxed_local()
    }
}
