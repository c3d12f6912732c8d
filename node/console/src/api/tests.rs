//! What the tests of the handlers share, and the manual's list of paths.

use serde::Serialize;

use super::*;

/// The rights of a user with these rules.
pub(super) fn rights(rules: &str) -> Rights {
    let mut rights = Rights::none("ann");
    for rule in rules.split(' ') {
        rights.apply(rule.as_bytes()).unwrap();
    }
    rights
}

pub(super) fn check_golden(name: &str, answer: &impl Serialize) {
    let text = serde_json::to_string_pretty(answer).unwrap() + "\n";
    kelp_server::golden::check(name, text.as_bytes());
}

#[tokio::test]
async fn an_error_says_whether_the_request_was_executed() {
    let error = ApiError {
        executed: kelp_wire::Executed::Unknown,
        ..ApiError::unavailable("no leader")
    };
    let response = error.into_response();
    assert_eq!(response.headers()["retry-after"], "1");
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await;
    kelp_server::golden::check("http_error.json", &body.unwrap());
}
