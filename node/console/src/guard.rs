//! Keeps a page from another site from reading or writing through the user's browser.
//!
//! Every request for the console or the API passes [`guarded`], on a node and in `kelp dev`.
//! `Host` stops DNS rebinding. `Origin` and `Sec-Fetch-Site` stop requests of other sites. A
//! browser sends `Kelp-Request` to another origin only after a preflight, which is always refused.

#[cfg(test)]
mod tests;

use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt as _;
use kelp_server::ports::http::{CHALLENGE, hosts};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::{ApiError, Query};

/// The header that marks a request as made by a program, or by a page of this origin.
pub const KELP_REQUEST: &str = "kelp-request";

/// Far more than a person edits in a page. Larger values go through the client ports.
pub(super) const BODY_BYTES_MAX: usize = 1 << 20;

/// Time for a body: 1 MiB at 1 Mbit/s.
const BODY_TIME_MAX: Duration = Duration::from_secs(10);

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

const ANSWER_HEADERS: [(&str, &str); 6] = [
    ("cache-control", "no-store"),
    ("content-security-policy", POLICY),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// The server that a request has reached.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    /// Its hosts beside `localhost` and the loopback addresses, each with or without a port.
    pub names: &'a [String],
    /// What a client that uses another host should do.
    pub advice: &'static str,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
}

/// A request that has passed the guard, with its whole body.
#[derive(Debug)]
pub struct Guarded {
    /// The method, the path and the headers.
    pub head: Parts,
    /// Empty, or declared as JSON.
    pub body: Bytes,
}

impl Guarded {
    /// The parameters. Take those that you know, then call [`Query::finish`].
    pub fn query(&self) -> Result<Query, ApiError> {
        Query::parse(self.head.uri.query().unwrap_or_default())
    }

    /// Reads the body. The error quotes none of it, because it may hold a password or a value.
    pub(crate) fn json<T: DeserializeOwned>(&self, shape: &str) -> Result<T, ApiError> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            ApiError::bad_request(format!(
                "the body is wrong at line {line}, column {column}; expected {shape}"
            ))
        })
    }
}

/// Checks a request, lets `handle` answer it, and adds the headers that every answer needs.
pub async fn guarded<F>(
    site: Site<'_>,
    request: Request,
    handle: impl FnOnce(Guarded) -> F,
) -> Response
where
    F: Future<Output = Result<Response, ApiError>>,
{
    let (head, body) = request.into_parts();
    // A challenge would make the browser show its own login dialog over the page.
    let wants_challenge = !head.headers.contains_key(KELP_REQUEST);
    let answer = async {
        check(site, &head)?;
        let body = read(&head.headers, body).await?;
        handle(Guarded { head, body }).await
    };
    let mut response = protect(answer.await.into_response());
    if wants_challenge && response.status() == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static(CHALLENGE);
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Adds the headers that every answer needs.
pub(super) fn protect(mut response: Response) -> Response {
    for (name, value) in ANSWER_HEADERS {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

pub(super) fn is_read(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD)
}

fn check(site: Site<'_>, head: &Parts) -> Result<(), ApiError> {
    let values = |name: &'static str| head.headers.get_all(name).into_iter();
    let mut hosts = head.headers.get_all(HOST).into_iter();
    let (Some(Ok(authority)), None) = (hosts.next().map(HeaderValue::to_str), hosts.next()) else {
        let message = "the request needs one Host header";
        return Err(ApiError::forbidden("foreign_host", message));
    };
    if !hosts::is_known(authority, site.names) {
        let (host, advice) = (hosts::host_of(authority).unwrap_or(authority), site.advice);
        let message = format!("this server does not answer to the host {host}: {advice}");
        return Err(ApiError::forbidden("foreign_host", message));
    }
    let is_own = |origin: &HeaderValue| {
        let origin = origin.to_str();
        origin.is_ok_and(|origin| hosts::is_origin_of(origin, authority, site.is_tls))
    };
    // A link from another site, such as the console of another node, may open the page.
    let is_from_elsewhere = head.uri.path().starts_with("/api/")
        && values("sec-fetch-site").any(|from| from != "same-origin" && from != "none");
    if is_from_elsewhere || !head.headers.get_all(ORIGIN).into_iter().all(is_own) {
        let message = "requests from the pages of other sites are refused; \
                       a proxy must pass the Host header on unchanged";
        return Err(ApiError::forbidden("foreign_origin", message));
    }
    if !is_read(&head.method) && !values(KELP_REQUEST).any(|value| value == "1") {
        let message = "this request needs the header `Kelp-Request: 1`";
        return Err(ApiError::forbidden("missing_header", message));
    }
    Ok(())
}

async fn read(headers: &HeaderMap, body: Body) -> Result<Bytes, ApiError> {
    let too_large = || {
        let message = format!("a body has at most {BODY_BYTES_MAX} bytes");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    };
    let declared = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if declared > BODY_BYTES_MAX {
        return Err(too_large());
    }
    let whole = async {
        let (mut chunks, mut whole) = (body.into_data_stream(), Vec::new());
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| ApiError::bad_request("the body is incomplete"))?;
            if whole.len() + chunk.len() > BODY_BYTES_MAX {
                return Err(too_large());
            }
            whole.extend_from_slice(&chunk);
        }
        Ok(whole)
    };
    let whole = timeout(BODY_TIME_MAX, whole).await.map_err(|_| {
        let message = format!("the body did not arrive within {BODY_TIME_MAX:?}");
        ApiError::new(StatusCode::REQUEST_TIMEOUT, "timeout", message)
    })??;
    if !whole.is_empty() && !is_json(headers) {
        let message = "a body needs the header `Content-Type: application/json`";
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        return Err(ApiError::new(status, "not_json", message));
    }
    Ok(whole.into())
}

fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).map(HeaderValue::to_str);
    let kind = kind.and_then(|kind| kind.ok()?.split(';').next());
    kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
}
