//! A Redis client. On the cluster-mode port it follows MOVED; it repeats nothing else.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kelp_redis::Reply;
use kelp_state::NodeId;
use kelp_workloads::{RedisConnection, Target};
use tokio::time::{Instant, timeout_at};

use super::board::{Board, Observation, slot};
use crate::sim::setup::{CLUSTER_PORT, RESP_PORT, address};
use crate::sim::{Host, SimRng};

/// Parent and child name each other until both know the decision.
const REDIRECTIONS_MAX: usize = 4;

/// The errors that faults and splits explain, and that mean "not executed".
const REFUSALS: [&str; 4] = ["MOVED ", "TRYAGAIN ", "CLUSTERDOWN ", "LOADING "];

pub(super) struct Router {
    pub(super) board: Arc<Board>,
    pub(super) rng: SimRng,
    /// The time for one request to one node.
    pub(super) time_limit: Duration,
    /// The node that last served each slot.
    routes: BTreeMap<u16, NodeId>,
    connections: BTreeMap<SocketAddr, RedisConnection>,
}

pub(super) type Answer = Result<Reply, Unserved>;

/// Why a command has no reply of its own.
#[derive(Clone, Debug)]
pub(super) enum Unserved {
    /// It was not executed.
    Refused(String),
    /// It may have been executed.
    Unknown(String),
}

impl Router {
    pub(super) fn new(board: &Arc<Board>, rng: SimRng, time_limit: Duration) -> Self {
        Self {
            board: Arc::clone(board),
            rng,
            time_limit,
            routes: BTreeMap::new(),
            connections: BTreeMap::new(),
        }
    }

    pub(super) fn any_node(&self) -> NodeId {
        *self.rng.pick(&self.board.notes().nodes)
    }

    pub(super) fn any_tag(&self) -> String {
        self.rng.pick(&self.board.tags).clone()
    }

    /// The node that last served the slot of `key`, or else any.
    pub(super) fn node_of(&self, key: &str) -> NodeId {
        let known = self.routes.get(&slot(key)).copied();
        known.unwrap_or_else(|| self.any_node())
    }

    /// Sends a command about `key` to its shard.
    pub(super) async fn call(&mut self, key: &str, command: &[&str]) -> Answer {
        self.call_from(self.node_of(key), key, command).await
    }

    /// Like `call`, beginning at `node`.
    pub(super) async fn call_from(
        &mut self,
        mut node: NodeId,
        key: &str,
        command: &[&str],
    ) -> Answer {
        self.routes.remove(&slot(key));
        for _ in 0..REDIRECTIONS_MAX {
            match self.call_about(node, key, command).await {
                Err(Unserved::Refused(text)) if text.starts_with("MOVED ") => {
                    self.board.count("redirections");
                    let Some(next) = redirection(&text, key) else {
                        self.board
                            .fail(format!("node {node} answers {command:?} with {text}"));
                        break;
                    };
                    node = next;
                }
                result => return result,
            }
        }
        Err(Unserved::Refused("too many redirections".to_owned()))
    }

    /// Like `call`, or through the ordinary port of any node.
    pub(super) async fn call_or_relay(&mut self, key: &str, command: &[&str]) -> Answer {
        if self.rng.chance(500) {
            return self.call(key, command).await;
        }
        self.relay(self.any_node(), &[command]).await
    }

    /// Sends a pipeline to the ordinary port of `node`, and returns its last reply.
    pub(super) async fn relay(&mut self, node: NodeId, commands: &[&[&str]]) -> Answer {
        let reply = self.call_port(address(node, RESP_PORT), commands).await;
        reply.inspect(|_| self.board.count("replies of the ordinary port"))
    }

    /// Sends a command about `key` to one node. The run checks that the node may execute it.
    pub(super) async fn call_about(&mut self, node: NodeId, key: &str, command: &[&str]) -> Answer {
        let began = self.board.now();
        let reply = self.call_node(node, command).await?;
        if !matches!(reply, Reply::Error(_)) {
            self.routes.insert(slot(key), node);
            self.board.observe(Observation::Served {
                node,
                key: key.to_owned(),
                began,
                is_listing: false,
            });
        }
        Ok(reply)
    }

    /// Sends a command to one node. An error that no fault explains is returned as a reply.
    pub(super) async fn call_node(&mut self, node: NodeId, command: &[&str]) -> Answer {
        self.call_port(address(node, CLUSTER_PORT), &[command])
            .await
    }

    /// Sends a pipeline to the ordinary port of `node`. Spaces divide the words of each line.
    pub(super) async fn pipeline(&mut self, node: NodeId, lines: &[String]) -> Vec<Answer> {
        let words: Vec<Vec<_>> = lines.iter().map(|line| line.split(' ').collect()).collect();
        let commands: Vec<_> = words.iter().map(Vec::as_slice).collect();
        self.exchange(address(node, RESP_PORT), &commands).await
    }

    async fn call_port(&mut self, node: SocketAddr, commands: &[&[&str]]) -> Answer {
        self.exchange(node, commands)
            .await
            .pop()
            .expect("a pipeline has commands")
    }

    async fn exchange(&mut self, node: SocketAddr, commands: &[&[&str]]) -> Vec<Answer> {
        let deadline = Instant::now() + self.time_limit;
        let mut connection = if let Some(connection) = self.connections.remove(&node) {
            connection
        } else {
            let (endpoint, target) = (node.to_string(), Target::default());
            match RedisConnection::dial(&*self.board.transport, &endpoint, &target, deadline).await
            {
                Ok(connection) => connection,
                Err(error) => return vec![Err(Unserved::Refused(error.text)); commands.len()],
            }
        };
        let mut answers =
            vec![Err(Unserved::Unknown(format!("no reply from {node}"))); commands.len()];
        let Ok(Ok(())) = timeout_at(deadline, connection.send(commands)).await else {
            answers[commands.len() - 1] = Err(Unserved::Refused(format!("not sent to {node}")));
            return answers;
        };
        for answer in &mut answers {
            let Ok(Ok(reply)) = timeout_at(deadline, connection.reply()).await else {
                break;
            };
            *answer = match reply {
                Reply::Error(text) if text.starts_with(b"INDOUBT ") => {
                    Err(Unserved::Unknown(String::from_utf8_lossy(&text).into()))
                }
                Reply::Error(text)
                    if REFUSALS
                        .iter()
                        .any(|start| text.starts_with(start.as_bytes())) =>
                {
                    Err(Unserved::Refused(String::from_utf8_lossy(&text).into()))
                }
                reply => Ok(reply),
            };
        }
        // The node closes after a relayed write in doubt, and refuses the commands behind a failure.
        let ends = |answer: &Answer| match answer {
            Ok(_) => false,
            Err(Unserved::Refused(text)) => {
                text.starts_with("LOADING ") || text.starts_with("CLUSTERDOWN ")
            }
            Err(Unserved::Unknown(_)) => true,
        };
        if !answers.iter().any(ends) {
            self.connections.insert(node, connection);
        }
        answers
    }
}

/// The node that a MOVED names; `None` unless it has the slot of `key` and a cluster-mode port.
fn redirection(text: &str, key: &str) -> Option<NodeId> {
    let endpoint = text.strip_prefix(&format!("MOVED {} ", slot(key)))?;
    let endpoint: SocketAddr = endpoint.parse().ok()?;
    match Host::at(endpoint.ip())? {
        Host::Node(node) if endpoint.port() == CLUSTER_PORT => Some(node),
        _ => None,
    }
}
