//! The paths of the HTTP port, each with the right that it needs.
//!
//! The router is built from [`ROUTES`] alone, so a new path does not compile without its right.
//! All other paths belong to the console.

use std::fmt::Write as _;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use kelp_redis::acl::Action;

use super::{Client, HttpPort, PLAIN_TYPE, page, verdict};

/// The version of the text format that Prometheus expects to be named.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

const ROUTES: &[(&str, Resource)] = &[
    ("/metrics", Resource::Page(Action::Metrics, metrics)),
    ("/livez", Resource::Probe(Action::Metrics, live)),
    ("/readyz", Resource::Probe(Action::Metrics, ready)),
];

enum Resource {
    /// A content type and a text, for clients with this right.
    Page(Action, fn(&HttpPort) -> (&'static str, String)),
    /// A status and one word for all clients. Only the reasons need the right.
    Probe(Action, fn(&HttpPort, &Parts) -> Probed),
}

/// The result of a probe.
struct Probed {
    is_ok: bool,
    /// Whole lines, or nothing.
    reasons: String,
}

pub(super) fn router() -> Router<Arc<Client>> {
    ROUTES.iter().fold(Router::new(), |router, (path, route)| {
        let handler = move |State(client), request| route.answer(client, request);
        router.route(path, get(handler).options(handler))
    })
}

impl Resource {
    async fn answer(&self, client: Arc<Client>, request: Parts) -> Response {
        match *self {
            Self::Page(action, render) => {
                if let Err(refusal) = client.check(action, &request.headers).await {
                    return refusal;
                }
                if request.method == Method::OPTIONS {
                    return page(StatusCode::NO_CONTENT, PLAIN_TYPE, String::new()).into_response();
                }
                let (kind, text) = render(&client.port);
                page(StatusCode::OK, kind, text).into_response()
            }
            // Only the status matters, so OPTIONS is answered like GET and HEAD.
            Self::Probe(action, probe) => {
                let Probed { is_ok, mut reasons } = probe(&client.port, &request);
                if !reasons.is_empty() && !client.has_right(action, &request.headers).await {
                    reasons.clear();
                }
                let (status, word) = verdict(is_ok);
                page(status, PLAIN_TYPE, reasons + word).into_response()
            }
        }
    }
}

fn metrics(port: &HttpPort) -> (&'static str, String) {
    (METRICS_TYPE, port.observer.render())
}

/// Any reply proves liveness: a node with a hung disk exits by itself.
fn live(_: &HttpPort, _: &Parts) -> Probed {
    Probed {
        is_ok: true,
        reasons: String::new(),
    }
}

/// Lists the failed checks, and with `?verbose` all.
fn ready(port: &HttpPort, request: &Parts) -> Probed {
    let checks = port.readiness.checks();
    let query = request.uri.query().unwrap_or_default();
    let is_verbose = query.split('&').any(|key| key == "verbose");
    let mut reasons = String::new();
    for check in checks.iter().filter(|check| is_verbose || !check.ready) {
        let sign = if check.ready { '+' } else { '-' };
        writeln!(reasons, "[{sign}]{} {}", check.name, check.detail)
            .expect("a string takes all writes");
    }
    Probed {
        is_ok: checks.iter().all(|check| check.ready),
        reasons,
    }
}
