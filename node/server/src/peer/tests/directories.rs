//! Nodes whose data directory was emptied.

use super::*;

const ANOTHER: DatabaseId = DatabaseId::from_bytes([99; 16]);

/// Links of node `number` on another directory than the one that it had.
fn replaced(number: u16, known: Known) -> PeerLinks {
    links_with(number, |setup| {
        (setup.directory, setup.known) = (ANOTHER, known);
    })
}

fn emptied(number: u16) -> PeerLinks {
    replaced(number, Known(|_| None))
}

#[tokio::test]
async fn acceptor_refuses_an_emptied_node_which_learns_it() {
    let node = TestNode::start(1).await;
    let links = node.introduce(emptied(2));
    assert!(!links.is_disowned());
    assert_unreachable(call(&links, 1, "echo").await, "emptied or replaced");
    assert!(links.is_disowned());
    node.refused(RefusalReason::Emptied).await;
    assert!(node.requests().is_empty(), "no request is handled");
}

#[tokio::test]
async fn dialler_refuses_an_emptied_node_which_learns_it() {
    let node = TestNode::over(emptied(2)).await;
    let links = node.introduce(links(1));
    assert_unreachable(call(&links, 2, "echo").await, "emptied or replaced");
    tokio::time::timeout(TEST_TIMEOUT, node.links.disowned())
        .await
        .expect("the dialler tells it");
    assert!(node.requests().is_empty(), "no request is sent");
    assert!(!links.is_disowned());
}

#[tokio::test]
async fn node_that_no_state_knows_is_let_in() {
    let node = TestNode::over(emptied(1)).await;
    let links = node.introduce(emptied(2));
    assert_eq!(call(&links, 1, "echo").await, Ok(Bytes::from("echo")));
    assert!(!links.is_disowned());
}

#[tokio::test]
async fn node_whose_directory_its_own_state_knows_believes_no_peer_that_denies_it() {
    let node = TestNode::start(1).await;
    let known = Known(|node| (node == node_id(2)).then_some(ANOTHER));
    let links = node.introduce(replaced(2, known));
    assert_unreachable(call(&links, 1, "echo").await, "");
    assert!(!links.is_disowned());
}
