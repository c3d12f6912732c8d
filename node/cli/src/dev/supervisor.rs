//! The supervisor of a development cluster: starts its nodes, keeps `cluster.json` current, handles
//! `kelp dev node`, the console's buttons and signals, and stops all children on exit. It never
//! restarts a quarantined node.

mod faults;
mod founding;
mod orders;

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use faults::ClusterFaults;
use kelp_command::words::for_shell;
use kelp_command::{Exit, Failure, files, terminal};
use kelp_server::process::{fenced, removal};
pub(crate) use orders::ConsoleOrder;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::child::NodeProcess;
use super::cluster::{Topology, arguments, io_failure};
use super::cluster_file::{ClusterFile, ClusterNode};
use super::control::ControlInbox;
use super::layout::Layout;
use super::monitoring::Monitoring;
use super::overview::{NodeView, Overview};
use super::readiness;
use super::signals::{Event, Signals};

/// A node that has not stopped after this time is killed. Longer than the default `--stop-grace`.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(8);
/// The delay before a killed node is restarted; `--restart` promises at most a second.
const RESTART_DELAY: Duration = Duration::from_millis(200);
/// Restarts back off if a node exits within this time of its start.
const RESTART_SETTLED: Duration = Duration::from_secs(5);
/// The maximum restart backoff.
const RESTART_DELAY_MAX: Duration = Duration::from_secs(10);
/// The polling interval for requests, in case their signal is missed.
const CONTROL_POLL: Duration = Duration::from_secs(1);
/// How much of a log's end is searched for the line to quote.
const LOG_TAIL_BYTES: u64 = 64 << 10;

/// A node's process and restart state.
struct Supervised {
    process: NodeProcess,
    data: PathBuf,
    started: Instant,
    /// When to start it again.
    restart_at: Option<Instant>,
    restart_delay: Duration,
    /// The last line of its log, if it has failed by itself since its start.
    failure: Option<String>,
}

/// Starts, monitors and stops the nodes of one cluster.
pub(crate) struct Supervisor {
    nodes: Vec<Supervised>,
    cluster: ClusterFile,
    pub(crate) layout: Layout,
    inbox: ControlInbox,
    pub(super) topology: Topology,
    restart: bool,
    pub(super) overview: Arc<Overview>,
    /// Set once its files are written.
    pub(super) monitoring: Option<Monitoring>,
    faults: ClusterFaults,
}

impl Supervisor {
    /// A supervisor of nodes that do not run yet; announces itself to `kelp dev node`.
    pub(crate) fn new(
        cluster: ClusterFile,
        layout: &Layout,
        restart: bool,
        topology: Topology,
    ) -> Result<Self, Failure> {
        let nodes = cluster.nodes.iter().map(|node| {
            arguments(layout, node, &cluster, topology).map(|all| Supervised::new(node, all))
        });
        Ok(Self {
            nodes: nodes.collect::<Result<_, _>>()?,
            cluster,
            layout: layout.clone(),
            inbox: ControlInbox::open(layout).map_err(|error| io_failure(layout.root(), &error))?,
            topology,
            restart,
            overview: Arc::default(),
            monitoring: None,
            faults: ClusterFaults::default(),
        })
    }

    /// The current contents of `cluster.json`.
    pub(crate) fn cluster(&self) -> &ClusterFile {
        &self.cluster
    }

    /// Adds the address of the console to `cluster.json`.
    pub(crate) fn publish_console(&mut self, url: &str) -> Result<(), Failure> {
        self.cluster.console = Some(url.to_owned());
        self.publish().map_err(|error| self.io_failure(&error))
    }

    /// Starts all nodes that are not quarantined, and waits until each shard has one leader.
    ///
    /// # Errors
    /// The exit code and last log line of the first node that exits; `Refused` if too many are
    /// quarantined for a majority; `Unavailable` at the deadline.
    pub(crate) async fn start_all(
        &mut self,
        signals: &mut Signals,
        deadline: Duration,
    ) -> Result<Started, Failure> {
        if let Some(interrupted) = self.found_shards(signals, deadline).await? {
            return Ok(interrupted);
        }
        self.start_intact(self.nodes.len())?;
        self.publish().map_err(|error| self.io_failure(&error))?;
        let deadline_at = Instant::now() + deadline;
        let ready = readiness::wait(self.started_clients()?);
        tokio::pin!(ready);
        loop {
            tokio::select! {
                leaders = &mut ready => return Ok(Started::Ready { leaders }),
                event = signals.next() => match event {
                    Event::End(exit) => return Ok(Started::Ended(exit)),
                    Event::Child => match self.first_refusal() {
                        // A node that was removed while it was down has learned that and exited.
                        _ if self.forget_removed() => {
                            self.publish().map_err(|error| self.io_failure(&error))?;
                            ready.set(readiness::wait(self.started_clients()?));
                        }
                        None => {}
                        Some(failure) => return Started::of_refusal(failure),
                    },
                    Event::Control => {}
                },
                () = sleep_until(deadline_at) => return Err(Failure::unavailable(format!(
                    "no leader and not every node answering after {} s: see {}",
                    deadline.as_secs(),
                    self.layout.log(1).display(),
                ))),
            }
        }
    }

    fn started_clients(&self) -> Result<Vec<kelp_client::Client>, Failure> {
        let started = self.cluster.nodes.iter().filter(|node| node.pid.is_some());
        started
            .map(|node| readiness::client(&node.client, &self.layout.node_certs(node.id)))
            .collect()
    }

    /// Starts those of the first `count` nodes that are not quarantined, if they are a majority.
    fn start_intact(&mut self, count: usize) -> Result<(), Failure> {
        let mut quarantined: Vec<Failure> = Vec::new();
        for node in self.nodes.iter_mut().take(count) {
            let id = node.process.id;
            if let Some(mut failure) = fenced(&node.data) {
                failure.message = format!("node {id}: {}", failure.message);
                quarantined.push(failure);
            } else if let Err(error) = node.start() {
                let text = format!("cannot start node {id}: {error}");
                return Err(Failure::refused(text));
            }
        }
        if quarantined.len() > (count - 1) / 2 {
            return Err(quarantined.swap_remove(0));
        }
        for failure in quarantined {
            terminal::message(failure.message);
        }
        Ok(())
    }

    /// Handles signals and requests until a signal asks to exit.
    pub(crate) async fn run(
        &mut self,
        signals: &mut Signals,
        mut orders: mpsc::Receiver<ConsoleOrder>,
    ) -> Result<Exit, Failure> {
        let mut poll = interval(CONTROL_POLL);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let next_restart = self.nodes.iter().filter_map(|node| node.restart_at).min();
            let restart = async {
                match next_restart {
                    Some(at) => sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                event = signals.next() => match event {
                    Event::End(exit) => return Ok(exit),
                    Event::Child => {}
                    Event::Control => self.serve_control().await?,
                },
                _ = poll.tick() => self.serve_control().await?,
                Some(ordered) = orders.recv() => self.serve_console(ordered).await?,
                () = restart => {}
            }
            self.notice_exits()
                .map_err(|error| self.io_failure(&error))?;
            self.restart_due()
                .map_err(|error| self.io_failure(&error))?;
        }
    }

    /// Stops all nodes, and kills them at the deadline or on a second Ctrl-C. Closing their pipes
    /// instead of signalling avoids waiting for a leadership transfer that no node could accept.
    pub(crate) async fn stop_all(&mut self, signals: &mut Signals) -> io::Result<()> {
        for node in &mut self.nodes {
            node.restart_at = None;
            node.process.release();
        }
        self.cluster.console = None;
        let mut deadline = Instant::now() + STOP_GRACE;
        for node in &mut self.nodes {
            let again = async { while !matches!(signals.next().await, Event::End(_)) {} };
            let forced = tokio::select! {
                outcome = node.process.wait_or_kill(deadline) => { outcome?; false }
                () = again => true,
            };
            if forced {
                deadline = Instant::now();
                node.process.wait_or_kill(deadline).await?;
            }
        }
        self.publish()?;
        self.inbox.close()
    }

    /// Writes the current pids to `cluster.json`, and shows them in the console.
    fn publish(&mut self) -> io::Result<()> {
        for (node, supervised) in self.cluster.nodes.iter_mut().zip(&self.nodes) {
            node.pid = supervised.process.pid();
        }
        self.show();
        if let Some(monitoring) = &self.monitoring
            && let Err(error) = monitoring.write_targets(&self.cluster)
        {
            terminal::message(format!("Prometheus gets no more targets: {error}"));
            self.monitoring = None;
        }
        self.cluster.write(self.layout.root())
    }

    fn show(&self) {
        let nodes = self.cluster.nodes.iter().zip(&self.nodes);
        let views = nodes.map(|(node, own)| NodeView {
            cut_off: self.faults.isolated.contains(&node.id),
            failure: own.failure.clone(),
            ..NodeView::new(node, &own.process)
        });
        self.overview.set_nodes(views.collect());
    }

    /// The failure of the first node that has exited, if any.
    fn first_refusal(&mut self) -> Option<Failure> {
        for node in &mut self.nodes {
            if let Ok(Some(status)) = node.process.poll_exit() {
                let exit = match status.code().and_then(Exit::from_code) {
                    Some(exit @ (Exit::Usage | Exit::Unavailable)) => exit,
                    _ => Exit::Refused,
                };
                let log = &node.process.log;
                let reason = last_line(log).unwrap_or_else(|| status.to_string());
                let id = node.process.id;
                let message = format!("node {id} did not start: {reason} (log: {})", log.display());
                return Some(Failure::new(exit, message));
            }
        }
        None
    }

    /// Reaps and reports exited children, and schedules their restart if enabled.
    fn notice_exits(&mut self) -> io::Result<()> {
        let mut changed = false;
        for node in &mut self.nodes {
            let Some(status) = node.process.poll_exit()? else {
                continue;
            };
            changed = true;
            if removal::is_removed(&node.data) {
                let (id, data) = (node.process.id, node.data.display());
                terminal::message(format!(
                    "node {id} was removed from the cluster and has ended; {data} can be deleted"
                ));
                self.overview.note(Some(id), "was removed and has ended");
                continue;
            }
            let had_settled = node.started.elapsed() >= RESTART_SETTLED;
            // A node that was refused at startup would be refused again.
            let refused = status.code() == Some(i32::from(Exit::Refused.code())) && !had_settled;
            let fenced = fenced(&node.data);
            if self.restart && !refused && fenced.is_none() {
                if had_settled {
                    node.restart_delay = RESTART_DELAY;
                }
                node.restart_at = Some(Instant::now() + node.restart_delay);
                node.restart_delay = (node.restart_delay * 2).min(RESTART_DELAY_MAX);
            }
            let id = node.process.id;
            // A node that fails by itself logs the cause last.
            let has_failed = status.code().is_some_and(|code| code != 0) && fenced.is_none();
            node.failure = has_failed.then(|| last_line(&node.process.log)).flatten();
            let next = match (fenced, node.restart_at) {
                (Some(fenced), _) => fenced.message,
                (None, Some(_)) => "it is started again".to_owned(),
                (None, None) => format!(
                    "start it again with `kelp dev node start {id} --dir {}`",
                    for_shell(self.layout.root().display())
                ),
            };
            terminal::message(format!("node {id} ended, {status}: {next}"));
            let mut event = format!("ended, {status}");
            if let Some(cause) = &node.failure {
                event = format!("{event}: {cause}");
                terminal::message(format!("the last line of its log: {cause}"));
            }
            self.overview.note(Some(id), &event);
        }
        self.forget_removed();
        if changed { self.publish() } else { Ok(()) }
    }

    /// Reaps the children that have ended by themselves, and returns those that are still members.
    pub(crate) fn take_exits(&mut self) -> io::Result<Vec<(u16, ExitStatus)>> {
        let (mut exits, mut has_changed) = (Vec::new(), false);
        for node in &mut self.nodes {
            if let Some(status) = node.process.poll_exit()? {
                has_changed = true;
                exits.extend(
                    (!removal::is_removed(&node.data)).then_some((node.process.id, status)),
                );
            }
        }
        if has_changed {
            self.forget_removed();
            self.publish()?;
        }
        Ok(exits)
    }

    fn restart_due(&mut self) -> io::Result<()> {
        let now = Instant::now();
        let mut changed = false;
        for node in &mut self.nodes {
            if node.restart_at.is_some_and(|at| at <= now) {
                node.start()?;
                self.overview
                    .note(Some(node.process.id), "was started again");
                changed = true;
            }
        }
        if changed { self.publish() } else { Ok(()) }
    }

    /// Drops the nodes that were removed from the cluster. Returns whether there were any.
    fn forget_removed(&mut self) -> bool {
        let count = self.nodes.len();
        let has_ended = |node: &Supervised| node.process.pid().is_none();
        self.nodes
            .retain(|node| !(has_ended(node) && removal::is_removed(&node.data)));
        let nodes = &self.nodes;
        self.cluster
            .nodes
            .retain(|node| nodes.iter().any(|other| other.process.id == node.id));
        self.nodes.len() < count
    }

    pub(super) fn io_failure(&self, error: &io::Error) -> Failure {
        Failure::file(Exit::Refused, self.layout.root(), error)
    }
}

/// The outcome of starting a cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Started {
    Ready {
        leaders: Vec<u16>,
    },
    /// A signal came first.
    Ended(Exit),
    /// Another process took a port just before a node could bind it.
    PortTaken(Failure),
}

impl Started {
    /// The outcome if a node has exited with `failure`.
    fn of_refusal(failure: Failure) -> Result<Self, Failure> {
        match failure.exit {
            Exit::Unavailable => Ok(Self::PortTaken(failure)),
            _ => Err(failure),
        }
    }
}

impl Supervised {
    fn new(node: &ClusterNode, arguments: Vec<String>) -> Self {
        Self {
            process: NodeProcess::new(node.id, arguments, node.log.clone()),
            data: node.data_dir.clone(),
            started: Instant::now(),
            restart_at: None,
            restart_delay: RESTART_DELAY,
            failure: None,
        }
    }

    fn start(&mut self) -> io::Result<()> {
        self.started = Instant::now();
        (self.restart_at, self.failure) = (None, None);
        self.process.start()
    }
}

/// The last non-blank line of a log.
pub(crate) fn last_line(log: &std::path::Path) -> Option<String> {
    let bytes = files::read_tail(log, LOG_TAIL_BYTES).ok()?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let line = text.lines().rev().find(|line| !line.trim().is_empty())?;
    Some(line.trim().to_owned())
}
