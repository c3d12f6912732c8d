//! Calls about collections, against a node without the hello feature for them.

use kelp_client::{ClientError, ScanOptions};

use crate::network::{Network, builder};

#[tokio::test(start_paused = true)]
async fn a_typed_scan_is_sent_plain_and_redis_commands_are_not_sent() {
    let network = Network::new();
    let mut node = network.node("a:1");
    let client = builder(&network, &["a:1"])
        .exactly_once(false)
        .build()
        .unwrap();
    let mut scan = client.scan(ScanOptions::default());
    let serve = async {
        let mut peer = node.accept().await;
        let asked = peer.next().await;
        peer.answer(&asked, b"").await;
        peer
    };
    let (page, _peer) = tokio::join!(scan.next_typed_page(), serve);
    assert_eq!(page, Ok(Some(Vec::new())));

    let error = client.redis(0, &[vec!["DBSIZE".into()]]).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains("upgrade all nodes"), "{error}");
}
