use bytes::{Bytes, BytesMut};
use kelp_client::Executed;
use kelp_redis::Reply;

use super::{executed_despite, take_reply};
use crate::Target;

fn parse(text: &[u8]) -> Option<Reply> {
    take_reply(&mut BytesMut::from(text)).unwrap()
}

#[test]
fn replies_are_taken_whole_and_one_by_one() {
    let mut input = BytesMut::from(
        &b"+OK\r\n:-7\r\n$3\r\na\r\n\r\n$-1\r\n*2\r\n$1\r\nb\r\n$-1\r\n-ERR x\r\n$4"[..],
    );
    let mut values = Vec::new();
    while let Some(value) = take_reply(&mut input).unwrap() {
        values.push(value);
    }
    let bulk = |text: &'static str| Reply::Bulk(Bytes::from_static(text.as_bytes()));
    assert_eq!(
        values,
        [
            Reply::ok(),
            Reply::Integer(-7),
            bulk("a\r\n"),
            Reply::Null,
            Reply::Array(vec![bulk("b"), Reply::Null]),
            Reply::Error("ERR x".into()),
        ]
    );
    assert_eq!(&input[..], b"$4");
}

#[test]
fn a_reply_in_pieces_waits_for_the_rest() {
    let whole = b"*2\r\n$2\r\nab\r\n:12\r\n";
    for cut in 0..whole.len() {
        assert_eq!(parse(&whole[..cut]), None, "after {cut} bytes");
    }
    assert!(parse(whole).is_some());
}

#[test]
fn what_is_no_reply_is_refused() {
    for text in [
        "x\r\n",
        "\r\n",
        ":a\r\n",
        "$-2\r\n",
        "$1\r\nabc",
        "*1\r\n*1\r\n*1\r\n*1\r\n:1\r\n",
    ] {
        let mut input = BytesMut::from(text.as_bytes());
        assert!(take_reply(&mut input).is_err(), "{text:?}");
    }
}

#[test]
fn only_indoubt_errors_have_an_unknown_outcome() {
    let kelp = Target {
        client_port: Some(std::sync::Arc::new(|_| String::new())),
        ..Target::default()
    };
    for (error, executed) in [
        ("INDOUBT deadline", Executed::Unknown),
        ("TRYAGAIN not executed", Executed::No),
        ("CLUSTERDOWN no leader", Executed::No),
        ("LOADING no leader", Executed::No),
        ("ERR value is not an integer", Executed::No),
    ] {
        assert_eq!(executed_despite(error, &kelp), executed, "{error}");
    }
}

#[test]
fn an_unfamiliar_error_of_another_server_has_an_unknown_outcome() {
    let executed = |error| executed_despite(error, &Target::default());
    assert_eq!(executed("READONLY a replica"), Executed::No);
    assert_eq!(executed("ERR upstream timeout"), Executed::Unknown);
}
