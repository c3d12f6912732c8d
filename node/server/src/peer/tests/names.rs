//! Peers that are known by name, while names change, fail or are slow.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use kelp_client::{Datagrams, Listener};
use tokio::sync::watch;

use super::*;
use crate::peer::book::UNDIALLED_AFTER;

const NAME: &str = "n1.test:4801";

#[derive(Clone)]
enum Answer {
    Is(Vec<SocketAddr>),
    Fails,
    /// The lookup returns when the answer changes.
    Waits,
}

/// Loopback, with a name service that the test controls.
struct Names {
    answer: watch::Sender<Answer>,
    lookups: AtomicUsize,
}

impl Names {
    fn point_at(&self, nodes: &[&TestNode]) {
        let sockets = nodes.iter().map(|node| node.server.local_addr());
        self.answer.send_replace(Answer::Is(sockets.collect()));
    }
}

impl Transport for Names {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        TokioTransport.listen(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        TokioTransport.connect(address)
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        TokioTransport.bind_datagrams(address)
    }

    fn resolve<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        self.lookups.fetch_add(1, Ordering::Relaxed);
        let mut answers = self.answer.subscribe();
        Box::pin(async move {
            let answer = answers.wait_for(|answer| !matches!(answer, Answer::Waits));
            match answer.await.unwrap().clone() {
                Answer::Is(sockets) => Ok(sockets),
                _ => Err(io::Error::other("no name service")),
            }
        })
    }
}

/// The links of node 2, which knows node 1 by its name.
struct Dialler {
    names: Arc<Names>,
    links: PeerLinks,
}

impl Dialler {
    fn new() -> Self {
        let names = Arc::new(Names {
            answer: watch::Sender::new(Answer::Fails),
            lookups: AtomicUsize::new(0),
        });
        let links = links_with(2, |setup| setup.transport = names.clone());
        links.set_peer_address(node_id(1), NAME.to_owned());
        Self { names, links }
    }

    fn call(&self, class: PeerClass) -> Reply {
        send(&self.links, 1, class, "echo")
    }
}

#[tokio::test]
async fn a_link_is_first_used_after_the_name_service_has_failed() {
    let dialler = Dialler::new();
    let node = TestNode::start(1).await;
    dialler.names.point_at(&[&node]);
    dialler.call(PeerClass::Control).await.unwrap();
    dialler.names.answer.send_replace(Answer::Fails);
    dialler.call(PeerClass::Forward).await.unwrap();
    // The name is tried first again, and its lookup hangs.
    dialler.names.answer.send_replace(Answer::Waits);
    let renamed = "renamed.test:4801".to_owned();
    dialler.links.set_peer_address(node_id(1), renamed);
    dialler.call(PeerClass::Append).await.unwrap();
}

#[tokio::test]
async fn a_dial_returns_to_the_name_when_the_peer_has_left_its_last_address() {
    let dialler = Dialler::new();
    let before = TestNode::start(1).await;
    dialler.names.point_at(&[&before]);
    dialler.call(PeerClass::Control).await.unwrap();
    let after = TestNode::start(1).await;
    before.server.stop().await;
    dialler.names.point_at(&[&after]);
    dialler.call(PeerClass::Forward).await.unwrap();
}

#[tokio::test]
async fn a_suggestion_that_leads_to_another_node_does_not_replace_the_name() {
    let dialler = Dialler::new();
    let (node, other) = (TestNode::start(1).await, TestNode::start(3).await);
    dialler.links.suggest_address(node_id(1), &other.address());
    dialler.call(PeerClass::Control).await.unwrap_err();
    dialler.names.point_at(&[&other, &node]);
    dialler.call(PeerClass::Forward).await.unwrap();
    assert_eq!(health_of(&dialler.links, 1).address.unwrap(), NAME);
}

#[tokio::test]
async fn a_lookup_that_is_slower_than_a_dial_serves_the_next_one() {
    let dialler = Dialler::new();
    let node = TestNode::start(1).await;
    dialler.names.answer.send_replace(Answer::Waits);
    // No socket is involved yet, so the time of the dial can pass at once.
    tokio::time::pause();
    dialler.call(PeerClass::Control).await.unwrap_err();
    tokio::time::resume();
    dialler.names.point_at(&[&node]);
    dialler.call(PeerClass::Control).await.unwrap();
    assert_eq!(dialler.names.lookups.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_link_that_cannot_be_dialled_is_reported_until_it_is_open_without_a_call() {
    let dialler = Dialler::new();
    let node = TestNode::start(1).await;
    dialler.call(PeerClass::Forward).await.unwrap_err();
    let book = dialler.links.book();
    assert_eq!(book.dial_failure(node_id(1)), None, "it may be a restart");
    tokio::time::pause();
    tokio::time::advance(UNDIALLED_AFTER).await;
    tokio::time::resume();
    let reason = book.dial_failure(node_id(1)).unwrap();
    assert_eq!(reason, "cannot look up n1.test:4801: no name service");
    dialler.names.point_at(&[&node]);
    dialler.links.keep_open(node_id(1));
    wait_until(|| health_of(&dialler.links, 1).dialled == 2).await;
    assert_eq!(book.dial_failure(node_id(1)), None);
}

#[tokio::test]
async fn unsent_calls_are_bounded_and_surely_not_delivered() {
    let Dialler { names, links } = Dialler::new();
    names.answer.send_replace(Answer::Waits);
    let request = Bytes::from(vec![0; 16 * 1024 * 1024]);
    let call = |deadline| links.call(node_id(1), PeerClass::Append, request.clone(), deadline);
    let queued: Vec<_> = (0..4).map(|_| call(Duration::from_millis(20))).collect();
    let over = call(TEST_TIMEOUT).now_or_never();
    assert!(
        matches!(over, Some(Err(BusError::Unreachable(_)))),
        "{over:?}"
    );
    for reply in queued {
        assert!(matches!(reply.await, Err(BusError::Unreachable(_))));
    }
}
