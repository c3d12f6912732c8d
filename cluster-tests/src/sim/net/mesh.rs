//! The mesh of whole peer messages, as a node sees it.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kelp_raft::{BusError, HandleError, PeerBus, PeerClass, PeerHandler, SendPermit};
use kelp_server::peer::PeerMesh;
use kelp_state::NodeId;
use tokio::time::{Instant, timeout_at};

use super::Network;
use super::link::LinkKey;
use super::message::{Inbound, InboundCall};
use crate::sim::Host;

/// The mesh endpoint of one node process.
#[derive(Clone)]
pub(super) struct NodeMesh {
    network: Network,
    node: NodeId,
    incarnation: u64,
}

impl NodeMesh {
    pub(super) fn new(network: Network, node: NodeId, incarnation: u64) -> Self {
        Self {
            network,
            node,
            incarnation,
        }
    }
}

impl PeerMesh for NodeMesh {
    fn bus(&self) -> Arc<dyn PeerBus> {
        Arc::new(self.clone())
    }

    fn serve(&self, handler: Arc<dyn PeerHandler>) {
        let (node, incarnation) = (self.node, self.incarnation);
        let serial = self.network.with(|state| {
            let alive = state.is_current(Host::Node(node), incarnation);
            alive.then(|| state.serve(node, handler.features()))
        });
        if let Some(serial) = serial {
            let pump = Pump {
                network: self.network.clone(),
                node,
                serial,
                handler,
                sessions: BTreeMap::new(),
                strays: Session::default(),
            };
            tokio::spawn(pump.run());
        }
    }
}

impl PeerBus for NodeMesh {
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
        let deadline = Instant::now() + deadline;
        let (node, incarnation) = (self.node, self.incarnation);
        let key = LinkKey {
            from: node,
            to: peer,
            class,
        };
        let refusal = |reason: &str| Err(BusError::Unreachable(reason.to_owned()));
        let called = self.network.with(|state| {
            if !state.is_current(Host::Node(node), incarnation) {
                return refusal("this node is off the network");
            }
            if peer == node {
                return refusal("a node does not call itself");
            }
            state.call(key, request, permit)
        });
        let (id, receiver) = match called {
            Ok(called) => called,
            Err(error) => return ready(Err(error)).boxed(),
        };
        let network = self.network.clone();
        async move {
            match timeout_at(deadline, receiver).await {
                Ok(Ok(reply)) => reply,
                Ok(Err(_)) => Err(BusError::Lost("this node is off the network".to_owned())),
                Err(_) => Err(network.with(|state| state.expire(key, id))),
            }
        }
        .boxed()
    }
}

/// A request that the handler has finished.
struct Reply {
    call: InboundCall,
    result: Result<Bytes, HandleError>,
}

/// The requests of one connection that are being answered.
#[derive(Default)]
struct Session {
    incarnation: u64,
    running: FuturesUnordered<BoxFuture<'static, Reply>>,
}

/// Answers the requests that reach a node, within its runtime.
struct Pump {
    network: Network,
    node: NodeId,
    serial: u64,
    handler: Arc<dyn PeerHandler>,
    sessions: BTreeMap<LinkKey, Session>,
    /// Stray requests, whose replies are discarded.
    strays: Session,
}

impl Pump {
    async fn run(mut self) {
        poll_fn(|context| self.poll(context)).await;
    }

    /// Ready when the node no longer serves.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let mut idle = true;
            let mut running = 0;
            let sessions = self.sessions.values_mut();
            for session in sessions.chain([&mut self.strays]) {
                while let Poll::Ready(Some(reply)) = session.running.poll_next_unpin(context) {
                    idle = false;
                    answer(&self.network, reply);
                }
                running += session.running.len();
            }
            let taken = self.network.with(|state| {
                state.take_requests(self.node, self.serial, running, context.waker())
            });
            match taken {
                Poll::Pending if idle => return Poll::Pending,
                Poll::Pending => {}
                Poll::Ready(None) => return Poll::Ready(()),
                Poll::Ready(Some(requests)) => {
                    for request in requests {
                        self.handle(request, context);
                    }
                }
            }
        }
    }

    /// Takes a request and polls its future for the first time, in order of arrival.
    fn handle(&mut self, request: Inbound, context: &mut Context<'_>) {
        let Inbound { key, bytes, call } = request;
        let session = match call.place {
            None => &mut self.strays,
            Some((incarnation, _)) => {
                let session = self.sessions.entry(key).or_default();
                if session.incarnation != incarnation {
                    // As in production: what an older connection asked for is dropped before the
                    // first request of its successor is handled.
                    *session = Session {
                        incarnation,
                        ..Session::default()
                    };
                }
                session
            }
        };
        let reply = self.handler.handle(key.from, key.class, bytes);
        let mut future = reply.map(move |result| Reply { call, result }).boxed();
        match future.poll_unpin(context) {
            Poll::Ready(reply) => answer(&self.network, reply),
            Poll::Pending => session.running.push(future),
        }
    }
}

fn answer(network: &Network, reply: Reply) {
    network.with(|state| state.reply(reply.call, reply.result.ok()));
}

impl Drop for Pump {
    /// Also when the runtime of the node ends.
    fn drop(&mut self) {
        let (node, serial) = (self.node, self.serial);
        self.network.with(|state| state.stop_serving(node, serial));
    }
}
