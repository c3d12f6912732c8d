//! Keeps a node out of Raft until its rollback check has passed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_raft::{BusError, PeerBus, PeerClass, SendPermit};
use kelp_state::NodeId;
use tokio::sync::watch;

/// Closed at first, and opened once.
#[derive(Debug)]
pub(crate) struct RaftGate {
    open: watch::Sender<bool>,
}

impl RaftGate {
    pub(crate) fn new() -> Self {
        Self {
            open: watch::Sender::new(false),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        *self.open.borrow()
    }

    pub(crate) fn open(&self) {
        self.open.send_replace(true);
    }

    /// Becomes true when the gate opens.
    pub(crate) fn watch(&self) -> watch::Receiver<bool> {
        self.open.subscribe()
    }

    /// Resolves when it is open.
    pub(crate) async fn opened(&self) {
        // The sender lives as long as this.
        drop(self.watch().wait_for(|open| *open).await);
    }
}

/// Fails all calls while the gate is closed.
pub(crate) struct GatedBus {
    bus: Arc<dyn PeerBus>,
    gate: Arc<RaftGate>,
}

impl GatedBus {
    pub(crate) fn new(bus: Arc<dyn PeerBus>, gate: Arc<RaftGate>) -> Self {
        Self { bus, gate }
    }
}

impl PeerBus for GatedBus {
    fn process_ended(&self, peer: NodeId) -> BoxFuture<'static, ()> {
        self.bus.process_ended(peer)
    }

    fn call(
        &self,
        peer: NodeId,
        class: PeerClass,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        self.call_permitted(peer, class, request, deadline, SendPermit::default())
    }

    fn call_permitted(
        &self,
        peer: NodeId,
        class: PeerClass,
        request: Bytes,
        deadline: Duration,
        permit: SendPermit,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        if self.gate.is_open() {
            return self
                .bus
                .call_permitted(peer, class, request, deadline, permit);
        }
        let reason = "the disk of this node is not checked yet".to_owned();
        ready(Err(BusError::Unreachable(reason))).boxed()
    }
}
