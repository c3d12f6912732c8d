//! A write without a reply is retried with the same session and sequence number.

use std::time::Duration;

use bytes::Bytes;
use kelp_client::{Client, ClientError, Executed};
use kelp_wire::{Opcode, Status};

use crate::network::{Network, Node, Peer, Received, builder, served};

/// A client with sessions, and its two nodes.
fn with_sessions() -> (Client, Node, Node) {
    let network = Network::new();
    let builder = builder(&network, &["a:1", "b:1"]).exactly_once(true);
    let client = builder.build().expect("endpoints are sound");
    (client, network.node("a:1"), network.node("b:1"))
}

async fn open_session(peer: &mut Peer) {
    let received = peer.next().await;
    assert_eq!(received.opcode, Opcode::Session);
    peer.answer(&received, b"").await;
}

/// The session option of a write.
fn number(received: &Received) -> &str {
    let start = received
        .text
        .find("Some(Session ")
        .expect("it has a number");
    let end = received.text[start..].find(" }").expect("it ends");
    &received.text[start..start + end]
}

#[tokio::test(start_paused = true)]
async fn a_write_without_answer_goes_to_the_next_node_under_its_number() {
    let (client, mut a, mut b) = with_sessions();
    let nodes = async {
        let mut first = a.accept().await;
        open_session(&mut first).await;
        let unanswered = first.next().await;
        drop(first);
        let mut second = b.accept().await;
        let received = second.next().await;
        assert_eq!(number(&received), number(&unanswered));
        second.answer(&received, b"").await;
        let received = second.next().await;
        received.assert_has(&["sequence: 2, floor: 2"]);
        second.answer(&received, b"").await;
        second
    };
    let puts = async {
        client.put("k", "1").await?;
        client.put("k", "2").await
    };
    let (written, _peer) = tokio::join!(puts, nodes);
    written.unwrap();
}

#[tokio::test(start_paused = true)]
async fn outcome_stays_unknown_until_a_node_reports_it() {
    for last_word in [Status::NoLeader, Status::Refused, Status::SessionExpired] {
        let (client, mut a, mut b) = with_sessions();
        let nodes = async {
            let mut first = a.accept().await;
            open_session(&mut first).await;
            first.next().await;
            drop(first);
            let mut second = b.accept().await;
            while let Some(received) = second.next_or_end().await {
                second.refuse(&received, last_word).await;
            }
        };
        let error = served(client.put("k", "v"), nodes).await.unwrap_err();
        assert!(
            matches!(error, ClientError::OutcomeUnknown { .. }),
            "{last_word}: {error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_session_is_followed_by_a_new_one() {
    let (client, mut a, _) = with_sessions();
    let node = async {
        let mut peer = a.accept().await;
        open_session(&mut peer).await;
        peer.refuse_next(Status::SessionExpired).await;
        open_session(&mut peer).await;
        peer.answer_next(b"").await;
        peer
    };
    let (written, _peer) = tokio::join!(client.put("k", "v"), node);
    written.unwrap();
}

/// The first node is slow with a Redis command, and the second refuses the retry with `status`. Then
/// the first answers with `late`, or breaks the connection.
async fn after_a_slow_attempt(status: Status, late: Option<Status>) -> Result<Bytes, ClientError> {
    let (client, mut a, mut b) = with_sessions();
    let nodes = async {
        let mut first = a.accept().await;
        open_session(&mut first).await;
        let slow = first.next().await;
        assert!(slow.deadline > Some(Duration::from_secs(4)), "{slow:?}");
        let mut second = b.accept().await;
        let retry = second.next().await;
        assert_eq!(number(&retry), number(&slow));
        second.refuse(&retry, status).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        match late {
            Some(Status::Ok) => first.answer(&slow, b"all").await,
            Some(status) => first.refuse(&slow, status).await,
            None => {}
        }
    };
    let commands = [vec!["SPOP".into(), "set".into(), "9000".into()]];
    tokio::join!(client.redis(0, &commands), nodes).0
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_still_delivers_the_reply_that_its_retry_lacks() {
    for retry in [Status::AnswerLost, Status::NoLeader, Status::SessionExpired] {
        let reply = after_a_slow_attempt(retry, Some(Status::Ok)).await;
        assert_eq!(reply.unwrap(), "all", "{retry}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_attempt_leaves_a_doubt_unless_its_node_refuses_it() {
    for (retry, late, executed) in [
        (Status::AnswerLost, None, Executed::Yes),
        (Status::NoLeader, None, Executed::Unknown),
        (Status::SessionExpired, None, Executed::Unknown),
        (
            Status::Refused,
            Some(Status::OutcomeUnknown),
            Executed::Unknown,
        ),
        (Status::NoLeader, Some(Status::Unavailable), Executed::No),
    ] {
        let error = after_a_slow_attempt(retry, late).await.unwrap_err();
        assert_eq!(error.executed(), executed, "{retry} {late:?}: {error}");
    }
}
