//! The steps of a request to the console of a node.
//!
//! ```text
//! request -> connection slot -> guard -> file
//!                                     '-> identity -> right -> handler of routes::ENDPOINTS
//! ```

pub(crate) mod cluster;
pub(crate) mod databases;
pub(crate) mod keys;
pub(crate) mod login;
mod rounds;
pub(crate) mod sessions;
pub(crate) mod shards;
mod slots;
pub(crate) mod slow;
#[cfg(test)]
mod tests;
pub(crate) mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use axum::http::header::CONNECTION;
use axum::response::{IntoResponse, Response};
use cluster::Collected;
use futures_util::future::BoxFuture;
use kelp_redis::acl::{Action, Denial, Rights};
use kelp_server::access::{AccessGate, RightsCheck};
use kelp_server::ports::connections::PortContext;
use kelp_server::ports::http::{Client, Console, ConsoleParts};
use kelp_server::ports::services::administration::{ShardsReport, SlotSummary};
use rounds::Rounds;
use sessions::Sessions;
use slots::{ConnectionSlot, Slots};
use slow::SlowRequests;
use tokio::sync::Mutex;

use crate::guard::{Guarded, Site};
use crate::routes::ENDPOINTS;
use crate::{ApiError, console_file, guard, wrong_method};

const ADVICE: &str = "if that is a name of the node, start it with --http-name and that name";

const TLS_ONLY: &str = "this port needs https, because it does not listen on loopback, as in a \
    container: trust the cluster's ca.crt in the browser and open https://, or start the node \
    with --insecure";

/// One method of one path.
pub(crate) struct Endpoint {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) needs: Precondition,
    pub(crate) handler: fn(Call) -> BoxFuture<'static, Result<Response, ApiError>>,
}

/// What is checked before a handler runs.
#[derive(Clone, Copy)]
pub(crate) enum Precondition {
    /// Nothing. The gate has only the identity of the connection.
    Nothing,
    /// This right.
    Right(Action),
    /// Rights that depend on the request, as those on keys. The caller is logged in, and the
    /// handler must call [`Call::check`].
    Keys,
}

/// One request, as a handler gets it.
pub(crate) struct Call {
    pub(crate) request: Guarded,
    /// The caller: by Basic credentials, a session cookie or a certificate.
    pub(crate) gate: AccessGate,
    /// The parts of the node, as the client ports have them.
    pub(crate) node: Arc<PortContext>,
    api: Arc<Api>,
    is_tls: bool,
    has_session: bool,
}

impl Call {
    /// Decides on the request like [`AccessGate::decide`], and waits for the verdict.
    pub(crate) async fn check(
        &mut self,
        check: impl Fn(&Rights) -> Result<RightsCheck, Denial>,
    ) -> Result<(), ApiError> {
        let verdict = self
            .gate
            .settle(|gate| gate.decide(|rights| Ok(check(rights)?)))
            .await;
        verdict.map_err(|refusal| ApiError::refused(&refusal))
    }
}

/// The state of the API of one node.
pub(crate) struct Api {
    parts: ConsoleParts,
    /// By shard of the map; `None` is that of this node.
    cluster: Mutex<BTreeMap<Option<u32>, Arc<Rounds<Collected>>>>,
    slow: Rounds<SlowRequests>,
    shards: Rounds<ShardsReport>,
    hash_slots: Rounds<Vec<SlotSummary>>,
    sessions: Sessions,
    slots: Slots,
}

/// Makes the console of a node.
pub fn open(parts: ConsoleParts) -> Arc<dyn Console> {
    Arc::new(Api {
        parts,
        cluster: Mutex::default(),
        slow: Rounds::default(),
        shards: Rounds::default(),
        hash_slots: Rounds::default(),
        sessions: Sessions::default(),
        slots: Slots::new(),
    })
}

impl Console for Api {
    fn router(self: Arc<Self>, client: Arc<Client>) -> Router {
        let slot = Arc::new(ConnectionSlot::new());
        Router::new()
            .fallback(move |request| async move { self.answer(&client, &slot, request).await })
    }
}

impl Api {
    /// Answers a request for any path but the metrics and the probes.
    async fn answer(
        self: Arc<Self>,
        client: &Client,
        slot: &ConnectionSlot,
        request: Request,
    ) -> Response {
        if client.is_probe_only {
            client.note_plaintext();
            return closing(refusal(ApiError::forbidden("tls_required", TLS_ONLY)));
        }
        if !self.slots.acquire(slot).await {
            let message = "too many connections use the console; try again";
            return closing(refusal(ApiError::busy(message)));
        }
        let site = Site {
            names: &self.names(),
            advice: ADVICE,
            is_tls: client.is_tls,
        };
        let handle = |request| self.route(client, request);
        let response = guard::guarded(site, request, handle).await;
        if self.slots.may_keep(slot) {
            response
        } else {
            closing(response)
        }
    }

    /// The hosts of this node. Its member addresses can change while it runs.
    fn names(&self) -> Vec<String> {
        let mut names = self.parts.names.clone();
        let address = self.parts.address;
        // Browsers connect to 0.0.0.0 as to loopback, but do not protect it like loopback.
        names.extend((!address.ip().is_unspecified()).then(|| address.to_string()));
        let mut members = self.parts.node.replica.raft.status().members;
        if let Some(own) = members.remove(&self.parts.node.node) {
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
            gate: AccessGate::new(&self.parts.node.access, client.peer.clone()),
            node: Arc::clone(&self.parts.node),
            api: Arc::clone(self),
            is_tls: client.is_tls,
            has_session: false,
        };
        if !matches!(endpoint.needs, Precondition::Nothing)
            && let Some(refusal) = login::identify(&mut call).await?
        {
            return Ok(refusal);
        }
        if let Precondition::Right(action) = endpoint.needs {
            call.check(|rights| rights.check(action).map(|()| RightsCheck::Final))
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
