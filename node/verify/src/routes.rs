//! Spreads clients that know only the first nodes over the shards, or over their successors.
//!
//! A connection to one of those goes, in turns, to that node and to the one at the same place in each
//! shard that may have the keys. So the checks cover the relay, and notice if parent and child both serve.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use kelp_admin::lock::lock;
use kelp_client::{BoxStream, Datagrams, Listener, TokioTransport, Transport};
use kelp_wire::NodeId;
use kelp_workloads::ClientHost;

use crate::fault::NewShard;
use crate::watch_losses::Losses;

/// The client ports of a shard's nodes, and then their Redis ports.
pub(crate) type Ports = Vec<String>;

pub(crate) struct Routes {
    first: Ports,
    /// The shards that may have the keys; none before the first split.
    shards: Mutex<Vec<Ports>>,
    /// The members, once they differ from the first nodes.
    successors: Mutex<Ports>,
    /// The nodes that splits have added, by their Redis ports.
    new_nodes: Mutex<BTreeMap<String, u16>>,
    turn: AtomicUsize,
    pub(crate) losses: Mutex<Losses>,
}

/// The routes as the network of one host.
pub(crate) struct HostRoutes(pub(crate) Arc<Routes>, pub(crate) ClientHost);

impl Routes {
    pub(crate) fn new(first: Ports) -> Self {
        Self {
            first,
            shards: Mutex::default(),
            successors: Mutex::default(),
            new_nodes: Mutex::default(),
            turn: AtomicUsize::new(0),
            losses: Mutex::default(),
        }
    }

    pub(crate) fn lead_to(&self, shards: Vec<Ports>) {
        *lock(&self.shards) = shards;
    }

    pub(crate) fn add_nodes(&self, new: &NewShard) {
        lock(&self.new_nodes).extend(new.redis.iter().cloned().zip(new.ids.iter().copied()));
    }

    /// The added node to which `host` has last connected.
    pub(crate) fn new_node_of(&self, host: ClientHost) -> Option<NodeId> {
        let losses = lock(&self.losses);
        lock(&self.new_nodes)
            .get(losses.address_of(host)?)
            .copied()
            .map(NodeId::new)
    }

    pub(crate) fn replace_first(&self, members: Ports) {
        *lock(&self.successors) = members;
    }

    fn replacement(&self, address: &str) -> Option<String> {
        let (shards, place) = (
            lock(&self.shards),
            self.first.iter().position(|own| own == address)?,
        );
        let (turn, successors) = (
            self.turn.fetch_add(1, Ordering::Relaxed),
            lock(&self.successors),
        );
        if !successors.is_empty() {
            // With as many members as at first, each address leads to one of its own.
            let (old, new) = (self.first.len() / 2, successors.len() / 2);
            return Some(successors[place / old * new + (place + turn * old) % new].clone());
        }
        shards.get(turn % (shards.len() + 1))?.get(place).cloned()
    }
}

impl Transport for HostRoutes {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        TokioTransport.listen(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            let Self(routes, host) = self;
            let replacement = routes.replacement(address);
            let address = replacement.as_deref().unwrap_or(address);
            lock(&routes.losses).note_connection(*host, address);
            TokioTransport.connect(address).await
        })
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        TokioTransport.bind_datagrams(address)
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        TokioTransport.resolve(address)
    }
}
