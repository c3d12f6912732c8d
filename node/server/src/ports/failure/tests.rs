//! The texts of failures, and what is read from them.

use proptest::prelude::*;

use super::*;
use crate::observe::RespMetrics;

#[test]
fn failures_of_the_cluster_are_told_from_mistakes_of_clients() {
    let check = |text: &str, expected: [&str; 2]| {
        let reply = format!("-{text}\r\n");
        let found = [Failure::of_reply, Failure::of_script_reply]
            .map(|read| read(reply.as_bytes()).unwrap().cause().name());
        assert_eq!(found, expected, "{text}");
    };
    for (text, expected) in [
        ("CLUSTERDOWN no leader", "no_leader"),
        ("LOADING no leader: 2 of 3 voters", "no_leader"),
        ("LOADING deadline passed", "unavailable"),
        ("INDOUBT deadline passed", "outcome_unknown"),
        ("TRYAGAIN deadline passed", "unavailable"),
        ("TRYAGAIN this node has too many writes", "overloaded"),
        (
            "TRYAGAIN this node has not reached feature version 9 yet",
            "unavailable",
        ),
        (BROKEN_READ, "unavailable"),
        ("WRONGTYPE Operation against a key", "bad_request"),
        ("ERR unknown command 'CLUSTERDOWN '", "bad_request"),
        ("OOM too many queued commands, watched", "bad_request"),
        ("OOM the request needs more memory than", "bad_request"),
        ("OOM this node closes the connection", "overloaded"),
    ] {
        check(text, [expected, "bad_request"]);
    }
    check("NOPERM no", ["refused"; 2]);
    let full = Failure::from(Error::out_of_memory());
    check(&full.to_string(), ["unavailable"; 2]);
    check(&full.discarding().to_string(), ["unavailable"; 2]);
}

#[test]
fn another_node_reads_the_released_texts_as_they_were_meant() {
    let part = |status| Failure::with_status(status, "why");
    for (failure, text) in [
        (Failure::no_leader("why"), "CLUSTERDOWN why"),
        (Failure::unavailable("why"), "TRYAGAIN why"),
        (Failure::unavailable("why").into_loading(), "LOADING why"),
        (Failure::unknown("why"), "INDOUBT why"),
        (
            Target::Slot(7).into(),
            "WRONGSHARD this shard does not serve slot 7",
        ),
        (part(Status::NoLeader), "CLUSTERDOWN why; not executed"),
        (part(Status::Unavailable), "TRYAGAIN why; not executed"),
        (part(Status::OutcomeUnknown), "INDOUBT why"),
        (part(Status::Refused), "NOPERM why"),
        (part(Status::TooLarge), "ERR why"),
    ] {
        assert_eq!(failure.to_string(), text);
        let read = Failure::parse(&text.into());
        assert_eq!(
            (read.effect, read.cause()),
            (failure.effect, failure.cause()),
            "{text}"
        );
        assert_eq!(
            Failure::with_status(failure.status(), failure.status_text()),
            failure
        );
    }
}

#[test]
fn a_relay_stops_its_pipeline_after_a_stall_of_the_other_shard() {
    let effects = |reply: &[u8]| {
        [false, true].map(|mode| Failure::of_relayed_reply(reply, mode).map(|own| own.effect))
    };
    assert_eq!(effects(b"-INDOUBT why\r\n"), [Some(Effect::Unknown); 2]);
    assert_eq!(
        effects(b"-LOADING why\r\n"),
        [None, Some(Effect::NotExecuted)]
    );
    assert_eq!(effects(b"-ERR INDOUBT \r\n"), [None; 2]);
    assert_eq!(effects(b"+INDOUBT why\r\n"), [None; 2]);
}

#[test]
fn a_script_cannot_make_the_parser_recurse_deeply() {
    let text = Bytes::from(DISCARDED.repeat(100_000));
    assert_eq!(Failure::parse(&text).cause(), Status::BadRequest);
}

proptest! {
    #[test]
    fn any_text_is_passed_on_unchanged_and_has_a_series(
        start in "(CLUSTERDOWN |TRYAGAIN |LOADING |INDOUBT |OOM |WRONGSHARD |no leader){0,3}",
        rest: Vec<u8>,
        status in 0..32_u8,
    ) {
        let text = Bytes::from([start.as_bytes(), &rest].concat());
        prop_assert_eq!(&Failure::parse(&text).resp_error(), &text);
        let of_script = Failure::of_script_reply(&[b"-", &text[..], b"\r\n"].concat()).unwrap();
        prop_assert_eq!((of_script.effect, &of_script.resp_error()), (Effect::Final, &text));
        let status = Status::from_byte(status).unwrap_or(Status::BadRequest);
        prop_assert!(RespMetrics::CAUSES.contains(&Failure::with_status(status, text).cause()));
    }
}
