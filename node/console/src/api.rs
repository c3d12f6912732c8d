//! The console and its JSON API on a node. Format: docs/operations/http.md.
//!
//! ```text
//! request -> connection slot -> guard -> file
//!                                     '-> identity -> right -> handler of routes::ENDPOINTS
//! ```

pub(super) mod cluster;
pub(super) mod keys;
pub(super) mod login;
mod rounds;
pub(super) mod sessions;
mod slots;
pub(super) mod slow;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{CONNECTION, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use kelp_client::Transport;
use kelp_redis::acl::{Action, Denial, Rights};
use kelp_seams::Rng;

use super::client::{CHALLENGE, Client};
use super::guard::{self, Guarded, KELP_REQUEST, Site};
use super::routes::ENDPOINTS;
use super::{ApiError, console_file, wrong_method};
use crate::access::{Checked, Gate, Refusal};
use crate::observe::history::History;
use crate::peer::heartbeat::Heartbeats;
use crate::ports::connections::PortContext;
use cluster::Collected;
use rounds::Rounds;
use sessions::Sessions;
use slots::Slots;
use slow::SlowRequests;

pub(super) use slots::ConnectionSlot;

const ADVICE: &str = "if that is a name of the node, start it with --http-name and that name";

const TLS_ONLY: &str = "this port needs https, because it does not listen on loopback, as in a \
    container: trust the cluster's ca.crt in the browser and open https://, or start the node \
    with --insecure";

/// One method of one path.
pub(super) struct Endpoint {
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) needs: Needs,
    pub(super) handler: fn(Call) -> BoxFuture<'static, Result<Response, ApiError>>,
}

/// What is checked before a handler runs.
#[derive(Clone, Copy)]
pub(super) enum Needs {
    /// Nothing. The gate has only the identity of the connection.
    Nothing,
    /// This right.
    Right(Action),
    /// Rights that depend on the request, as those on keys. The caller is logged in, and the
    /// handler must call [`Call::check`].
    Keys,
}

/// One request, as a handler gets it.
pub(super) struct Call {
    pub(super) request: Guarded,
    /// The caller: by Basic credentials, a session cookie or a certificate.
    pub(super) gate: Gate,
    /// The parts of the node, as the client ports have them.
    pub(super) node: Arc<PortContext>,
    api: Arc<Api>,
    is_tls: bool,
    has_session: bool,
}

impl Call {
    /// Decides on the request like [`Gate::decide`], and waits for the verdict.
    pub(super) async fn check(
        &mut self,
        check: impl Fn(&Rights) -> Result<Checked, Denial>,
    ) -> Result<(), ApiError> {
        let verdict = self
            .gate
            .settle(|gate| gate.decide(|rights| Ok(check(rights)?)))
            .await;
        verdict.map_err(|refusal| self.refused(&refusal))
    }

    pub(super) fn refused(&self, refusal: &Refusal) -> ApiError {
        ApiError::refused(refusal, self.gate.user_name())
    }
}

/// What the API needs beside the node's shared parts.
pub(crate) struct ApiOptions {
    /// The address that the port listens on.
    pub(crate) address: SocketAddr,
    /// Further hosts that clients reach the port by.
    pub(crate) names: Vec<String>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) heartbeats: Arc<Heartbeats>,
    pub(crate) history: Arc<History>,
}

/// The state of the API of one node.
pub(crate) struct Api {
    node: Arc<PortContext>,
    options: ApiOptions,
    cluster: Rounds<Collected>,
    slow: Rounds<SlowRequests>,
    sessions: Sessions,
    slots: Slots,
}

impl Api {
    pub(crate) fn new(node: Arc<PortContext>, options: ApiOptions) -> Arc<Self> {
        Arc::new(Self {
            cluster: Rounds::default(),
            slow: Rounds::default(),
            sessions: Sessions::default(),
            slots: Slots::new(),
            node,
            options,
        })
    }

    /// Answers a request for any path but the metrics and the probes.
    pub(super) async fn answer(self: Arc<Self>, client: &Client, request: Request) -> Response {
        if client.is_probe_only {
            client.note_plaintext();
            return closing(refusal(ApiError::forbidden("tls_required", TLS_ONLY)));
        }
        if !self.slots.take(&client.slot).await {
            let message = "too many connections use the console; try again";
            return closing(refusal(ApiError::busy(message)));
        }
        let wants_challenge = !request.headers().contains_key(KELP_REQUEST);
        let site = Site {
            names: &self.names(),
            advice: ADVICE,
            is_tls: client.is_tls,
        };
        let handle = |request| self.route(client, request);
        let mut response = guard::guarded(site, request, handle).await;
        if wants_challenge && response.status() == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static(CHALLENGE);
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        if self.slots.may_keep(&client.slot) {
            response
        } else {
            closing(response)
        }
    }

    /// The hosts of this node. Its member addresses can change while it runs.
    fn names(&self) -> Vec<String> {
        let mut names = self.options.names.clone();
        let address = self.options.address;
        // Browsers connect to 0.0.0.0 as to loopback, but do not protect it like loopback.
        names.extend((!address.ip().is_unspecified()).then(|| address.to_string()));
        let mut members = self.node.ranges.first().raft.status().members;
        if let Some(own) = members.remove(&self.node.node) {
            names.extend([own.http, own.client, own.peer]);
        }
        names
    }

    async fn route(
        self: &Arc<Self>,
        client: &Client,
        request: Guarded,
    ) -> Result<Response, ApiError> {
        if let Some(file) = console_file(&request.head) {
            return Ok(file);
        }
        let (method, path) = (&request.head.method, request.head.uri.path());
        endpoints_of(path).next().ok_or_else(ApiError::not_found)?;
        let fits = |own: &Method| own == method || (own == Method::GET && method == Method::HEAD);
        let Some(endpoint) = endpoints_of(path).find(|endpoint| fits(&endpoint.method)) else {
            return Ok(wrong_method(
                endpoints_of(path).map(|endpoint| &endpoint.method),
            ));
        };
        let mut call = Call {
            request,
            gate: Gate::new(&self.node.access, client.peer.clone()),
            node: Arc::clone(&self.node),
            api: Arc::clone(self),
            is_tls: client.is_tls,
            has_session: false,
        };
        if !matches!(endpoint.needs, Needs::Nothing) {
            login::identify(&mut call).await?;
        }
        if let Needs::Right(action) = endpoint.needs {
            call.check(|rights| rights.check(action).map(|()| Checked::Finally))
                .await?;
        }
        (endpoint.handler)(call).await
    }
}

fn endpoints_of(path: &str) -> impl Iterator<Item = &'static Endpoint> {
    ENDPOINTS
        .iter()
        .filter(move |endpoint| endpoint.path == path)
}

fn refusal(error: ApiError) -> Response {
    guard::protect(error.into_response())
}

fn closing(response: Response) -> Response {
    ([(CONNECTION, "close")], response).into_response()
}
