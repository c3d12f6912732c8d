//! The HTTP port: Prometheus metrics, and liveness and readiness probes.
//!
//! Serves only `/metrics`, `/livez` and `/readyz` (`?verbose` lists the checks), and never reads a
//! request body. The node defines readiness through [`ReadinessSource`]. `HealthPort` optionally
//! serves the probes to clients without a certificate.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::handler::Handler;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::http::{HeaderName, StatusCode};
use axum::routing::{MethodRouter, get};
use kelp_client::{BoxStream, Listener};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::base::accept::AcceptLoop;
use crate::observe::{ConnectionMetrics, Observer};
use crate::security::tls::{PortStream, PortTls};

pub(crate) use health::HealthPort;

mod connections;
mod health;
#[cfg(test)]
mod tests;

/// Connections at a time. Prometheus and a few probes need one each.
const CONNECTIONS_MAX: usize = 64;

/// Time for the first byte and the TLS handshake.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// The version of the text format that Prometheus expects to be named.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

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

#[derive(Clone)]
struct Pages {
    observer: Observer,
    readiness: Arc<dyn ReadinessSource>,
}

/// Serves the HTTP port until `stop` is set or its sender is dropped, then closes all connections.
pub async fn run(
    listener: Box<dyn Listener>,
    tls: PortTls,
    observer: Observer,
    readiness: Arc<dyn ReadinessSource>,
    stop: watch::Receiver<bool>,
) {
    let refusals = observer.connections();
    let router = router(Pages {
        observer,
        readiness,
    });
    let enter = |stream, address| enter(stream, address, tls.clone(), Arc::clone(&refusals));
    let accepting = AcceptLoop::new(listener, "http");
    connections::serve(accepting, CONNECTIONS_MAX, &router, enter, stop).await;
}

fn router(pages: Pages) -> Router {
    Router::new()
        .route("/metrics", get(metrics).options(methods))
        .route("/livez", check(live))
        .route("/readyz", check(ready))
        .with_state(pages)
}

/// A probe route. Only the status matters, so OPTIONS is answered like GET and HEAD.
fn check<H, T, S>(handler: H) -> MethodRouter<S>
where
    H: Handler<T, S> + Clone,
    T: 'static,
    S: Clone + Send + Sync + 'static,
{
    get(handler.clone()).options(handler)
}

/// Runs the handshake. Returns `None` if the connection is refused.
async fn enter(
    stream: BoxStream,
    address: SocketAddr,
    tls: PortTls,
    refusals: Arc<ConnectionMetrics>,
) -> Option<PortStream> {
    match timeout(HANDSHAKE_TIME_MAX, tls.accept(stream)).await {
        Ok(Ok(stream)) => return Some(stream),
        Ok(Err(error)) => {
            refusals.handshake_failed("http", address, &error);
            tracing::debug!(%error, "http connection refused");
        }
        Err(_) => tracing::debug!("http connection was silent"),
    }
    None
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

async fn methods() -> (StatusCode, [(HeaderName, &'static str); 1]) {
    (StatusCode::NO_CONTENT, [(ALLOW, METHODS)])
}

async fn metrics(State(pages): State<Pages>) -> Page {
    page(StatusCode::OK, METRICS_TYPE, pages.observer.render())
}

/// Any reply proves liveness: a node with a hung disk exits by itself.
async fn live() -> Page {
    page(StatusCode::OK, PLAIN_TYPE, "ok\n".to_owned())
}

async fn ready(State(pages): State<Pages>, RawQuery(query): RawQuery) -> Page {
    let checks = pages.readiness.checks();
    let (status, word) = verdict(checks.iter().all(|check| check.ready));
    let verbose = query.is_some_and(|query| query.split('&').any(|key| key == "verbose"));
    // Failed checks are listed even without `verbose`.
    let shown = checks.iter().filter(|check| verbose || !check.ready);
    let lines = shown.map(|check| {
        let sign = if check.ready { '+' } else { '-' };
        format!("[{sign}]{} {}\n", check.name, check.detail)
    });
    let mut text: String = lines.collect();
    text.push_str(word);
    page(status, PLAIN_TYPE, text)
}
