//! The health port: only `/livez` and `/readyz`, for clients without a certificate.
//!
//! Kubelets and load balancers reach it in plaintext from other hosts, so replies have no details.
//! It opens before the node starts: during recovery the node is alive but not ready.

use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use kelp_client::{Listener, Transport};
use tokio::sync::watch;

use super::{PLAIN_TYPE, Page, ReadinessSource, connections, page, verdict};
use crate::base::accept::AcceptLoop;

/// Connections at a time. A probe has one for some milliseconds.
const CONNECTIONS_MAX: usize = 32;

/// Unset until the node has started. Weak, so that it does not keep the node open.
type SourceSlot = Arc<OnceLock<Weak<dyn ReadinessSource>>>;

/// The open port, until it is dropped.
pub(crate) struct HealthPort {
    address: SocketAddr,
    node: SourceSlot,
    /// Dropping it closes the port.
    _stop: watch::Sender<bool>,
}

/// The address cannot be listened on.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on the health address {address}")]
pub(crate) struct ListenError {
    address: SocketAddr,
    pub(crate) source: io::Error,
}

impl HealthPort {
    /// Opens the port within a tokio runtime; no node is ready yet.
    pub(crate) async fn open(
        address: SocketAddr,
        transport: &dyn Transport,
    ) -> Result<Self, ListenError> {
        let failed = |source| ListenError { address, source };
        let listener = transport.listen(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let node = SourceSlot::default();
        let (stop, stopped) = watch::channel(false);
        tokio::spawn(run(listener, Arc::clone(&node), stopped));
        Ok(Self {
            address,
            node,
            _stop: stop,
        })
    }

    /// The bound address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the readiness source. Only the first call has an effect.
    pub(crate) fn set_source(&self, node: &Arc<dyn ReadinessSource>) {
        self.node.get_or_init(|| Arc::downgrade(node));
    }
}

async fn run(listener: Box<dyn Listener>, node: SourceSlot, stop: watch::Receiver<bool>) {
    let router = Router::new()
        .route("/livez", get(live).options(live))
        .route("/readyz", get(is_ready).options(is_ready))
        .with_state(node);
    let enter = |stream, _| ready(Some((stream, router.clone())));
    let accepting = AcceptLoop::new(listener, "health");
    connections::serve(accepting, CONNECTIONS_MAX, enter, stop).await;
}

async fn live() -> Page {
    page(StatusCode::OK, PLAIN_TYPE, "ok\n".to_owned())
}

async fn is_ready(State(node): State<SourceSlot>) -> Page {
    let node = node.get().and_then(Weak::upgrade);
    let (status, word) =
        verdict(node.is_some_and(|node| node.checks().iter().all(|check| check.ready)));
    page(status, PLAIN_TYPE, word.to_owned())
}

#[cfg(test)]
mod tests;
