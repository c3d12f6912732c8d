//! A node with its console, for programs that embed one.

use std::sync::Arc;
use std::time::Duration;

use kelp_raft::Raft;
use kelp_server::http::ReadinessSource;
#[doc(inline)]
pub use kelp_server::node::{
    Endpoint, EntryLimits, NodeAddresses, NodeEnd, NodeExtras, NodeLimits, NodeNetwork,
    NodeOptions, Port, RedisListener, Refusal, ReplicaWatcher, RespOrder, RespOutage, StartError,
    TelemetryMode, database_options, resident_memory,
};
use kelp_storage::{Damage, Database, Seams};
use tokio::sync::watch;

/// A running node. Dropping it without [`Node::stop`] is like killing the process.
///
/// It is a [`kelp_server::node::Node`] whose HTTP port also serves the console.
pub struct Node(kelp_server::node::Node);

impl Node {
    /// Starts a node within a tokio runtime; returns when its ports are open.
    ///
    /// On the first start of a cluster the member with the lowest id initializes it.
    pub async fn start(
        options: NodeOptions,
        seams: Seams,
        network: NodeNetwork,
    ) -> Result<Self, StartError> {
        Self::start_with(options, seams, network, NodeExtras::default()).await
    }

    /// Like [`Node::start`], with further options.
    pub async fn start_with(
        options: NodeOptions,
        seams: Seams,
        network: NodeNetwork,
        mut extras: NodeExtras,
    ) -> Result<Self, StartError> {
        extras.console = Some(kelp_console::open);
        let started = kelp_server::node::Node::start_with(options, seams, network, extras);
        started.await.map(Self)
    }

    /// Transfers leadership, finishes requests in flight and closes all, within about `grace`.
    pub async fn stop(self, grace: Duration) {
        self.0.stop(grace).await;
    }

    /// The replica, for white-box tests.
    pub fn raft(&self) -> &Raft {
        self.0.raft()
    }

    /// The database, for white-box tests.
    pub fn database(&self) -> &Database {
        self.0.database()
    }

    /// Becomes true once the node takes part in Raft. For tests.
    pub fn takes_part(&self) -> watch::Receiver<bool> {
        self.0.takes_part()
    }

    /// Where the node listens.
    pub fn addresses(&self) -> NodeAddresses {
        self.0.addresses()
    }

    /// Says whether the node should get requests, as its `/readyz` does.
    pub fn readiness(&self) -> &Arc<dyn ReadinessSource> {
        self.0.readiness()
    }

    /// Resolves with the reason when the node can no longer serve and the process must exit.
    pub async fn failed(&self) -> String {
        self.0.failed().await
    }

    /// Like [`Node::failed`], and also reports whether a restart may help.
    pub async fn ended(&self) -> NodeEnd {
        self.0.ended().await
    }

    /// The reason why the cluster rejected this node, if it did.
    pub fn refusal(&self) -> Option<Refusal> {
        self.0.refusal()
    }

    /// The corruption found in this node's data, if any.
    pub fn damage(&self) -> Option<Arc<Damage>> {
        self.0.damage()
    }
}
