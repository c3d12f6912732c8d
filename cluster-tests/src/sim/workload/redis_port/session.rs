//! A Redis client that pipelines commands and can keep a connection for later replies.
//!
//! After a failed call it connects to a random node. An error that no fault explains fails the run.

use std::time::Duration;

use kelp_raft::NodeId;
use tokio::time::{Instant, timeout_at};

use super::call::{Call, Outcome, items};
use crate::sim::workload::pace::Pace;
use crate::sim::workload::process::TIMEOUT;
use crate::sim::workload::redis::{Connection, dial};
use crate::sim::workload::{Env, RespValue};
use crate::sim::{Host, SimRng};

/// The general history covers database 0.
const SELECT: &str = "SELECT 1";

/// How long a healed cluster may take to answer: several times the deadline of a write.
pub(super) const HEALED_TIME_MAX: Duration = Duration::from_secs(20);

/// Some clients wait beyond the node's deadline, and so receive TRYAGAIN and INDOUBT.
const LONG_TIMEOUT: Duration = Duration::from_secs(3);
const LONG_TIMEOUT_PERMILLE: u64 = 250;

/// The starts of the errors that faults cause, and that mean "not executed".
const REFUSALS: [&str; 5] = [
    "CLUSTERDOWN ",
    "ERR this node cannot read its storage",
    "EXECABORT ",
    "OOM ",
    "TRYAGAIN ",
];

pub(super) type Command = Vec<String>;

/// A command whose arguments have no spaces.
pub(super) fn command(line: &str) -> Command {
    line.split(' ').map(str::to_owned).collect()
}

/// The commands between MULTI and EXEC.
pub(super) fn multi(commands: impl IntoIterator<Item = Command>) -> Vec<Command> {
    [
        vec![command("MULTI")],
        commands.into_iter().collect(),
        vec![command("EXEC")],
    ]
    .concat()
}

pub(super) struct Session {
    pub(super) env: Env,
    host: Host,
    nodes: Vec<NodeId>,
    pace: Pace,
    time_limit: Duration,
    link: Option<Link>,
    /// How many connections it has opened.
    pub(super) link_count: usize,
}

/// An open connection.
pub(super) struct Link {
    pub(super) node: NodeId,
    connection: Connection,
}

/// Why a connection gave no reply.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoReply {
    Closed,
    Timeout,
}

impl Session {
    pub(super) fn new(env: &Env, host: Host, beat: Option<Duration>) -> Self {
        let is_long = env.rng().chance(LONG_TIMEOUT_PERMILLE);
        Self {
            env: env.clone(),
            host,
            nodes: env.nodes().to_vec(),
            pace: Pace::new(beat),
            time_limit: if is_long {
                LONG_TIMEOUT
            } else {
                env.rng().duration(TIMEOUT[0], TIMEOUT[1])
            },
            link: None,
            link_count: 0,
        }
    }

    pub(super) fn for_last_reads(self, node: NodeId) -> Self {
        Self {
            nodes: vec![node],
            time_limit: HEALED_TIME_MAX,
            ..self
        }
    }

    pub(super) fn rng(&self) -> &SimRng {
        self.env.rng()
    }

    pub(super) fn now_millis(&self) -> u64 {
        self.env.now().as_nanos() / 1_000_000
    }

    /// Waits between two operations. Returns false once it must stop.
    pub(super) async fn pause(&mut self) -> bool {
        self.pace.pause(&self.env).await
    }

    /// The node of the open connection.
    pub(super) fn node(&self) -> Option<NodeId> {
        self.link.as_ref().map(|link| link.node)
    }

    /// Like [`Self::call_uncounted`], and a reply counts as progress of the cluster.
    pub(super) async fn call<T>(
        &mut self,
        commands: &[Command],
        parse: impl FnOnce(&RespValue) -> Option<T>,
    ) -> Call<T> {
        let call = self.call_uncounted(commands, parse).await;
        let mut counts = self.env.tally().lock();
        counts.invoked += 1;
        match call.outcome {
            Outcome::Done(_) => counts.acknowledged += 1,
            Outcome::Refused => counts.failed += 1,
            Outcome::Unknown => counts.unknown += 1,
        }
        call
    }

    /// Pipelines the commands, of which only the last may write, and parses the last reply.
    pub(super) async fn call_uncounted<T>(
        &mut self,
        commands: &[Command],
        parse: impl FnOnce(&RespValue) -> Option<T>,
    ) -> Call<T> {
        let (began, deadline) = (self.now_millis(), Instant::now() + self.time_limit);
        let mut link = self.link.take();
        if link.is_none() {
            link = self.connect().await;
            self.link_count += 1;
        }
        let outcome = match &mut link {
            Some(link) => match link.exchange(commands, deadline).await {
                Some(replies) => self.outcome(&replies, parse),
                None => Outcome::Unknown,
            },
            None => Outcome::Refused,
        };
        match outcome {
            Outcome::Done(_) => self.link = link,
            Outcome::Refused => self.pace.end_burst(),
            Outcome::Unknown => {}
        }
        Call {
            began,
            ended: self.now_millis(),
            outcome,
        }
    }

    /// Opens another connection, to any node.
    pub(super) async fn connect(&mut self) -> Option<Link> {
        let (node, deadline) = (
            *self.rng().pick(&self.nodes),
            Instant::now() + self.time_limit,
        );
        let transport = self.env.secure_transport(self.host);
        let connection = dial(&*transport, &self.env.redis_endpoint(node), deadline)
            .await
            .ok()?;
        let mut link = Link { node, connection };
        let replies = link.exchange(&[command(SELECT)], deadline).await?;
        (self.outcome(&replies, |_| Some(())) == Outcome::Done(())).then_some(link)
    }

    /// The outcome of a pipeline with these replies.
    pub(super) fn outcome<T>(
        &self,
        replies: &[RespValue],
        parse: impl FnOnce(&RespValue) -> Option<T>,
    ) -> Outcome<T> {
        let invalid = || {
            self.env
                .record_invalid(format!("{replies:?} at {} ms", self.now_millis()));
            Outcome::Unknown
        };
        let is_error = |reply: &RespValue| matches!(reply, RespValue::Error(_));
        for reply in replies {
            match reply {
                RespValue::Error(text) if text.starts_with("INDOUBT ") => return Outcome::Unknown,
                RespValue::Error(text) if REFUSALS.iter().any(|start| text.starts_with(start)) => {}
                _ if is_error(reply)
                    || items(reply).is_some_and(|all| all.iter().any(is_error)) =>
                {
                    return invalid();
                }
                _ => {}
            }
        }
        if replies.iter().any(is_error) {
            return Outcome::Refused;
        }
        replies
            .last()
            .and_then(parse)
            .map_or_else(invalid, Outcome::Done)
    }
}

impl Link {
    pub(super) async fn send(&mut self, commands: &[Command], deadline: Instant) -> Option<()> {
        timeout_at(deadline, self.connection.send(commands))
            .await
            .ok()?
            .ok()
    }

    /// The next reply or message. A timeout loses nothing.
    pub(super) async fn receive(&mut self, deadline: Instant) -> Result<RespValue, NoReply> {
        let reply = timeout_at(deadline, self.connection.reply()).await;
        reply
            .map_err(|_| NoReply::Timeout)?
            .map_err(|_| NoReply::Closed)
    }

    /// Sends PING, so that a machine that has lost the connection resets it.
    pub(super) async fn ping(&mut self, deadline: Instant) -> Option<()> {
        self.send(&[command("PING")], deadline).await
    }

    pub(super) async fn exchange(
        &mut self,
        commands: &[Command],
        deadline: Instant,
    ) -> Option<Vec<RespValue>> {
        self.send(commands, deadline).await?;
        let mut replies = Vec::new();
        for _ in commands {
            replies.push(self.receive(deadline).await.ok()?);
        }
        Some(replies)
    }
}
