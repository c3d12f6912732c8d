//! Calls about collections, against a node without the hello feature for them.

use kelp_client::{ClientError, ScanOptions};

use crate::network::one_node;

#[tokio::test(start_paused = true)]
async fn a_typed_scan_is_sent_plain_and_redis_commands_are_not_sent() {
    let (client, mut node) = one_node();
    let mut scan = client.scan(ScanOptions::default());
    let serve = node.answer_first(b"");
    let (page, _peer) = tokio::join!(scan.next_entries(), serve);
    assert_eq!(page, Ok(Some(Vec::new())));

    let error = client.redis(0, &[vec!["DBSIZE".into()]]).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains("upgrade all nodes"), "{error}");
}
