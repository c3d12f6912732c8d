//! One HTTP request to a node, on a connection of its own.
//!
//! A new connection tells a request that was never sent from one whose answer is missing.

use axum::http::header::{
    ALLOW, AUTHORIZATION, CONTENT_DISPOSITION, CONTENT_TYPE, HOST, RETRY_AFTER,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kelp_client::{TokioTransport, Transport as _};
use kelp_console::ApiError;
use kelp_console::guard::KELP_REQUEST;
use serde_json::{Map, Value};

use crate::base::http::exchange;

/// The headers of a node's answer that the browser gets. The guard adds its own.
const PASSED: [HeaderName; 4] = [ALLOW, CONTENT_DISPOSITION, CONTENT_TYPE, RETRY_AFTER];

/// The codes of the errors that a read without keys can have, beside `bad_request`.
const READ_CODES: [&str; 5] = [
    "busy",
    "denied",
    "login_required",
    "unavailable",
    "wrong_login",
];

#[derive(Default)]
pub(super) struct NodeRequest {
    pub(super) method: Method,
    /// Path and query, as hyper has checked them.
    pub(super) target: String,
    pub(super) authorization: Option<HeaderValue>,
    pub(super) body: Bytes,
}

#[derive(Debug)]
pub(super) struct NodeAnswer {
    pub(super) status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// There was no connection.
    Unsent,
    /// The node may have received the request.
    Unanswered,
}

impl NodeRequest {
    pub(super) fn get(target: &str) -> Self {
        Self {
            target: target.to_owned(),
            ..Self::default()
        }
    }

    /// Has no timeout; drop it to cancel.
    pub(super) async fn send(&self, address: &str) -> Result<NodeAnswer, Fault> {
        let stream = TokioTransport.connect(address).await;
        let stream = stream.map_err(|_| Fault::Unsent)?;
        let mut request = Request::builder()
            .method(&self.method)
            .uri(&self.target)
            .header(HOST, address)
            .header(KELP_REQUEST, "1")
            .header(CONTENT_TYPE, "application/json");
        if let Some(value) = &self.authorization {
            request = request.header(AUTHORIZATION, value);
        }
        let request = request.body(self.body.clone().into());
        let response = exchange(stream, request.map_err(|_| Fault::Unsent)?).await;
        response.map(NodeAnswer::of).map_err(|_| Fault::Unanswered)
    }
}

impl NodeAnswer {
    /// The object of a successful read, or else the node's error.
    pub(super) fn fields(&self) -> Result<Map<String, Value>, ApiError> {
        let fields: Map<String, Value> = serde_json::from_slice(&self.body).map_err(|_| {
            ApiError::unavailable(format!(
                "the node has answered {} without JSON",
                self.status
            ))
        })?;
        let Some(error) = fields.get("error") else {
            return Ok(fields);
        };
        let code = READ_CODES.into_iter().find(|code| error["code"] == *code);
        let message = error["message"].as_str().unwrap_or_default();
        Err(ApiError::new(
            self.status,
            code.unwrap_or("bad_request"),
            message,
        ))
    }

    fn of(response: Response<Bytes>) -> Self {
        let (mut head, body) = response.into_parts();
        let passed = PASSED
            .into_iter()
            .filter_map(|name| Some((name.clone(), head.headers.remove(name)?)));
        Self {
            headers: passed.collect(),
            status: head.status,
            body,
        }
    }
}

impl IntoResponse for NodeAnswer {
    fn into_response(self) -> Response {
        (self.status, self.headers, self.body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cookie_of_a_node_is_dropped() {
        let response = Response::builder()
            .header(CONTENT_TYPE, "a/b")
            .header("set-cookie", "a=b");
        let answer = NodeAnswer::of(response.body(Bytes::new()).unwrap());
        assert_eq!(answer.headers.keys().collect::<Vec<_>>(), [CONTENT_TYPE]);
    }
}
