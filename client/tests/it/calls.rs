//! Return values of the client's calls.

use std::time::Duration;

use kelp_client::{Client, ClientError, Consistency, Executed, RequestOptions};
use kelp_wire::{Opcode, Response, ResponseFields, Revision, SessionToken, Status};

use crate::network::{Network, Received, builder, one_node};

const TOKEN: SessionToken = SessionToken { index: 9, epoch: 1 };

/// Runs one call that the node answers with this status and value. Also returns its request.
async fn answered<T>(
    status: Status,
    value: &[u8],
    call: impl AsyncFnOnce(Client) -> T,
) -> (T, Received) {
    let (client, mut node) = one_node();
    let node = async {
        let mut peer = node.accept().await;
        let received = peer.next().await;
        let fields = ResponseFields {
            revision: Some(Revision::new(70_000)),
            token: Some(TOKEN),
            ..ResponseFields::default()
        };
        let response = received.response(status, value);
        peer.send(&Response { fields, ..response }).await;
        (received, peer)
    };
    let (result, (received, _peer)) = tokio::join!(call(client), node);
    (result, received)
}

/// The error of a put that the node refuses with this status.
async fn refused_put(status: Status) -> ClientError {
    let (client, mut node) = one_node();
    let (written, _peer) = tokio::join!(client.put("k", "v"), node.refuse_first(status));
    written.expect_err("it was refused")
}

#[tokio::test(start_paused = true)]
async fn put_returns_its_revision() {
    let put = async |client: Client| client.put("colour", "green").await.unwrap();
    let (written, received) = answered(Status::Ok, b"", put).await;
    assert_eq!(received.opcode, Opcode::Put);
    assert_eq!(received.key, b"colour");
    let deadline = Some(Duration::from_millis(4_900));
    assert_eq!(received.deadline, deadline, "the node gives up first");
    assert_eq!(written.revision, Revision::new(70_000));
    assert_eq!(written.token, Some(TOKEN));
}

#[tokio::test(start_paused = true)]
async fn get_returns_value_and_revision_or_none() {
    let get = async |client: Client| client.get("colour").await.unwrap();
    let record = answered(Status::Ok, b"green", get).await.0.unwrap();
    assert_eq!(record.value, "green");
    assert_eq!(record.revision, Revision::new(70_000));
    assert_eq!(answered(Status::NotFound, b"", get).await.0, None);
}

#[tokio::test(start_paused = true)]
async fn delete_says_whether_the_key_existed() {
    for (status, existed) in [(Status::Ok, true), (Status::NotFound, false)] {
        let (deleted, _) =
            answered(status, b"", async |client| client.delete("colour").await).await;
        assert_eq!(deleted.unwrap().existed, existed);
    }
}

#[tokio::test(start_paused = true)]
async fn echo_and_status_return_the_value() {
    let (echoed, _) = answered(Status::Ok, b"hi", async |client| client.echo("hi").await).await;
    assert_eq!(echoed.unwrap(), "hi");
    let (status, _) = answered(Status::Ok, b"{}", async |client| client.status().await).await;
    assert_eq!(status.unwrap(), "{}");
}

#[tokio::test(start_paused = true)]
async fn options_travel_with_the_request() {
    let options = RequestOptions {
        database: 4,
        timeout: Some(Duration::from_millis(700)),
        consistency: Consistency::Stale {
            max_age: Duration::from_millis(30),
        },
        token: Some(TOKEN),
        expiry: kelp_client::Expiry::Never,
    };
    let get = async |client: Client| client.get_with("k", &options).await.unwrap();
    let (_, received) = answered(Status::NotFound, b"", get).await;
    let deadline = Some(Duration::from_millis(630));
    assert_eq!(received.deadline, deadline, "the node gives up first");
    received.assert_has(&["database: 4", "max_age: 30ms", "epoch: 1"]);
}

#[tokio::test(start_paused = true)]
async fn permanent_refusals_are_not_retried() {
    let statuses = Status::ALL.into_iter();
    for status in statuses.filter(|status| status.to_byte() >= 48) {
        let error = refused_put(status).await;
        let message = "as scripted".to_owned();
        assert_eq!(error, ClientError::Refused { status, message });
        assert_eq!(error.executed(), Executed::No);
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_outcome_of_a_write_is_reported() {
    let error = refused_put(Status::OutcomeUnknown).await;
    assert_eq!(error.executed(), Executed::Unknown);
}

#[tokio::test(start_paused = true)]
async fn reply_that_does_not_fit_says_what_was_executed() {
    let (client, mut node) = one_node();
    let without_revision = async {
        let mut peer = node.accept().await;
        let received = peer.next().await;
        peer.send(&received.response(Status::Ok, b"")).await;
        peer
    };
    let (written, _peer) = tokio::join!(client.put("k", "v"), without_revision);
    assert_eq!(written.unwrap_err().executed(), Executed::Yes);
}

#[tokio::test(start_paused = true)]
async fn request_over_a_limit_is_not_sent() {
    let (client, mut node) = one_node();
    let (error, _peer) = tokio::join!(client.put("", "v"), node.accept());
    assert!(matches!(error, Err(ClientError::Invalid(_))), "{error:?}");
}

#[test]
fn builder_names_what_is_wrong() {
    let check = |endpoints: &[&str], connections, expected: &str| {
        let built = Client::builder()
            .endpoints(endpoints.iter().copied())
            .connections(connections)
            .build();
        assert_eq!(built.unwrap_err().to_string(), expected);
    };
    check(&[], 1, "no endpoints");
    check(&["a"], 1, "endpoint \"a\" is not host:port");
    check(&["a:1", ":2"], 1, "endpoint \":2\" is not host:port");
    check(&["a:0"], 1, "endpoint \"a:0\" is not host:port");
    check(&["a:1"], 0, "connections must be 1 to 1024");
}

#[tokio::test(start_paused = true)]
async fn connections_are_spread_over_the_nodes() {
    let network = Network::new();
    let (mut a, mut b) = (network.node("a:1"), network.node("b:1"));
    let client = builder(&network, &["a:1", "b:1"])
        .connections(2)
        .build()
        .unwrap();
    let nodes = async {
        let peers = (a.accept().await, b.accept().await);
        tokio::spawn(peers.0.answer_with_keys());
        tokio::spawn(peers.1.answer_with_keys());
    };
    let calls = async { tokio::join!(client.get("x"), client.get("y")) };
    let ((x, y), ()) = tokio::join!(calls, nodes);
    assert_eq!(x.unwrap().unwrap().value, "x");
    assert_eq!(y.unwrap().unwrap().value, "y");
}
