//! The hello handshake and its refusals.

use std::time::Duration;

use kelp_client::{CloseReason, ConnectError, Connection, ConnectionOptions, Login};
use kelp_wire::{NodeId, Opcode, Status};

use crate::network::{CLUSTER, Network, Peer, Received, soon, within};

async fn open(network: &Network, options: &ConnectionOptions) -> Result<Connection, ConnectError> {
    Connection::open(network, "a:1", options, soon()).await
}

/// Opens a connection to a node that answers the hello as `script` says.
async fn open_to(
    options: &ConnectionOptions,
    script: impl AsyncFnOnce(&mut Peer, Received),
) -> Result<Connection, ConnectError> {
    let network = Network::new();
    let mut node = network.node("a:1");
    let node = async {
        let mut peer = node.accept_raw().await;
        let hello = peer.next().await;
        script(&mut peer, hello).await;
        peer
    };
    tokio::join!(open(&network, options), node).0
}

#[tokio::test(start_paused = true)]
async fn hello_carries_cluster_and_login() {
    let options = ConnectionOptions {
        cluster: Some(CLUSTER),
        login: Some(Login {
            user: "ann".to_owned(),
            password: "secret".to_owned(),
        }),
        ..ConnectionOptions::default()
    };
    let opened = open_to(&options, async |peer, hello| {
        assert_eq!(hello.opcode, Opcode::Hello);
        hello.assert_has(&["ann", "cececece"]);
        peer.accept_hello(&hello).await;
    });
    let connection = opened.await.unwrap();
    assert_eq!(connection.hello().node, NodeId::new(1));
    assert_eq!(connection.address(), "a:1");
}

#[tokio::test(start_paused = true)]
async fn refusal_carries_the_message_of_the_node() {
    let options = ConnectionOptions::default();
    let opened = open_to(&options, async |peer, hello| {
        peer.refuse(&hello, Status::Refused).await;
    });
    let error = opened.await.unwrap_err();
    assert_eq!(error.to_string(), "a:1 refused, refused: as scripted");
}

#[tokio::test(start_paused = true)]
async fn an_address_that_leads_to_an_excluded_node_is_dialled_again() {
    let options = ConnectionOptions {
        excluded_nodes: vec![1],
        ..ConnectionOptions::default()
    };
    let network = Network::new();
    let mut node = network.node("a:1");
    let node = async {
        let mut peers = Vec::new();
        for _ in 0..5 {
            let mut peer = node.accept_raw().await;
            let hello = peer.next().await;
            peer.accept_hello(&hello).await;
            peers.push(peer);
        }
        peers
    };
    let error = tokio::join!(open(&network, &options), node).0.unwrap_err();
    assert!(matches!(error, ConnectError::ExcludedNode { node: 1, .. }));
    assert_eq!(error.refusal(), None);
}

#[tokio::test(start_paused = true)]
async fn unknown_version_is_refused() {
    let options = ConnectionOptions::default();
    let opened = open_to(&options, async |peer, hello| {
        peer.send(&hello.response(Status::Ok, &[9; 23])).await;
    });
    let error = opened.await.unwrap_err().to_string();
    assert!(error.contains("version 9"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn silent_node_is_given_up_at_the_deadline() {
    let network = Network::new();
    let _node = network.node("a:1");
    let deadline = within(Duration::from_millis(300));
    let options = ConnectionOptions::default();
    let error = Connection::open(network.as_ref(), "a:1", &options, deadline)
        .await
        .unwrap_err();
    assert!(matches!(error, ConnectError::TimedOut { .. }), "{error}");
    assert_eq!(tokio::time::Instant::now(), deadline);
}

#[tokio::test(start_paused = true)]
async fn node_that_hangs_up_is_lost() {
    let network = Network::new();
    let mut node = network.node("a:1");
    let script = async { drop(node.accept_raw().await) };
    let options = ConnectionOptions::default();
    let (connection, ()) = tokio::join!(open(&network, &options), script);
    let error = connection.unwrap_err();
    let ConnectError::Lost { reason, .. } = error else {
        panic!("{error}")
    };
    assert!(matches!(
        reason,
        CloseReason::ClosedByNode | CloseReason::Failed { .. }
    ));
}

#[tokio::test(start_paused = true)]
async fn nobody_at_the_address_is_unreachable() {
    let network = Network::new();
    let error = open(&network, &ConnectionOptions::default())
        .await
        .unwrap_err();
    assert!(matches!(error, ConnectError::Unreachable { .. }), "{error}");
}
