//! The HTTP port: Prometheus metrics, liveness and readiness probes, and the routes of a console.
//!
//! `routes` lists the paths. The node defines readiness through [`ReadinessSource`]. `HealthPort`
//! optionally serves the probes on a port of their own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::http::{HeaderName, StatusCode};
use kelp_client::{BoxStream, Listener};
use tokio::sync::watch;

use super::connections::client_timeouts::client_timeout;
use crate::access::{Access, AccessGate, Peer, PortKind};
use crate::base::accept::AcceptLoop;
use crate::base::wrong_port;
use crate::observe::Observer;
use crate::security::tls::{Accepted, PortStream, PortTls};

pub use client::{CHALLENGE, Client, basic_login, is_basic, log_in};
pub use console::{Console, ConsoleParts, OpenConsole};
pub(crate) use health::HealthPort;

pub mod client;
pub mod connections;
mod console;
mod health;
pub mod hosts;
mod routes;
#[cfg(test)]
mod tests;

/// The name of the port in logs.
const PORT: &str = "http";

/// Connections at a time. Prometheus and a few probes need one each; the console gets 16.
const CONNECTIONS_MAX: usize = 64;

/// Time for the first byte and the TLS handshake.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

const PLAIN_TYPE: &str = "text/plain; charset=utf-8";

/// The allowed methods. Load balancers probe with any of them; `HAProxy` defaults to OPTIONS.
const METHODS: &str = "GET, HEAD, OPTIONS";

/// One condition of readiness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadinessCheck {
    /// A short name: `leader`, `applied`, `running`.
    pub name: &'static str,
    /// Whether it holds.
    pub ready: bool,
    /// An explanation for the operator.
    pub detail: String,
}

/// Says whether the node should get requests now.
pub trait ReadinessSource: Send + Sync + 'static {
    /// All checks; the node is ready when every one of them holds. Must be quick.
    fn checks(&self) -> Vec<ReadinessCheck>;
}

/// What the port serves, and to whom.
pub(crate) struct HttpPort {
    pub(crate) tls: PortTls,
    pub(crate) observer: Observer,
    pub(crate) readiness: Arc<dyn ReadinessSource>,
    /// `None`: there are no users, and `tls` alone decides.
    pub(crate) access: Option<Arc<Access>>,
    /// `None`: there is no console.
    pub(crate) console: Option<Arc<dyn Console>>,
}

impl HttpPort {
    /// Serves until `stop` is set or its sender is dropped, then closes all connections.
    pub(crate) async fn serve(self, listener: Box<dyn Listener>, stop: watch::Receiver<bool>) {
        let (port, router) = (Arc::new(self), routes::router());
        let enter = |stream, address| {
            let (port, router) = (Arc::clone(&port), router.clone());
            async move {
                let console = port.console.clone();
                let (stream, client) = port.enter(stream, address).await?;
                let client = Arc::new(client);
                let router = match console {
                    Some(console) => router.fallback_service(console.router(Arc::clone(&client))),
                    None => router,
                };
                Some((stream, router.with_state(client)))
            }
        };
        let accepting = AcceptLoop::new(listener, PORT);
        connections::serve(accepting, CONNECTIONS_MAX, enter, stop).await;
    }

    /// Runs the handshake. Returns `None` if the connection is refused.
    async fn enter(
        self: Arc<Self>,
        stream: BoxStream,
        address: SocketAddr,
    ) -> Option<(PortStream, Client)> {
        let stream = match client_timeout(Some(HANDSHAKE_TIME_MAX), self.tls.meet(stream)).await {
            Ok(Ok(Accepted::Ready(stream))) => stream,
            Ok(Ok(Accepted::NotTls(stream))) => PortStream::Plain(stream),
            Ok(Err(error)) => {
                let metrics = self.observer.connections();
                metrics.handshake_failed(PORT, address, &error);
                tracing::debug!(%error, "http connection refused");
                return None;
            }
            Err(_) => {
                tracing::debug!("http connection was silent");
                return None;
            }
        };
        // Kelp's own client recognizes a response in HTTP; a Redis client does not.
        if matches!(&stream, PortStream::Plain(plain) if plain.first() == Some(b'*')) {
            wrong_port::answer(stream, "HTTP", b'*').await;
            return None;
        }
        let peer = Peer::of(PortKind::Http, &self.tls, address, &stream);
        let is_revoked = |access| AccessGate::new(access, peer.clone()).is_ended();
        if self.access.as_ref().is_some_and(is_revoked) {
            return None;
        }
        let client = Client {
            is_probe_only: !stream.is_tls() && !self.tls.allows_plaintext(),
            is_tls: stream.is_tls(),
            port: self,
            peer,
        };
        Some((stream, client))
    }
}

type Page = (StatusCode, [(HeaderName, &'static str); 2], String);

fn page(status: StatusCode, kind: &'static str, text: String) -> Page {
    (status, [(CONTENT_TYPE, kind), (ALLOW, METHODS)], text)
}

/// The status code and body of `/readyz`.
fn verdict(is_ready: bool) -> (StatusCode, &'static str) {
    if is_ready {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}
