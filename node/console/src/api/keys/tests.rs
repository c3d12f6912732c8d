//! What needs no node. `tests/it/http_logins/console/keys.rs` has the rest.

use axum::http::StatusCode;
use kelp_client::ClientError;
use kelp_wire::Executed;
use proptest::prelude::*;

use super::*;

#[test]
fn a_revision_above_53_bits_keeps_its_digits() {
    let named = Named::new(b"k", None, Revision::new((1 << 53) + 1));
    let json = serde_json::to_value(named).unwrap();
    assert_eq!(json["revision"], "9007199254740993");
    let read = |body| serde_json::from_str::<Deletion>(body).map(|own| format!("{own:?}"));
    let exact = read(r#"{"revision":"9007199254740993"}"#).unwrap();
    assert!(exact.contains("9007199254740993"), "{exact}");
    assert!(read(r#"{"revision":9007199254740993}"#).is_err());
}

#[test]
fn a_message_has_no_code() {
    let unavailable = ClientError::Unavailable {
        attempts: 2,
        reached: true,
        reason: "no_leader: no leader: try again".to_owned(),
    };
    assert_eq!(ApiError::from(unavailable).message, "no leader: try again");
    let reason = "outcome_unknown: the leader changed".to_owned();
    let unknown = ApiError::from(ClientError::OutcomeUnknown { reason });
    assert_eq!(unknown.message, "the leader changed");
}

#[test]
fn an_error_says_whether_the_change_was_executed() {
    let text = || "why".to_owned();
    let unavailable = ClientError::Unavailable {
        attempts: 2,
        reached: true,
        reason: text(),
    };
    let (unknown, lost) = (
        ClientError::OutcomeUnknown { reason: text() },
        ClientError::AnswerLost { message: text() },
    );
    for (error, status, executed) in [
        (unavailable, StatusCode::SERVICE_UNAVAILABLE, Executed::No),
        (unknown, StatusCode::GATEWAY_TIMEOUT, Executed::Unknown),
        (lost, StatusCode::GATEWAY_TIMEOUT, Executed::Yes),
    ] {
        let error = ApiError::from(error);
        assert_eq!((error.status, error.executed), (status, executed));
    }
}

proptest! {
    #[test]
    fn a_cursor_reads_back(start: u64, sequence: u64, skipped: usize) {
        let position = Position { start, sequence, skipped };
        prop_assert_eq!(position.to_string().parse(), Ok(position));
    }

    #[test]
    fn any_text_is_a_cursor_or_refused(text in "[0-9+\\- x]{0,30}") {
        if let Ok(position) = text.parse::<Position>() {
            prop_assert_eq!(position.to_string().parse(), Ok(position));
        }
    }
}
