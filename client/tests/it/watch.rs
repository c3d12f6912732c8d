//! A watch while nodes are gone.

use std::time::Duration;

use kelp_client::{ClientError, WatchOptions};
use tokio::time::{Instant, sleep};

use crate::network::{Network, client};

#[tokio::test(start_paused = true)]
async fn a_watch_that_has_begun_waits_for_as_long_as_no_node_answers() {
    const OUTAGE: Duration = Duration::from_mins(1);
    let network = Network::new();
    let mut node = network.node("a:1");
    let mut watch = client(&network, &["a:1"]).watch(WatchOptions::key("k"));
    let (first, peer) = tokio::join!(watch.next(), node.answer_first(b""));
    let revision = first.unwrap().revision;
    assert_eq!(watch.revision(), Some(revision));
    drop((peer, node));

    let begun = Instant::now();
    let error = watch.try_next().await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    let back = async {
        sleep(OUTAGE).await;
        network.node("a:1").answer_first(b"").await
    };
    let (next, _peer) = tokio::join!(watch.next(), back);
    next.unwrap();
    assert!(begun.elapsed() >= OUTAGE);
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_never_began_says_that_no_node_answers() {
    let network = Network::new();
    let mut watch = client(&network, &["a:1"]).watch(WatchOptions::key("k"));
    let error = watch.next().await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
}
