//! Where a password may go, refused logins, and connections that lose their user.

use std::time::Duration;

use kelp_client::{Client, ClientError, Executed, Login, TokioTransport, Transport};
use kelp_wire::Status;

use crate::network::{Node, one_node_with, served};

fn login() -> Login {
    Login {
        user: "ann".to_owned(),
        password: "secret".to_owned(),
    }
}

fn client_and_node() -> (Client, Node) {
    one_node_with(|builder| builder.exactly_once(true).login(login()))
}

async fn refuse_login(node: &mut Node) {
    let mut peer = node.accept_raw().await;
    peer.refuse_next(Status::Refused).await;
}

fn is_refused(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { status, .. } if *status == Status::Refused)
}

#[tokio::test]
async fn a_password_goes_in_plaintext_only_to_loopback() {
    let listener = TokioTransport
        .listen(([127, 0, 0, 1], 0).into())
        .await
        .unwrap();
    let port = listener.local_addr().unwrap().port();
    // This address is not loopback, but would reach the same listener.
    let builder = Client::builder().endpoints([format!("0.0.0.0:{port}")]);
    let error = builder.login(login()).connect().await.unwrap_err();
    assert!(is_refused(&error), "{error}");
    assert!(error.to_string().contains("only over TLS"), "{error}");
    let local = format!("localhost:{port}");
    let stream = TokioTransport.connect_privately(&local).await.unwrap();
    assert!(stream.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_refused_login_is_not_retried() {
    let (client, mut node) = client_and_node();
    let (written, ()) = tokio::join!(client.put("k", "v"), refuse_login(&mut node));
    assert!(is_refused(&written.unwrap_err()));
    assert!(node.is_idle());
}

#[tokio::test(start_paused = true)]
async fn a_login_may_take_longer_than_connecting() {
    let (client, mut node) = client_and_node();
    let script = async {
        let mut peer = node.accept_raw().await;
        let hello = peer.next().await;
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        peer.accept_hello(&hello).await;
        peer.answer_with_keys().await;
    };
    served(client.get("k"), script).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_write_in_flight_when_the_user_is_removed_has_an_unknown_outcome() {
    let (client, mut node) = client_and_node();
    let script = async {
        let mut peer = node.answer_first(b"").await;
        peer.next().await;
        drop(peer);
        refuse_login(&mut node).await;
    };
    let (written, ()) = tokio::join!(client.put("k", "v"), script);
    let error = written.unwrap_err();
    assert_eq!(error.executed(), Executed::Unknown);
    assert!(error.to_string().contains("retry was refused"), "{error}");
    let (written, ()) = tokio::join!(client.put("k", "v"), refuse_login(&mut node));
    assert!(is_refused(&written.unwrap_err()));
}
