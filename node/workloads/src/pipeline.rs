//! Ordering guarantees for pipelined requests on one connection.
//!
//! Each connection writes and reads two keys of its own without waiting for replies. Writes apply
//! in send order, and a read sees every earlier write to its key and no later one. This tests reads
//! that wait for a write in flight, including a write to the other key.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_client::{CallError, Connection, PendingReply, Reply, Status, Transport};
use kelp_wire::NodeId;
use tokio::time::Instant;

use crate::any_client::outcome_of_error;
use crate::env::Env;
use crate::factory::ClientFactory;
use crate::keyed::Keyed;
use crate::keys::KeyRing;
use crate::process::Process;
use crate::raw::put_or_get;
use kelp_history::{Anomaly, CallId, Operation, Outcome, ProcessId, Reply as Answer, Seen};

const NAME: &str = "pipeline";

/// Maximum requests in flight per connection.
const DEPTH_MAX: u64 = 6;

/// The client-side timeout.
const TIMEOUT: Duration = Duration::from_millis(700);

/// The deadline sent to the node; shorter, so that its reply arrives before the timeout.
const DEADLINE: Duration = Duration::from_millis(630);

/// Bursts on one connection; then another connection takes a fresh key.
const BURSTS_MAX: u32 = 25;

/// The clients record violations as they see them.
pub(crate) fn workload() -> Keyed {
    Keyed::new(NAME, KeyRing::new("pipeline/", 1), clients)
}

fn clients(env: &Env, keys: &KeyRing) -> Vec<BoxFuture<'static, ()>> {
    let mut factory = ClientFactory::new(env);
    // Each of them does as much as two that wait for their answers.
    (0..env.clients().div_ceil(2))
        .map(|client| {
            let nodes = env.nodes();
            let node = nodes[usize::from(client) % nodes.len()];
            let part = env.fork(&format!("pipe {client}"));
            let pipe = Pipe {
                transport: part.transport(part.next_host()),
                env: part,
                node,
            };
            run(pipe, factory.at(node), keys.clone()).boxed()
        })
        .collect()
}

/// Opens connections to one node.
struct Pipe {
    env: Env,
    node: NodeId,
    transport: Arc<dyn Transport>,
}

/// A request in flight.
struct Sent {
    call: CallId,
    operation: Operation,
    reply: PendingReply,
}

/// Paces itself by the pauses of `process`.
async fn run(pipe: Pipe, mut process: Process, keys: KeyRing) {
    while process.pause().await {
        let opened = pipe.env.connect(&*pipe.transport, pipe.node, None, TIMEOUT);
        let Ok(connection) = opened.await else {
            continue;
        };
        let mut own = [OwnKey::new(keys.fresh()), OwnKey::new(keys.fresh())];
        for _ in 0..BURSTS_MAX {
            let sent = pipe.burst(&connection, &own, &mut process);
            let is_healthy = !sent.is_empty() && pipe.settle(sent, &mut own).await;
            if !is_healthy || !process.pause().await {
                break;
            }
        }
    }
}

impl Pipe {
    /// Sends several requests at once, as far as the connection takes them.
    fn burst(&self, connection: &Connection, own: &[OwnKey], process: &mut Process) -> Vec<Sent> {
        let count = self.env.rng().within(2, DEPTH_MAX);
        let deadline = Instant::now() + TIMEOUT;
        let mut sent = Vec::new();
        for _ in 0..count {
            let key = &self.env.rng().pick(own).key;
            let operation = if self.env.rng().chance(500) {
                Operation::Read { key: key.clone() }
            } else {
                Operation::Write {
                    key: key.clone(),
                    value: process.value(),
                }
            };
            let number = self.env.next_process();
            match self.send(connection, number, operation, deadline) {
                Some(sending) => sent.push(sending),
                None => break,
            }
        }
        sent
    }

    fn send(
        &self,
        connection: &Connection,
        process: ProcessId,
        operation: Operation,
        deadline: Instant,
    ) -> Option<Sent> {
        let target = self.env.target();
        let key = target.key(operation.keys().first()?);
        let request = match &operation {
            Operation::Write { value, .. } => put_or_get(target.database, &key, Some(value)),
            _ => put_or_get(target.database, &key, None),
        };
        let request = request.with_deadline(DEADLINE);
        let call = self.env.invoke(process, Some(self.node), &operation);
        if let Ok(Some(reply)) = connection.try_start(&request, deadline) {
            return Some(Sent {
                call,
                operation,
                reply,
            });
        }
        let outcome = Outcome::Fail("was not sent".to_owned());
        self.env
            .returned(call, Some(self.node), &operation, &outcome);
        None
    }

    /// Awaits and checks all replies in order. Returns false if a call failed on the connection.
    async fn settle(&self, sent: Vec<Sent>, own: &mut [OwnKey]) -> bool {
        let mut is_healthy = true;
        for Sent {
            call,
            operation,
            reply,
        } in sent
        {
            let result = reply.await;
            is_healthy &= result.is_ok();
            let outcome = outcome(&operation, result);
            self.env
                .returned(call, Some(self.node), &operation, &outcome);
            let keys = operation.keys();
            for key in own.iter_mut().filter(|own| keys.contains(&&own.key)) {
                if let Err(text) = key.check_next(&operation, &outcome) {
                    self.env.report(Anomaly::Reordered, text);
                }
            }
        }
        is_healthy
    }
}

fn outcome(operation: &Operation, result: Result<Reply, CallError>) -> Outcome {
    let (executed, reason) = match result {
        Ok(reply) if !reply.status.is_error() => {
            let is_found = reply.status == Status::Ok;
            let seen = match operation {
                Operation::Write { .. } => Seen::Done,
                _ => Seen::Value(is_found.then_some(reply.value)),
            };
            let revision = reply.revision;
            return Outcome::Ok(Answer { seen, revision });
        }
        Ok(reply) => (reply.status.executed(), reply.error_text()),
        Err(error) => (error.executed(), error.to_string()),
    };
    outcome_of_error(operation.is_write(), executed, reason)
}

/// A key that only one connection writes, and its possible values at the next request.
struct OwnKey {
    key: Bytes,
    /// In the order of the writes; the first is the last one that is certain.
    possible: Vec<Option<Bytes>>,
}

impl OwnKey {
    fn new(key: Bytes) -> Self {
        Self {
            key,
            possible: vec![None],
        }
    }

    /// Checks the next request in the order of sending, with its outcome.
    fn check_next(&mut self, operation: &Operation, outcome: &Outcome) -> Result<(), String> {
        match (operation, outcome) {
            (Operation::Write { value, .. }, Outcome::Ok(_)) => {
                self.possible = vec![Some(value.clone())];
            }
            (Operation::Write { value, .. }, Outcome::Info(_)) => {
                self.possible.push(Some(value.clone()));
            }
            (Operation::Read { .. }, Outcome::Ok(answer)) => {
                let Seen::Value(found) = &answer.seen else {
                    return Ok(());
                };
                let place = self.possible.iter().position(|value| value == found);
                let Some(place) = place else {
                    let (key, possible) = (&self.key, &self.possible);
                    return Err(format!(
                        "a read of {key:?} behind writes of its own connection found {found:?}, \
                         which is none of {possible:?}"
                    ));
                };
                // Earlier values are overwritten; later ones may still come.
                self.possible.drain(..place);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
