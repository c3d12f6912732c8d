//! Scans: pages, cursors, limits and invalid pages.

use bytes::{Bytes, BytesMut};
use futures_util::TryStreamExt;
use kelp_client::{ClientError, Scan, ScanOptions, ScanRange};
use kelp_wire::{Response, Revision, ScanEntry, Status};

use crate::network::{Network, Peer, Received, client, one_node, two_nodes};

fn page(keys: &[&str]) -> BytesMut {
    let mut page = BytesMut::new();
    for key in keys {
        let entry = ScanEntry {
            key: key.as_bytes(),
            value: b"v",
            revision: Revision::new(65_536),
        };
        entry.encode(&mut page);
    }
    page
}

/// Answers the next request with a page and a cursor, and returns that request.
async fn send_page(peer: &mut Peer, page: &[u8], cursor: &str) -> Received {
    let received = peer.next().await;
    let (key, response) = (cursor.as_bytes(), received.response(Status::Ok, page));
    peer.send(&Response { key, ..response }).await;
    received
}

/// The keys of all pages, while `script` answers.
async fn keys(scan: Scan, script: impl Future<Output = Peer>) -> Vec<Bytes> {
    let pages = scan.into_stream().try_collect::<Vec<_>>();
    let (pages, _peer) = tokio::join!(pages, script);
    let pages = pages.expect("the pages are sound").into_iter();
    pages.flatten().map(|entry| entry.key).collect()
}

#[tokio::test(start_paused = true)]
async fn pages_follow_the_cursor_to_the_end() {
    let (client, mut node) = one_node();
    let scan = client.scan(ScanOptions {
        range: ScanRange::Between {
            start: Bytes::from_static(b"a"),
            end: Some(Bytes::from_static(b"z")),
        },
        ..ScanOptions::default()
    });
    let script = async {
        let mut peer = node.accept().await;
        let received = send_page(&mut peer, &page(&["a", "b"]), "one").await;
        assert_eq!(received.key, b"a");
        received.assert_has(&["Before([122])"]);
        let received = send_page(&mut peer, &page(&[]), "two").await;
        assert_eq!(received.key, b"one");
        received.assert_has(&["Before([122])"]);
        assert_eq!(send_page(&mut peer, &page(&["c"]), "").await.key, b"two");
        peer
    };
    assert_eq!(keys(scan, script).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn limit_counts_over_all_pages() {
    let (client, mut node) = one_node();
    let scan = client.scan(ScanOptions {
        range: ScanRange::Prefix(Bytes::from_static(b"p")),
        limit: Some(3),
        page_records_max: Some(2),
        keys_only: true,
        reverse: true,
        ..ScanOptions::default()
    });
    let script = async {
        let mut peer = node.accept().await;
        let received = send_page(&mut peer, &page(&["p3", "p2"]), "one").await;
        received.assert_has(&["Prefix([112])", "limit: Some(2)"]);
        received.assert_has(&["reverse: true", "keys_only: true"]);
        let received = send_page(&mut peer, &page(&["p1"]), "two").await;
        received.assert_has(&[
            "Unbounded",
            "limit: Some(1)",
            "cursor: Some([111, 110, 101])",
        ]);
        peer
    };
    assert_eq!(keys(scan, script).await, ["p3", "p2", "p1"]);
}

#[tokio::test(start_paused = true)]
async fn limit_of_nothing_asks_nothing() {
    let network = Network::new();
    let mut scan = client(&network, &["a:1"]).scan(ScanOptions {
        limit: Some(0),
        ..ScanOptions::default()
    });
    assert_eq!(scan.next_page().await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn lost_page_is_read_from_another_node() {
    let (client, mut a, mut b) = two_nodes();
    let scan = client.scan(ScanOptions::default());
    let script = async {
        let mut peer = a.accept().await;
        send_page(&mut peer, &page(&["a"]), "one").await;
        peer.next().await;
        drop(peer);
        let mut peer = b.accept().await;
        assert_eq!(send_page(&mut peer, &page(&["b"]), "").await.key, b"one");
        peer
    };
    assert_eq!(keys(scan, script).await, ["a", "b"]);
}

/// Answers the second page with `second`, and expects the scan to refuse it.
async fn check_refused(second: &[u8], cursor: &str, expected: &str) {
    let (client, mut node) = one_node();
    let mut scan = client.scan(ScanOptions {
        limit: Some(2),
        ..ScanOptions::default()
    });
    let script = async {
        let mut peer = node.accept().await;
        send_page(&mut peer, &page(&["a"]), "one").await;
        send_page(&mut peer, second, cursor).await;
        peer
    };
    let pages = async {
        scan.next_page().await.expect("the first page is sound");
        scan.next_page().await
    };
    let (refused, _peer) = tokio::join!(pages, script);
    let Err(ClientError::UnexpectedReply { problem, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!(problem, expected);
}

#[tokio::test(start_paused = true)]
async fn pages_that_make_no_sense_are_refused() {
    check_refused(&page(&["b"])[..5], "two", "scan page is cut short").await;
    check_refused(&page(&["b"]), "one", "scan cursor stands still").await;
    check_refused(&page(&["b", "c"]), "", "scan page is longer than asked for").await;
}
