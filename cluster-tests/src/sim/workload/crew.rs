//! Creates clients that vary in known nodes, connection sharing and timeouts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_client::Client;
use kelp_raft::NodeId;

use super::door::Door;
use super::frame::Frame;
use super::process::Process;
use super::raw::RawClient;
use super::redis::RedisClient;
use crate::sim::Host;

/// Probability that a client shares the previous client's connection, for concurrent requests.
const SHARED_PERMILLE: u64 = 350;

/// How long a client waits for a connection before it tries another node.
const CONNECT_TIME_MAX: Duration = Duration::from_millis(300);

/// How many of the Rust clients write through sessions, and so may send a write again.
const IN_SESSION_PERMILLE: u64 = 600;

/// Probability that a client synchronises its bursts with other clients.
const IN_STEP_PERMILLE: u64 = 750;

/// Shortest and longest time from one common burst to the next.
const BEAT: [Duration; 2] = [Duration::from_millis(700), Duration::from_secs(2)];

/// Creates the clients of a workload.
pub struct Crew {
    frame: Frame,
    host: Host,
    /// Clients so far.
    count: usize,
    /// The index of the node that the first client uses.
    first: usize,
    beat: Duration,
    last: Option<(Option<NodeId>, Client)>,
}

impl Crew {
    /// Clients on a machine of their own.
    pub fn new(frame: &Frame) -> Self {
        let rng = frame.rng().fork("crew");
        let [low, high] = BEAT;
        Self {
            frame: frame.clone(),
            host: frame.next_host(),
            count: 0,
            first: rng.index(frame.nodes().len()),
            beat: rng.duration(low, high),
            last: None,
        }
    }

    /// Creates every third client with `third` and the rest with `usual`, and passes each to `run`.
    pub fn all<F>(
        mut self,
        third: fn(&mut Self) -> Process,
        usual: fn(&mut Self) -> Process,
        run: impl Fn(Process) -> F,
    ) -> Vec<BoxFuture<'static, ()>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        (0..self.frame.clients())
            .map(|client| {
                let next = if client % 3 == 0 { third } else { usual };
                run(next(&mut self)).boxed()
            })
            .collect()
    }

    /// The next client of the binary protocol. Every other one knows a single node, each of the nodes
    /// in turn.
    pub fn kelp(&mut self) -> Process {
        let (frame, reach) = self.next();
        let shared = self.last.take_if(|_| frame.rng().chance(SHARED_PERMILLE));
        let (node, client) = shared.unwrap_or_else(|| (reach, self.client(&frame, reach)));
        self.last = Some((node, client.clone()));
        self.process(&frame, node, Door::Kelp(client))
    }

    /// The next Redis client, or a native client if there is no Redis port.
    pub fn redis(&mut self) -> Process {
        if !self.frame.has_redis() {
            return self.kelp();
        }
        let (frame, reach) = self.next();
        let nodes = self.nodes(reach);
        let endpoints: Vec<String> = nodes
            .iter()
            .map(|node| frame.redis_endpoint(*node))
            .collect();
        let first = frame.rng().index(endpoints.len());
        let client = RedisClient::new(frame.secure_transport(self.host), endpoints, first);
        self.process(&frame, reach, Door::Redis(client))
    }

    /// The next misbehaving client, which knows all nodes.
    pub fn raw(&mut self) -> Process {
        let (frame, _) = self.next();
        let endpoints = frame
            .nodes()
            .iter()
            .map(|node| frame.client_endpoint(*node));
        let rng = frame.rng().fork("raw");
        let client = RawClient::new(frame.secure_transport(self.host), endpoints.collect(), rng);
        self.process(&frame, None, Door::Raw(client))
    }

    /// A native or a Redis client, at random.
    pub fn any(&mut self) -> Process {
        if self.frame.rng().chance(500) {
            self.kelp()
        } else {
            self.redis()
        }
    }

    /// A client of the binary protocol that knows this node only.
    pub fn at(&mut self, node: NodeId) -> Process {
        let (frame, _) = self.next();
        let client = self.client(&frame, Some(node));
        self.process(&frame, Some(node), Door::Kelp(client))
    }

    /// A bare client that knows all nodes.
    pub fn bare(&mut self) -> Client {
        let (frame, _) = self.next();
        self.client(&frame, None)
    }

    fn next(&mut self) -> (Frame, Option<NodeId>) {
        let frame = self.frame.fork(&format!("client {}", self.count));
        let nodes = frame.nodes();
        let node = nodes[(self.first + self.count / 2) % nodes.len()];
        let knows_one = self.count.is_multiple_of(2) && !frame.nodes_leave();
        let reach = knows_one.then_some(node);
        self.count += 1;
        // Some clients get their own host, so that a partition can separate them.
        if frame.rng().chance(500) {
            self.host = frame.next_host();
            self.last = None;
        }
        (frame, reach)
    }

    fn process(&self, frame: &Frame, node: Option<NodeId>, door: Door) -> Process {
        let in_step = frame.rng().chance(IN_STEP_PERMILLE);
        Process::new(frame, node, door).in_step(in_step.then_some(self.beat))
    }

    fn nodes(&self, reach: Option<NodeId>) -> Vec<NodeId> {
        reach.map_or_else(|| self.frame.nodes().to_vec(), |node| vec![node])
    }

    fn client(&self, frame: &Frame, reach: Option<NodeId>) -> Client {
        let nodes = self.nodes(reach);
        let builder = Client::builder()
            .endpoints(nodes.iter().map(|node| frame.client_endpoint(*node)))
            .connect_timeout(CONNECT_TIME_MAX)
            .attempt_timeout(CONNECT_TIME_MAX)
            .exactly_once(frame.rng().chance(IN_SESSION_PERMILLE))
            .transport(frame.transport(self.host))
            .rng(Arc::new(frame.rng().fork("client")));
        let builder = match frame.tls() {
            Some(tls) => builder.tls(tls.clone()),
            None => builder,
        };
        builder
            .build()
            .expect("endpoints of a simulation are addresses with ports")
    }
}
