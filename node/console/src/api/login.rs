//! Identifies the caller of a request, and begins and ends sessions.

use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use axum::response::{IntoResponse, Response};
use kelp_redis::acl::{Action, KeyAccess, Rights, Selector};
use kelp_server::access::{AccessRefusal, RightsCheck};
use kelp_server::ports::http::client;
use kelp_state::access::Credential;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Call;
use super::sessions::SESSION_TIME;
use crate::guard::Guarded;
use crate::{ApiError, json_response};

/// The body of a login request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoginBody {
    /// The user's name.
    pub user: String,
    /// The password, in plain text.
    pub password: String,
}

impl LoginBody {
    /// Reads the body, and refuses a query.
    pub fn read(request: &Guarded) -> Result<Self, ApiError> {
        request.query()?.finish()?;
        request.json(r#"{"user":TEXT,"password":TEXT}"#)
    }
}

/// Who calls, and what a page should offer. Each request is still checked.
#[derive(Debug, Serialize)]
pub(super) struct Caller {
    user: String,
    session: bool,
    pub(super) may: Permissions,
}

#[derive(Debug, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent rights")]
pub(super) struct Permissions {
    pub(super) metrics: bool,
    status: bool,
    slow: bool,
    read: bool,
    write: bool,
    operate: bool,
}

impl Caller {
    pub(super) fn new(rights: &Rights, session: bool) -> Self {
        let has_keys = |action, access| {
            let selectors = rights.selectors().filter(|own| own.allow(action));
            let mut rules = selectors.flat_map(Selector::key_rules);
            rules.any(|rule| rule.access.includes(access))
        };
        let may = Permissions {
            metrics: rights.allow(Action::Metrics),
            status: rights.allow(Action::Status),
            slow: rights.allow(Action::SlowLog),
            read: has_keys(Action::Get, KeyAccess::Read),
            write: has_keys(Action::Set, KeyAccess::Write),
            operate: rights.allow(Action::Members),
        };
        Self {
            user: rights.user().to_owned(),
            session,
            may,
        }
    }
}

impl Call {
    /// The rights of the caller.
    pub(super) fn rights(&self) -> Result<&Rights, ApiError> {
        let rights = self.gate.user().map(|user| &*user.rights);
        rights.ok_or_else(|| ApiError::refused(&AccessRefusal::NoLogin))
    }

    /// Browsers send a host's cookies to all its ports, so the name tells the nodes apart.
    fn cookie_name(&self) -> String {
        format!("kelp-{}-{}", self.node.cluster, self.node.node)
    }

    fn with_cookie(&self, token: &str, seconds: u64, response: Response) -> Response {
        let cookie = cookie(&self.cookie_name(), token, seconds, self.is_tls);
        ([(SET_COOKIE, cookie)], response).into_response()
    }

    fn end_sessions(&self) {
        for token in cookies(&self.request.head.headers, &self.cookie_name()) {
            self.api.sessions.end(token);
        }
    }
}

/// Logs the gate in by Basic credentials or else by a session. Returns the refusal of a session
/// that has ended: in an open cluster, its client would else continue with all rights.
pub(super) async fn identify(call: &mut Call) -> Result<Option<Response>, ApiError> {
    let headers = &call.request.head.headers;
    if headers.get(AUTHORIZATION).is_some_and(client::is_basic) {
        let logged_in = client::log_in(&mut call.gate, headers).await;
        logged_in.map_err(|refusal| ApiError::refused(&refusal))?;
        return Ok(None);
    }
    let (name, now) = (call.cookie_name(), call.node.clock.monotonic());
    for token in cookies(headers, &name) {
        match call.api.sessions.find(token, now) {
            Some(credential) if call.gate.resume(credential) => call.has_session = true,
            _ => call.api.sessions.end(token),
        }
    }
    let has_ended = !call.has_session && cookies(headers, &name).any(|token| !token.is_empty());
    let refusal = || ApiError::refused(&AccessRefusal::NoLogin).into_response();
    Ok(has_ended.then(|| call.with_cookie("", 0, refusal())))
}

/// `POST /api/v1/login`
pub(crate) async fn log_in(mut call: Call) -> Result<Response, ApiError> {
    let login = LoginBody::read(&call.request)?;
    let (user, password) = (login.user.as_bytes(), login.password.as_bytes());
    let logged_in = call.gate.settle(|gate| gate.log_in(user, password)).await;
    logged_in.map_err(|refusal| ApiError::refused(&refusal))?;
    call.end_sessions();
    // An open cluster lets `default` keep a certificate, which a session must not outlive.
    let credential = call.gate.actor().credential;
    let user = call.gate.user();
    let user = user.filter(|_| !matches!(credential, Credential::Certificate { .. }));
    let caller = Caller::new(call.rights()?, user.is_some());
    let response = json_response(&json!({ "caller": caller }));
    let Some(user) = user else {
        return Ok(response);
    };
    let (rng, now) = (&*call.api.parts.rng, call.node.clock.monotonic());
    let token = call.api.sessions.begin(user.name(), credential, rng, now);
    Ok(call.with_cookie(&token, SESSION_TIME.as_secs(), response))
}

/// `POST /api/v1/logout`
pub(crate) fn log_out(call: &Call) -> Response {
    call.end_sessions();
    call.with_cookie("", 0, json_response(&json!({})))
}

/// `GET /api/v1/caller`
pub(crate) async fn caller(mut call: Call) -> Result<Response, ApiError> {
    call.request.query()?.finish()?;
    call.check(|_| Ok(RightsCheck::Final)).await?;
    let caller = Caller::new(call.rights()?, call.has_session);
    Ok(json_response(&json!({ "caller": caller })))
}

/// The value of a Set-Cookie header for a session.
pub fn cookie(name: &str, token: &str, seconds: u64, is_tls: bool) -> String {
    let secure = if is_tls { "; Secure" } else { "" };
    format!("{name}={token}; Path=/api/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}")
}

/// The values of the cookies with this name (RFC 6265). Those of other servers need not be text.
pub fn cookies<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(COOKIE).into_iter();
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(|pair| {
        pair.trim_ascii()
            .strip_prefix(name.as_bytes())?
            .strip_prefix(b"=")
    })
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_cookie_is_found_among_those_of_other_servers(
            others in r"([a-j]{0,4}=?[^;\p{C}]{0,8}; ?){0,4}",
            token in "[A-Za-z0-9_-]{43}",
        ) {
            let line = format!("{others}kelp-1={token}; kelp-12=x; xkelp-1=y");
            let line = HeaderValue::from_bytes(line.as_bytes()).unwrap();
            let headers = HeaderMap::from_iter([(COOKIE, line)]);
            let found: Vec<_> = cookies(&headers, "kelp-1").collect();
            prop_assert_eq!(found, [token.as_bytes()]);
        }
    }
}
