//! The paths of the HTTP port, each with the right that it needs.
//!
//! The router is built from [`ROUTES`] and [`ENDPOINTS`] alone, so a new path does not compile
//! without its right. Only the console's files, which need none, are listed elsewhere.

use std::fmt::Write as _;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use kelp_redis::acl::Action;

use super::api::{Endpoint, Needs, cluster, keys, login, slow};
use super::{Client, HttpPort, PLAIN_TYPE, page, verdict};

/// The version of the text format that Prometheus expects to be named.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

const ROUTES: &[(&str, Route)] = &[
    ("/metrics", Route::Page(Action::Metrics, metrics)),
    ("/livez", Route::Probe(Action::Metrics, live)),
    ("/readyz", Route::Probe(Action::Metrics, ready)),
];

/// The JSON API. Its requests pass the guard first.
pub(super) static ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        method: Method::GET,
        path: "/api/v1/cluster",
        needs: Needs::Right(Action::Status),
        handler: |call| Box::pin(cluster::get(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/slow",
        needs: Needs::Right(Action::SlowLog),
        handler: |call| Box::pin(slow::get(call)),
    },
    Endpoint {
        method: Method::POST,
        path: "/api/v1/login",
        needs: Needs::Nothing,
        handler: |call| Box::pin(login::log_in(call)),
    },
    Endpoint {
        method: Method::POST,
        path: "/api/v1/logout",
        needs: Needs::Nothing,
        handler: |call| Box::pin(std::future::ready(Ok(login::log_out(&call)))),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/caller",
        needs: Needs::Keys,
        handler: |call| Box::pin(login::caller(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/keys",
        needs: Needs::Keys,
        handler: |call| Box::pin(keys::list(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/key",
        needs: Needs::Keys,
        handler: |call| Box::pin(keys::get(call)),
    },
    Endpoint {
        method: Method::PUT,
        path: "/api/v1/key",
        needs: Needs::Keys,
        handler: |call| Box::pin(keys::put(call)),
    },
    Endpoint {
        method: Method::DELETE,
        path: "/api/v1/key",
        needs: Needs::Keys,
        handler: |call| Box::pin(keys::delete(call)),
    },
    Endpoint {
        method: Method::GET,
        path: "/api/v1/key/download",
        needs: Needs::Keys,
        handler: |call| Box::pin(keys::download(call)),
    },
];

enum Route {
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
    let router = Router::new().fallback(console);
    ROUTES.iter().fold(router, |router, (path, route)| {
        let handler = move |State(client), request| route.answer(client, request);
        router.route(path, get(handler).options(handler))
    })
}

async fn console(State(client): State<Arc<Client>>, request: Request) -> Response {
    match client.port.api.clone() {
        Some(api) => api.answer(&client, request).await,
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

impl Route {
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
