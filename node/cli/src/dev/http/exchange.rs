//! One HTTP request to a node, on a connection of its own.
//!
//! A new connection tells a request that was never sent from one whose answer is missing.

use axum::http::header::{ALLOW, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kelp_client::{TokioTransport, Transport as _};
use kelp_console::ApiError;
use serde_json::{Map, Value};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Twice the largest answer, which is the download of a value.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// A node sends about 12.
const HEADERS_MAX: usize = 32;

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
        let mut stream = stream.map_err(|_| Fault::Unsent)?;
        let mut answer = Vec::new();
        // A node that refuses a request early resets the connection, but its answer may be whole.
        drop(stream.write_all(&self.encode(address)).await);
        drop(stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await);
        NodeAnswer::decode(&answer.into()).ok_or(Fault::Unanswered)
    }

    fn encode(&self, host: &str) -> Vec<u8> {
        let (method, target, length) = (&self.method, &self.target, self.body.len());
        let mut bytes = format!(
            "{method} {target} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\nkelp-request: 1\r\n\
             content-type: application/json\r\ncontent-length: {length}\r\n"
        )
        .into_bytes();
        if let Some(value) = &self.authorization {
            bytes.extend([b"authorization: ", value.as_bytes(), b"\r\n"].concat());
        }
        [&bytes[..], b"\r\n", &self.body].concat()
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

    /// `None` unless it is complete. A node always sends the length.
    fn decode(bytes: &Bytes) -> Option<Self> {
        let mut lines = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut lines);
        let httparse::Status::Complete(head_bytes) = head.parse(bytes).ok()? else {
            return None;
        };
        let value = |name: &HeaderName| {
            let mut lines = head.headers.iter();
            let line = lines.find(|line| line.name.eq_ignore_ascii_case(name.as_str()))?;
            HeaderValue::from_bytes(line.value).ok()
        };
        let body = bytes.slice(head_bytes..);
        if value(&CONTENT_LENGTH)? != HeaderValue::from(body.len()) {
            return None;
        }
        let passed = PASSED.into_iter().filter_map(|name| {
            let value = value(&name)?;
            Some((name, value))
        });
        Some(Self {
            status: StatusCode::from_u16(head.code?).ok()?,
            headers: passed.collect(),
            body,
        })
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
    fn only_a_complete_answer_is_taken_and_its_cookie_is_dropped() {
        let whole = Bytes::from_static(
            b"HTTP/1.1 409 Conflict\r\nContent-Type: a/b\r\nset-cookie: a=b\r\n\
              content-length: 2\r\n\r\n{}",
        );
        let answer = NodeAnswer::decode(&whole).unwrap();
        assert_eq!(
            (answer.status.as_u16(), &answer.body[..]),
            (409, &b"{}"[..])
        );
        assert_eq!(answer.headers.keys().collect::<Vec<_>>(), [CONTENT_TYPE]);
        for end in 0..whole.len() {
            assert!(NodeAnswer::decode(&whole.slice(..end)).is_none(), "{end}");
        }
    }
}
