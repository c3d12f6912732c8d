//! The error object of the HTTP API. Format: docs/operations/http.md.

use axum::http::header::{ALLOW, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use kelp_server::access::AccessRefusal;
use kelp_wire::Executed;
use serde::Serialize;
use serde_json::{Map, Value, json};

/// A refused or failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The status of the response.
    pub status: StatusCode,
    /// A stable word for programs.
    pub code: &'static str,
    /// One sentence for a person.
    pub message: String,
    /// Whether the request had an effect.
    pub executed: Executed,
    /// Further fields of the answer, beside `error`.
    pub beside: Map<String, Value>,
}

impl ApiError {
    /// An error of a request that was not executed.
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            executed: Executed::No,
            beside: Map::new(),
        }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    /// 403: the caller may not do this.
    pub fn forbidden(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, code, message)
    }

    /// 404: there is no such path.
    pub fn not_found() -> Self {
        let message = "no such path; docs/operations/http.md lists them";
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    /// 503: the cluster cannot answer now.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message)
    }

    /// 503: a limit of this port is reached.
    pub fn busy(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "busy", message)
    }

    /// The error for a refusal.
    pub fn refused(refusal: &AccessRefusal) -> Self {
        let message = refusal.text();
        match refusal {
            AccessRefusal::NoLogin => {
                Self::new(StatusCode::UNAUTHORIZED, "login_required", message)
            }
            AccessRefusal::WrongLogin => {
                Self::new(StatusCode::UNAUTHORIZED, "wrong_login", message)
            }
            AccessRefusal::Denied(_) => Self::forbidden("denied", message),
            AccessRefusal::Unconfirmed => Self::unavailable(message),
            AccessRefusal::Busy => Self::busy(message),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let executed = match self.executed {
            Executed::No => "no",
            Executed::Unknown => "unknown",
            Executed::Yes => "yes",
        };
        let error = json!({"code": self.code, "message": self.message, "executed": executed});
        let mut body = self.beside;
        body.insert("error".to_owned(), error);
        let is_passing = self.status == StatusCode::SERVICE_UNAVAILABLE;
        let retry = is_passing.then_some([(RETRY_AFTER, "1")]);
        (self.status, retry, json_response(&body)).into_response()
    }
}

/// The 405 answer of a path that takes only the `allowed` methods. GET includes HEAD.
pub fn wrong_method<'a>(allowed: impl IntoIterator<Item = &'a Method>) -> Response {
    let names = allowed.into_iter().map(|method| match method.as_str() {
        "GET" => "GET, HEAD",
        name => name,
    });
    let allow = [(ALLOW, names.collect::<Vec<_>>().join(", "))];
    let message = "this path does not take that method";
    let error = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "wrong_method", message);
    (allow, error).into_response()
}

/// A 200 answer with one line of JSON.
pub fn json_response(body: &impl Serialize) -> Response {
    let mut text = serde_json::to_vec(body).expect("answers have only text as keys of objects");
    text.push(b'\n');
    ([(CONTENT_TYPE, "application/json")], text).into_response()
}
