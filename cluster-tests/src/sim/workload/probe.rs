//! Requests that test whether one node serves and answers in time.
//!
//! The clients of workloads give up early and move to other nodes, so they notice neither. Probes
//! have a machine and a database of their own, and count as no operation of the run.

use std::time::Duration;

use kelp_client::{CallError, Connection};
use kelp_redis::Reply;
use kelp_seams::Monotonic;
use kelp_server::node::RespOutage;
use kelp_state::NodeId;
use kelp_wire::Status;
use kelp_workloads::{ClientHost, Env, RedisConnection, put_or_get};
use tokio::time::{Instant, sleep, timeout_at};

use crate::sim::Host;

/// The machine of all probes. No fault slows it down.
pub(in crate::sim) const HOST: Host = Host::Client(CLIENT_HOST.0);
const CLIENT_HOST: ClientHost = ClientHost(u8::MAX);

const DATABASE: u8 = 3;
const KEY: &str = "probe";

const CONNECT_TIME_MAX: Duration = Duration::from_secs(1);

/// The range of the deadline of a binary request.
const DEADLINE: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];

/// The deadline of a request that must succeed. It allows for slow disks.
const SERVICE_DEADLINE: Duration = Duration::from_secs(3);

/// With `resp_outage = "errors"`, the manual promises a Redis client a reply within this time.
const REDIS_DEADLINE: Duration = Duration::from_millis(2_500);

/// Time for the network: a request and its reply may together be lost three times.
const TRANSIT_MAX: Duration = Duration::from_millis(1_600);

/// The range of the pause between two timed requests. Most stalls are longer.
const PAUSE: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(1_200)];

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A request that got neither a reply nor a closed connection in time.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "node {node} did not answer {request}, sent at {:?} with a deadline of {deadline:?}",
    Duration::from_nanos(.sent.as_nanos())
)]
pub struct Unanswered {
    pub(in crate::sim) node: NodeId,
    request: String,
    pub(in crate::sim) sent: Monotonic,
    deadline: Duration,
}

/// A client of one node, on both ports.
pub(in crate::sim) struct Probe {
    env: Env,
    node: NodeId,
    binary: Option<Connection>,
    redis: Option<RedisConnection>,
}

enum Missed {
    /// An error reply, or no connection.
    Refused(String),
    Unanswered(Unanswered),
}

impl Probe {
    pub(in crate::sim) fn new(env: &Env, node: NodeId) -> Self {
        Self {
            env: env.fork(&format!("probe of {node}")),
            node,
            binary: None,
            redis: None,
        }
    }

    /// Returns once a write and then a read have succeeded. Passes on why an attempt has failed.
    pub(in crate::sim) async fn until_served(mut self, failed: impl Fn(String)) {
        for (is_write, name) in [(true, "write"), (false, "read")] {
            failed(format!("no {name} has returned"));
            while let Err(missed) = self.ask_binary(is_write, SERVICE_DEADLINE).await {
                failed(match missed {
                    Missed::Refused(reason) => format!("a {name} failed: {reason}"),
                    Missed::Unanswered(_) => format!("a {name} got no reply"),
                });
                self.binary = None;
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Reads and writes until the clients stop. Any reply in time will do. With
    /// [`RespOutage::Reconnect`], only the client port has a deadline.
    pub(in crate::sim) async fn time_replies(
        mut self,
        outage: RespOutage,
        unanswered: impl Fn(Unanswered),
    ) {
        let (stopped, rng) = (self.env.stopped(), self.env.rng().clone());
        while !*stopped.borrow() {
            let is_write = rng.chance(250);
            let result = if rng.chance(600) || outage == RespOutage::Reconnect {
                let deadline = rng.duration(DEADLINE[0], DEADLINE[1]);
                self.ask_binary(is_write, deadline).await
            } else {
                self.ask_redis(is_write).await
            };
            if let Err(Missed::Unanswered(request)) = result {
                unanswered(request);
            }
            sleep(rng.duration(PAUSE[0], PAUSE[1])).await;
        }
    }

    async fn ask_binary(&mut self, is_write: bool, deadline: Duration) -> Result<(), Missed> {
        let connection = match self.binary.take().filter(|open| open.closed().is_none()) {
            Some(connection) => connection,
            None => self.connect_binary().await?,
        };
        let value = is_write.then_some(KEY.as_bytes());
        let request = put_or_get(DATABASE, KEY.as_bytes(), value).with_deadline(deadline);
        let overdue = self.overdue(if is_write { "a put" } else { "a get" }, deadline);
        let until = Instant::now() + deadline + TRANSIT_MAX;
        let reply = match connection.call(&request, until).await {
            Ok(reply) => reply,
            Err(CallError::TimedOut { .. }) => return Err(overdue),
            Err(error) => return Err(Missed::Refused(error.to_string())),
        };
        self.binary = Some(connection);
        match reply.status {
            Status::Ok => Ok(()),
            status => Err(Missed::Refused(format!("{status}: {}", reply.error_text()))),
        }
    }

    async fn connect_binary(&mut self) -> Result<Connection, Missed> {
        let (env, transport) = (&self.env, self.env.transport(CLIENT_HOST));
        let opened = env.connect(&*transport, self.node, None, CONNECT_TIME_MAX);
        opened
            .await
            .map_err(|error| Missed::Refused(error.to_string()))
    }

    async fn ask_redis(&mut self, is_write: bool) -> Result<(), Missed> {
        let mut connection = match self.redis.take() {
            Some(connection) => connection,
            None => self.connect_redis().await?,
        };
        let command: &[&str] = if is_write {
            &["SET", KEY, KEY]
        } else {
            &["GET", KEY]
        };
        self.exchange(&mut connection, command).await?;
        self.redis = Some(connection);
        Ok(())
    }

    async fn connect_redis(&mut self) -> Result<RedisConnection, Missed> {
        let transport = self.env.secure_transport(CLIENT_HOST);
        let address = self.env.redis_endpoint(self.node);
        let deadline = Instant::now() + CONNECT_TIME_MAX;
        let dialled =
            RedisConnection::dial(&*transport, &address, self.env.target(), deadline).await;
        let mut connection = dialled.map_err(|error| Missed::Refused(error.text))?;
        let database = DATABASE.to_string();
        self.exchange(&mut connection, &["SELECT", &database])
            .await?;
        Ok(connection)
    }

    async fn exchange(
        &mut self,
        connection: &mut RedisConnection,
        command: &[&str],
    ) -> Result<(), Missed> {
        let overdue = self.overdue(command[0], REDIS_DEADLINE);
        let exchanged = async {
            connection.send(&[command]).await?;
            connection.reply().await
        };
        match timeout_at(Instant::now() + REDIS_DEADLINE + TRANSIT_MAX, exchanged).await {
            Ok(Ok(Reply::Error(text))) => {
                Err(Missed::Refused(String::from_utf8_lossy(&text).into()))
            }
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(Missed::Refused(error.to_string())),
            Err(_) => Err(overdue),
        }
    }

    /// The result of a request that is sent now, should it get no reply.
    fn overdue(&self, request: &str, deadline: Duration) -> Missed {
        Missed::Unanswered(Unanswered {
            node: self.node,
            request: request.to_owned(),
            sent: self.env.now(),
            deadline,
        })
    }
}
