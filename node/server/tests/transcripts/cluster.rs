//! Nodes and their clients, which advance together in ticks of virtual time.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::FutureExt;
use kelp_raft::Role;
use kelp_server::node::Node;
use kelp_server::ports::services::administration::{AccessRequest, ShardRequest, SplitRequest};
use kelp_server::ports::services::members::{ChangeRequest, RequestedChange};
use kelp_server::testing::local::{CLIENT_PORT, HTTP_PORT, LocalCluster, address, member};
use kelp_wire::{Request, Status};

use crate::connection::Connection;
use crate::machine::Machine;

/// Each node runs this long in its turn, so a round trip between nodes takes as long.
pub(crate) const TICK: Duration = Duration::from_millis(1);

/// The tick while a transcript only lets time pass. Short ticks cost more than an idle node does.
const LONG_TICK: Duration = Duration::from_millis(10);

/// An action ends when no client has sent or received for this long. That covers several commits.
const QUIET_TIME: Duration = Duration::from_millis(20);

/// Only a hang reaches it.
const WAIT_TIME_MAX: Duration = Duration::from_secs(30);

/// Ready nodes need this time to raise the feature version and to learn each other's ports.
const WARM_UP_TIME: Duration = Duration::from_millis(1_200);

pub(crate) struct Cluster {
    pub(crate) local: LocalCluster,
    pub(crate) machines: Vec<Machine>,
    /// The named connections, oldest first.
    pub(crate) clients: Vec<(String, Connection)>,
    options: String,
    now: Duration,
    last_transfer: Duration,
}

impl Cluster {
    /// Returns when the ports are open.
    pub(crate) fn boot(node_count: u8, options: &str, seed: u64) -> Self {
        let mut cluster = Self {
            local: LocalCluster::new(node_count, seed),
            machines: (0..node_count).map(|_| Machine::default()).collect(),
            clients: Vec::new(),
            options: options.to_owned(),
            now: Duration::ZERO,
            last_transfer: Duration::ZERO,
        };
        (1..=node_count)
            .rev()
            .for_each(|number| cluster.start(number, ""));
        cluster
    }

    /// Waits until all running nodes are ready, and makes `leader` lead its shard.
    pub(crate) fn ready(&mut self, leader: u8) {
        let is_ready = |node: &Node| node.readiness().checks().iter().all(|check| check.ready);
        self.until("readiness", &mut |cluster| {
            cluster
                .machines
                .iter()
                .all(|machine| machine.inspect(is_ready) != Some(false))
        });
        if self
            .machine(leader)
            .inspect(|node| node.raft().status().role)
            != Some(Role::Leader)
        {
            let change = RequestedChange::Lead {
                id: Some(leader.into()),
            };
            self.demand(
                leader,
                &ChangeRequest {
                    expected: None,
                    change,
                }
                .encode(),
            );
        }
        self.wait(WARM_UP_TIME);
    }

    pub(crate) fn machine(&mut self, number: u8) -> &mut Machine {
        &mut self.machines[usize::from(number) - 1]
    }

    /// `options` override those of the cluster.
    pub(crate) fn start(&mut self, number: u8, options: &str) {
        let options = format!("{} {options}", self.options);
        self.machines[usize::from(number) - 1].start(&self.local, number, self.now, &options);
        self.until("the start", &mut |cluster| {
            cluster.machine(number).inspect(|_| ()).is_some()
        });
    }

    pub(crate) fn stop(&mut self, number: u8) {
        self.machine(number).stop(Duration::from_secs(1));
        self.until("the stop", &mut |cluster| {
            cluster.machine(number).process.is_none()
        });
    }

    pub(crate) fn connect(&self, own_port: u16, number: u8, port: u16) -> Connection {
        Connection::new(
            self.local
                .network
                .open(own_port, address(number, port))
                .unwrap(),
        )
    }

    pub(crate) fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.tick(LONG_TICK.min(end.saturating_sub(self.now)));
        }
    }

    pub(crate) fn settle(&mut self) {
        self.last_transfer = self.now;
        self.until("silence", &mut |cluster| {
            cluster.now >= cluster.last_transfer + QUIET_TIME
        });
    }

    /// The response to an HTTP request, with its head.
    pub(crate) fn page(&mut self, number: u8, path: &str) -> String {
        let mut connection = self.connect(1, number, HTTP_PORT);
        connection.send_bytes(format!("GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n").as_bytes());
        self.until(path, &mut |_| {
            !connection.transfer() && connection.is_closed
        });
        String::from_utf8(connection.input.to_vec()).unwrap()
    }

    /// Sends the JSON of an operator's request, which must succeed, and returns the answer.
    pub(crate) fn demand(&mut self, number: u8, json: &str) -> String {
        let (mut connection, mut response) = (self.connect(1, number, CLIENT_PORT), None);
        connection.greet("", "");
        connection.request(&Request::Members {
            change: json.as_bytes(),
            deadline: Some(WAIT_TIME_MAX),
        });
        self.until(json, &mut |_| {
            connection.transfer();
            response = connection.response();
            response.is_some()
        });
        let (status, value) = response.unwrap();
        assert_eq!(status, Status::Ok, "{json}: {value:?}");
        String::from_utf8(value.into()).unwrap()
    }

    /// Splits onto as many new nodes, up to their restart. Until then, their slots are suspended.
    pub(crate) fn suspend_split(&mut self, options: &str) {
        self.demand(1, &AccessRequest::Shard(ShardRequest::Enable).encode());
        self.machines
            .resize_with(2 * self.machines.len(), Machine::default);
        let members = self.new_nodes().map(|number| (&member(number)).into());
        let split = SplitRequest::Split {
            shard: 0,
            at: None,
            numbers: None,
            members: members.collect(),
        };
        self.demand(1, &AccessRequest::Shards(split).encode());
        self.new_nodes()
            .for_each(|number| self.start(number, options));
        let must_restart = |node: &Node| {
            node.ended()
                .now_or_never()
                .is_some_and(|end| end.is_restart)
        };
        for number in self.new_nodes() {
            self.until("the copy", &mut |cluster| {
                cluster.machine(number).inspect(must_restart).unwrap()
            });
        }
        self.new_nodes().for_each(|number| self.stop(number));
    }

    /// The first of the new nodes then leads shard 1.
    pub(crate) fn commit_split(&mut self, options: &str) {
        let (first, last) = self.new_nodes().into_inner();
        (first..=last)
            .rev()
            .for_each(|number| self.start(number, options));
        self.ready(first);
        for number in 1..=last {
            self.until("the new map", &mut |cluster| {
                cluster.wait(Duration::from_millis(100));
                let map =
                    cluster.demand(number, &AccessRequest::Shards(SplitRequest::Map).encode());
                let map: serde_json::Value = serde_json::from_str(&map).unwrap();
                map["shards"][1].is_object()
            });
        }
    }

    /// The nodes of shard 1.
    fn new_nodes(&self) -> RangeInclusive<u8> {
        let count = u8::try_from(self.machines.len()).unwrap();
        count / 2 + 1..=count
    }

    pub(crate) fn until(&mut self, goal: &str, holds: &mut dyn FnMut(&mut Self) -> bool) {
        let end = self.now + WAIT_TIME_MAX;
        while !holds(self) {
            assert!(self.now < end, "waited in vain for {goal}");
            self.tick(TICK);
        }
    }

    fn tick(&mut self, time: Duration) {
        for (_, connection) in &mut self.clients {
            if connection.transfer() {
                self.last_transfer = self.now;
            }
        }
        for machine in &mut self.machines {
            machine.advance(time);
        }
        self.now += time;
    }
}
