//! A Redis client that pipelines commands and can keep a connection for later replies.
//!
//! After a failed call it connects to a random node. An error that no fault explains fails the run.
//!
//! In a command, `@` at the start of a word stands for the prefix of all keys and channels.

use std::time::Duration;

use kelp_history::{Anomaly, CallId, Operation, ProcessId, Seen};
use kelp_redis::Reply;
use kelp_wire::NodeId;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use super::call::Outcome;
use crate::Env;
use crate::pace::Pace;
use crate::process::TIMEOUT;
use crate::redis::RedisConnection;
use crate::{ClientHost, Random};

/// How long a healed cluster may take to answer: several times the deadline of a write.
pub(super) const HEALED_TIME_MAX: Duration = Duration::from_secs(20);

/// Some clients wait beyond the node's deadline, and so receive TRYAGAIN and INDOUBT.
const LONG_TIMEOUT: Duration = Duration::from_secs(3);
const LONG_TIMEOUT_PERMILLE: u64 = 250;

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
    pub(super) host: ClientHost,
    nodes: Vec<NodeId>,
    pace: Pace,
    pub(super) time_limit: Duration,
    link: Option<Link>,
    /// How many connections it has opened.
    pub(super) link_count: usize,
    /// Why the last call without a reply had none.
    pub(super) last_problem: String,
    process: ProcessId,
}

/// An open connection.
pub(super) struct Link {
    pub(super) node: NodeId,
    /// The node at its other end, which differs if the transport has redirected it.
    pub(super) reached: NodeId,
    connection: RedisConnection,
    prefix: String,
}

/// Why a connection gave no reply.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoReply {
    Closed,
    Timeout,
}

impl Session {
    pub(super) fn new(env: &Env, host: ClientHost, beat: Option<Duration>) -> Self {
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
            last_problem: String::new(),
            process: env.next_process(),
        }
    }

    pub(super) fn for_last_reads(self, nodes: &[NodeId]) -> Self {
        Self {
            nodes: nodes.to_vec(),
            time_limit: HEALED_TIME_MAX,
            ..self
        }
    }

    /// A further session of the same machine, which knows one node.
    pub(super) fn sibling_at(&self, node: NodeId) -> Self {
        Self {
            nodes: vec![node],
            ..Self::new(&self.env, self.host, None)
        }
    }

    /// A number that grows every `millis`, or more often if the clients are sped up.
    pub(super) fn period(&self, millis: u64) -> u64 {
        self.now_millis() * u64::from(self.env.speed_up()) / millis
    }

    pub(super) fn rng(&self) -> &Random {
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

    /// Like [`Self::call`], for a caller that needs only the reply.
    pub(super) async fn ask<T: Serialize>(
        &mut self,
        request: impl Serialize,
        commands: &[Command],
        parse: impl FnOnce(&Reply) -> Option<T>,
    ) -> Option<T> {
        self.call(request, commands, parse).await.done()
    }

    /// Like [`Self::call_uncounted`], and a reply counts as progress of the cluster.
    pub(super) async fn call<T: Serialize>(
        &mut self,
        request: impl Serialize,
        commands: &[Command],
        parse: impl FnOnce(&Reply) -> Option<T>,
    ) -> Outcome<T> {
        let outcome = self.call_uncounted(request, commands, parse).await;
        let mut counts = self.env.tally().lock();
        counts.invoked += 1;
        match outcome {
            Outcome::Done(_) => counts.acknowledged += 1,
            Outcome::Refused(_) => counts.failed += 1,
            Outcome::Unknown(_) => counts.unknown += 1,
        }
        outcome
    }

    /// Pipelines the commands, of which only the last may write, and parses the last reply. The
    /// history gets `request` and the result of `parse`.
    pub(super) async fn call_uncounted<T: Serialize>(
        &mut self,
        request: impl Serialize,
        commands: &[Command],
        parse: impl FnOnce(&Reply) -> Option<T>,
    ) -> Outcome<T> {
        let call = self.invoke(self.process, &request);
        let deadline = Instant::now() + self.time_limit;
        let mut link = self.link.take().ok_or_else(String::new);
        if link.is_err() {
            link = self.try_connect().await;
            self.link_count += 1;
        }
        let outcome = match &mut link {
            Ok(link) => match link.exchange(commands, deadline).await {
                Some(replies) => self.outcome(&replies, parse),
                None => link.no_reply(),
            },
            Err(reason) => Outcome::Refused(reason.clone()),
        };
        self.end(call, &outcome);
        match &outcome {
            Outcome::Done(_) => self.link = link.ok(),
            Outcome::Refused(reason) => {
                self.pace.end_burst();
                self.last_problem.clone_from(reason);
            }
            Outcome::Unknown(reason) => {
                self.process = self.env.next_process();
                self.last_problem.clone_from(reason);
            }
        }
        outcome
    }

    /// Records the start of a call on another connection.
    pub(super) fn begin(&self, request: &impl Serialize) -> CallId {
        self.invoke(self.env.next_process(), request)
    }

    fn invoke(&self, process: ProcessId, request: &impl Serialize) -> CallId {
        let operation = Operation::Redis {
            workload: self.env.workload().to_owned(),
            request: json(request),
        };
        let only = self.nodes.first().filter(|_| self.nodes.len() == 1);
        self.env.invoke_uncounted(process, only.copied(), operation)
    }

    /// Records the end of a call.
    pub(super) fn end<T: Serialize>(&self, call: CallId, outcome: &Outcome<T>) {
        let (history, now) = (self.env.history(), self.env.now());
        match outcome {
            Outcome::Done(reply) => history.ok(
                call,
                now,
                kelp_history::Reply::new(Seen::Redis(json(reply))),
            ),
            Outcome::Refused(reason) => history.fail(call, now, reason),
            Outcome::Unknown(reason) => history.info(call, now, reason),
        }
    }

    /// Opens another connection, to any node.
    pub(super) async fn connect(&mut self) -> Option<Link> {
        self.try_connect().await.ok()
    }

    async fn try_connect(&mut self) -> Result<Link, String> {
        let (node, deadline) = (
            *self.rng().pick(&self.nodes),
            Instant::now() + self.time_limit,
        );
        let (transport, target) = (self.env.secure_transport(self.host), self.env.target());
        let endpoint = self.env.redis_endpoint(node);
        let dialled = RedisConnection::dial(&*transport, &endpoint, target, deadline).await;
        let mut link = Link {
            node,
            reached: self.env.reached_node(self.host).unwrap_or(node),
            connection: dialled.map_err(|error| error.text)?,
            prefix: target.prefix.clone(),
        };
        let select = command(&format!("SELECT {}", target.redis_database));
        let replies = link.exchange(&[select], deadline).await;
        match replies.map_or_else(
            || link.no_reply(),
            |replies| self.outcome(&replies, |_| Some(())),
        ) {
            Outcome::Done(()) => Ok(link),
            Outcome::Refused(reason) | Outcome::Unknown(reason) => Err(reason),
        }
    }

    /// The outcome of a pipeline with these replies.
    pub(super) fn outcome<T>(
        &self,
        replies: &[Reply],
        parse: impl FnOnce(&Reply) -> Option<T>,
    ) -> Outcome<T> {
        let unexpected = |anomaly, reason: String| {
            self.env.report(anomaly, reason.clone());
            Outcome::Unknown(reason)
        };
        let unexplained = |text| {
            unexpected(
                Anomaly::Undecided,
                format!("no fault explains the error {text}"),
            )
        };
        let mut refusal = None;
        for reply in replies {
            match error(reply) {
                Some(text) if text.starts_with("INDOUBT ") => {
                    return Outcome::Unknown(text.to_owned());
                }
                Some(text) if self.env.target().is_refusal(text) => {
                    refusal = refusal.or(Some(text));
                }
                Some(text) => return unexplained(text),
                None => {}
            }
            if let Some(text) = reply.items().and_then(|all| all.iter().find_map(error)) {
                return unexplained(text);
            }
        }
        if let Some(text) = refusal {
            return Outcome::Refused(text.to_owned());
        }
        let senseless = || {
            unexpected(
                Anomaly::WrongReply,
                format!("{:?} makes no sense", replies.last()),
            )
        };
        replies
            .last()
            .and_then(parse)
            .map_or_else(senseless, Outcome::Done)
    }
}

fn error(reply: &Reply) -> Option<&str> {
    match reply {
        Reply::Error(text) => str::from_utf8(text).ok(),
        _ => None,
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("numbers and texts always encode")
}

impl Link {
    pub(super) fn no_reply<T>(&self) -> Outcome<T> {
        Outcome::Unknown(format!("no reply from node {}", self.node))
    }

    pub(super) async fn send(&mut self, commands: &[Command], deadline: Instant) -> Option<()> {
        let place = |word: &String| match word.strip_prefix('@') {
            Some(key) => format!("{}{key}", self.prefix),
            None => word.clone(),
        };
        let placed = commands
            .iter()
            .map(|words| words.iter().map(place).collect());
        let placed: Vec<Command> = placed.collect();
        timeout_at(deadline, self.connection.send(&placed))
            .await
            .ok()?
            .ok()
    }

    /// The next reply or message. A timeout loses nothing.
    pub(super) async fn receive(&mut self, deadline: Instant) -> Result<Reply, NoReply> {
        let reply = timeout_at(deadline, self.connection.reply()).await;
        reply
            .map_err(|_| NoReply::Timeout)?
            .map_err(|_| NoReply::Closed)
    }

    /// Ends the node's input. If the connection has failed, the next `receive` says so.
    pub(super) async fn close_sending(&mut self, deadline: Instant) {
        drop(timeout_at(deadline, self.connection.close_sending()).await);
    }

    /// Sends PING, so that a machine that has lost the connection resets it.
    pub(super) async fn ping(&mut self, deadline: Instant) -> Option<()> {
        self.send(&[command("PING")], deadline).await
    }

    pub(super) async fn exchange(
        &mut self,
        commands: &[Command],
        deadline: Instant,
    ) -> Option<Vec<Reply>> {
        self.send(commands, deadline).await?;
        let mut replies = Vec::new();
        for _ in commands {
            replies.push(self.receive(deadline).await.ok()?);
        }
        Some(replies)
    }
}
