//! Creates clients that vary in known nodes, connection sharing and timeouts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_client::{Client, ConnectionOptions};
use kelp_wire::NodeId;

use crate::ClientHost;
use crate::any_client::AnyClient;
use crate::env::Env;
use crate::process::Process;
use crate::raw::RawClient;
use crate::redis::RedisClient;

/// Probability that a client shares the previous client's connection, for concurrent requests.
const SHARED_PERMILLE: u64 = 350;

/// How long a client waits for a connection before it tries another node.
const CONNECT_TIME_MAX: Duration = Duration::from_millis(300);

/// How many of the Rust clients write through sessions, and so may send a write again.
const IN_SESSION_PERMILLE: u64 = 600;

/// Probability that a client synchronises its bursts with other clients.
const IN_STEP_PERMILLE: u64 = 750;

/// Shortest and longest time from one common burst to the next.
pub(crate) const BEAT: [Duration; 2] = [Duration::from_millis(700), Duration::from_secs(2)];

/// Creates the clients of a workload.
pub struct ClientFactory {
    env: Env,
    host: ClientHost,
    /// Clients so far.
    count: usize,
    /// The index of the node that the first client uses.
    first: usize,
    beat: Duration,
    last: Option<(Option<NodeId>, Client)>,
}

impl ClientFactory {
    /// Clients on a machine of their own.
    pub fn new(env: &Env) -> Self {
        let rng = env.rng().fork("crew");
        let [low, high] = BEAT;
        Self {
            env: env.clone(),
            host: env.next_host(),
            count: 0,
            first: rng.index(env.nodes().len()),
            beat: rng.duration(low, high),
            last: None,
        }
    }

    /// Creates every third client with `third` and the rest with `usual`, and passes each to `run`.
    pub(crate) fn all<F>(
        mut self,
        third: fn(&mut Self) -> Process,
        usual: fn(&mut Self) -> Process,
        run: impl Fn(Process) -> F,
    ) -> Vec<BoxFuture<'static, ()>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        (0..self.env.clients())
            .map(|client| {
                let next = if client % 3 == 0 { third } else { usual };
                run(next(&mut self)).boxed()
            })
            .collect()
    }

    /// The next client of the binary protocol. Every other one knows a single node, each of the nodes
    /// in turn. A target without that protocol gets a Redis client.
    pub(crate) fn kelp(&mut self) -> Process {
        if self.env.target().client_port.is_none() {
            return self.redis();
        }
        let (env, reach) = self.next();
        let shared = self.last.take_if(|_| env.rng().chance(SHARED_PERMILLE));
        let (node, client) = shared.unwrap_or_else(|| (reach, self.client(&env, reach)));
        self.last = Some((node, client.clone()));
        self.process(&env, node, AnyClient::Kelp(client))
    }

    /// The next Redis client, or one of the binary protocol if the target has no Redis port.
    pub(crate) fn redis(&mut self) -> Process {
        if self.env.target().redis_port.is_none() {
            return self.kelp();
        }
        let (env, reach) = self.next();
        self.redis_process(&env, reach)
    }

    fn redis_process(&self, env: &Env, reach: Option<NodeId>) -> Process {
        let nodes = self.nodes(reach);
        let endpoints: Vec<String> = nodes.iter().map(|node| env.redis_endpoint(*node)).collect();
        let first = env.rng().index(endpoints.len());
        let client = RedisClient::new(
            env.secure_transport(self.host),
            endpoints,
            first,
            env.target(),
        );
        self.process(env, reach, AnyClient::Redis(client))
    }

    /// The next misbehaving client, which knows all nodes.
    pub(crate) fn raw(&mut self) -> Process {
        let (env, _) = self.next();
        let endpoints = env.nodes().iter().map(|node| env.client_endpoint(*node));
        let rng = env.rng().fork("raw");
        let client = RawClient::new(
            env.secure_transport(self.host),
            endpoints.collect(),
            rng,
            env.target(),
        );
        self.process(&env, None, AnyClient::Raw(client))
    }

    /// A native or a Redis client, at random.
    pub(crate) fn any(&mut self) -> Process {
        if self.env.rng().chance(500) {
            self.kelp()
        } else {
            self.redis()
        }
    }

    /// A client that knows this node only; of the binary protocol if the target has that.
    pub(crate) fn at(&mut self, node: NodeId) -> Process {
        let (env, _) = self.next();
        if env.target().client_port.is_none() {
            return self.redis_process(&env, Some(node));
        }
        let client = self.client(&env, Some(node));
        self.process(&env, Some(node), AnyClient::Kelp(client))
    }

    /// A bare client that knows all nodes.
    pub fn bare(&mut self) -> Client {
        let (env, _) = self.next();
        self.client(&env, None)
    }

    fn next(&mut self) -> (Env, Option<NodeId>) {
        let env = self.env.fork(&format!("client {}", self.count));
        let nodes = env.nodes();
        let node = nodes[(self.first + self.count / 2) % nodes.len()];
        let knows_one = self.count.is_multiple_of(2) && !env.nodes_leave();
        let reach = knows_one.then_some(node);
        self.count += 1;
        // Some clients get their own host, so that a partition can separate them.
        if env.rng().chance(500) {
            self.host = env.next_host();
            self.last = None;
        }
        (env, reach)
    }

    fn process(&self, env: &Env, node: Option<NodeId>, any_client: AnyClient) -> Process {
        let in_step = env.rng().chance(IN_STEP_PERMILLE);
        Process::new(env, node, any_client).in_step(in_step.then_some(self.beat))
    }

    fn nodes(&self, reach: Option<NodeId>) -> Vec<NodeId> {
        reach.map_or_else(|| self.env.nodes().to_vec(), |node| vec![node])
    }

    /// A client that knows the node `reach`, or else all.
    pub(crate) fn client(&self, env: &Env, reach: Option<NodeId>) -> Client {
        let nodes = self.nodes(reach);
        let builder = Client::builder()
            .endpoints(nodes.iter().map(|node| env.client_endpoint(*node)))
            .connect_timeout(CONNECT_TIME_MAX)
            .attempt_timeout(CONNECT_TIME_MAX)
            .exactly_once(env.rng().chance(IN_SESSION_PERMILLE))
            .transport(env.transport(self.host))
            .rng(Arc::new(env.rng().fork("client")));
        let builder = builder.connection_options(ConnectionOptions {
            tls: env.target().tls.clone(),
            login: env.target().login.clone(),
            ..ConnectionOptions::default()
        });
        builder
            .build()
            .expect("the endpoints of a target are addresses with ports")
    }
}
