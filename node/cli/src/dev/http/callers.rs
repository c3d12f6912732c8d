//! Who calls the console of `kelp dev`, and what the nodes allow that caller.
//!
//! The supervisor decides nothing about users. A session of a node would end with that node, so a
//! session here stands for Basic credentials, which any node checks with each request.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelp_admin::lock::lock;
use kelp_client::Login;
use kelp_console::guard::Guarded;
use kelp_console::{ApiError, LoginBody, SESSION_TIME, Sessions, cookie, cookies, json_response};
use kelp_seams::{Clock, OsRng, SystemClock};
use kelp_server::access::AccessRefusal;
use kelp_server::ports::http::basic_login;
use serde_json::{Map, Value};
use tokio::time::timeout;

use super::Answer;
use super::exchange::{NodeAnswer, NodeRequest};
use super::forward::Forwarder;

/// More logins than look at one development cluster.
const KNOWN_MAX: usize = 64;

/// How long a harmless request of a known caller waits for a node. One that has just started
/// without a majority needs seconds to say that it cannot decide.
const CONFIRMATION_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) struct Callers {
    nodes: Arc<Forwarder>,
    /// Browsers send a host's cookies to all its ports, so the name has the port.
    cookie_name: String,
    sessions: Sessions<HeaderValue>,
    /// The last object `caller` for each Authorization header, the oldest first.
    known: Mutex<VecDeque<(Option<HeaderValue>, Value)>>,
    rng: OsRng,
    clock: SystemClock,
}

/// What a request says about its caller.
#[derive(Default)]
pub(super) struct Identity {
    /// Basic credentials.
    pub(super) authorization: Option<HeaderValue>,
    /// The token of the session that they come from.
    session: Option<Vec<u8>>,
}

/// A field of `caller.may`.
#[derive(Clone, Copy)]
pub(super) enum Right {
    Status,
    Operate,
    Write,
}

impl Callers {
    pub(super) fn new(nodes: Arc<Forwarder>, port: u16, rng: OsRng) -> Self {
        Self {
            nodes,
            cookie_name: format!("kelp-dev-{port}"),
            sessions: Sessions::default(),
            known: Mutex::default(),
            rng,
            clock: SystemClock::new(),
        }
    }

    /// Basic credentials, or else those of a session. `None` if that has ended.
    pub(super) fn identify(&self, headers: &HeaderMap) -> Option<Identity> {
        let header = headers.get(AUTHORIZATION);
        if header.is_some_and(|header| basic_login(header.as_bytes()).is_some()) {
            return Some(Identity {
                authorization: header.cloned(),
                session: None,
            });
        }
        let found = cookies(headers, &self.cookie_name).find_map(|token| {
            Some(Identity {
                authorization: Some(self.sessions.find(token, self.clock.monotonic())?),
                session: Some(token.to_vec()),
            })
        });
        let has_no_cookie = cookies(headers, &self.cookie_name).all(<[u8]>::is_empty);
        found.or_else(|| has_no_cookie.then(Identity::default))
    }

    /// As on a node, the client of a session that has ended does not continue as `default`.
    pub(super) fn refuse_ended_session(&self) -> Response {
        let cookie = cookie(&self.cookie_name, "", 0, false);
        let error = ApiError::refused(&AccessRefusal::NoLogin);
        ([(SET_COOKIE, cookie)], error).into_response()
    }

    pub(super) async fn log_in(&self, request: &Guarded) -> Answer {
        let LoginBody { user, password } = LoginBody::read(request)?;
        let basic = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
        let mut basic = HeaderValue::try_from(basic).expect("base64 is valid in a header");
        basic.set_sensitive(true);
        let identity = Identity {
            authorization: Some(basic.clone()),
            session: None,
        };
        let (mut fields, mut caller) = self.query(&identity.request(), &identity).await?;
        // A name with a colon would end there, and log in as another user.
        if caller["user"] != *user {
            return Err(ApiError::refused(&AccessRefusal::WrongLogin));
        }
        self.end_session(&self.identify(&request.head.headers).unwrap_or_default());
        caller["session"] = true.into();
        fields.insert("caller".to_owned(), caller);
        let now = self.clock.monotonic();
        let token = self.sessions.begin(&user, basic, &self.rng, now);
        let cookie = cookie(&self.cookie_name, &token, SESSION_TIME.as_secs(), false);
        Ok(([(SET_COOKIE, cookie)], json_response(&fields)).into_response())
    }

    pub(super) fn log_out(&self, identity: &Identity) -> Response {
        self.end_session(identity);
        let cookie = cookie(&self.cookie_name, "", 0, false);
        ([(SET_COOKIE, cookie)], json_response(&Map::new())).into_response()
    }

    /// Asks a node whether the caller has this right. If `is_harmless`, the last answer counts
    /// while no node can give one.
    pub(super) async fn check(
        &self,
        identity: &Identity,
        right: Right,
        is_harmless: bool,
    ) -> Result<(), ApiError> {
        let request = identity.request();
        let asked = self.query(&request, identity);
        let asked = if is_harmless && self.was_allowed(identity, right) {
            match timeout(CONFIRMATION_TIME_MAX, asked).await {
                Ok(Err(error)) if self.stays_allowed(&error, identity, right) => return Ok(()),
                Ok(asked) => asked,
                Err(_) => return Ok(()),
            }
        } else {
            asked.await
        };
        let (_, caller) = asked?;
        if right.is_in(&caller) {
            return Ok(());
        }
        let (user, needed) = (&caller["user"], right.description());
        let message = format!("user {user} may not do that: it needs {needed}");
        Err(ApiError::forbidden("denied", message))
    }

    /// Whether no node could decide, and the last one that did confirmed this right.
    pub(super) fn stays_allowed(
        &self,
        error: &ApiError,
        identity: &Identity,
        right: Right,
    ) -> bool {
        error.status == StatusCode::SERVICE_UNAVAILABLE && self.was_allowed(identity, right)
    }

    /// Learns whether the cluster is open.
    pub(super) async fn query_anonymous(&self) {
        let identity = Identity::default();
        drop(self.query(&identity.request(), &identity).await);
    }

    /// Forwards a request whose answer has the field `caller`. Returns the answer and that field.
    pub(super) async fn query(
        &self,
        request: &NodeRequest,
        identity: &Identity,
    ) -> Result<(Map<String, Value>, Value), ApiError> {
        let answer = self.checked(identity, self.nodes.send(request).await?)?;
        let mut fields = answer.fields()?;
        let caller = fields.get_mut("caller").filter(|caller| caller.is_object());
        let caller = caller.ok_or_else(|| ApiError::unavailable("the node names no caller"))?;
        caller["session"] = identity.session.is_some().into();
        let caller = caller.clone();
        self.remember(identity, Some(caller.clone()));
        Ok((fields, caller))
    }

    /// Passes a node's answer on. One that refuses the login also ends its session.
    pub(super) fn checked(
        &self,
        identity: &Identity,
        answer: NodeAnswer,
    ) -> Result<NodeAnswer, ApiError> {
        if answer.status == StatusCode::UNAUTHORIZED {
            self.remember(identity, None);
            if identity.session.is_some() {
                self.end_session(identity);
                return Err(ApiError::refused(&AccessRefusal::NoLogin));
            }
        }
        Ok(answer)
    }

    fn was_allowed(&self, identity: &Identity, right: Right) -> bool {
        let known = lock(&self.known);
        let mut own = known.iter().filter(|(of, _)| *of == identity.authorization);
        own.any(|(_, caller)| right.is_in(caller))
    }

    fn remember(&self, identity: &Identity, caller: Option<Value>) {
        let mut known = lock(&self.known);
        known.retain(|(of, _)| *of != identity.authorization);
        known.extend(caller.map(|caller| (identity.authorization.clone(), caller)));
        if known.len() > KNOWN_MAX {
            known.pop_front();
        }
    }

    fn end_session(&self, identity: &Identity) {
        if let Some(token) = &identity.session {
            self.sessions.end(token);
        }
    }
}

impl Identity {
    /// The same credentials for the client port.
    pub(super) fn login(&self) -> Option<Login> {
        let (user, password) = basic_login(self.authorization.as_ref()?.as_bytes())?.ok()?;
        Some(Login {
            user: String::from_utf8_lossy(&user).into_owned(),
            password: String::from_utf8_lossy(&password).into_owned(),
        })
    }

    /// The request for the caller's rights.
    fn request(&self) -> NodeRequest {
        NodeRequest {
            authorization: self.authorization.clone(),
            ..NodeRequest::get("/api/v1/caller")
        }
    }
}

impl Right {
    fn is_in(self, caller: &Value) -> bool {
        let name = match self {
            Self::Status => "status",
            Self::Operate => "operate",
            Self::Write => "write",
        };
        caller["may"][name] == true
    }

    fn description(self) -> &'static str {
        match self {
            Self::Status => "the role metrics or operate",
            Self::Operate => "the role operate",
            Self::Write => "the role write",
        }
    }
}
