use kelp_admin::certs::LEAF_LIFETIME;
use rustls::HandshakeKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::security::tls::fixtures::client_bundle;

/// Node 1 with short handshake timeouts, for tests of slow peers.
async fn hasty_node() -> TestNode {
    let links = links_with(1, |setup| {
        setup.limits.handshake = Duration::from_millis(200);
        setup.limits.hello = Duration::from_millis(200);
    });
    TestNode::over(links).await
}

#[tokio::test]
async fn dialler_refuses_a_server_of_another_authority() {
    let node = TestNode::start(1).await;
    let outsider = node_bundle(&authority(2), 2);
    let links = node.introduce(links_with(2, |setup| setup.bundle = outsider));
    assert_unreachable(call(&links, 1, "echo").await, "tls");
    node.refused(RefusalReason::Handshake).await;
}

#[tokio::test]
async fn acceptor_refuses_a_certificate_of_another_authority() {
    let node = TestNode::start(1).await;
    let theirs = node_bundle(&authority(2), 2);
    let stream = node.connect(client_config(&AUTHORITY, Some(&theirs))).await;
    // With TLS 1.3 the dialler finishes before the acceptor checks its certificate.
    if let Ok(mut stream) = stream {
        assert!(stream.read_u8().await.is_err());
    }
    node.refused(RefusalReason::Handshake).await;
}

#[tokio::test]
async fn acceptor_refuses_a_hello_of_another_cluster() {
    let node = TestNode::start(1).await;
    let stream = node.connect_as(2).await;
    let foreign = Hello {
        cluster: ClusterId::new([8; 16]),
        ..hello(2, 1)
    };
    let mut pipe = say_hello(stream, &foreign, FrameKind::Refusal).await;
    assert!(is_closed(&mut pipe).await);
    node.refused(RefusalReason::Cluster).await;
}

#[tokio::test]
async fn acceptor_refuses_a_node_id_that_is_not_in_the_certificate() {
    let node = TestNode::start(1).await;
    let stream = node.connect_as(2).await;
    say_hello(stream, &hello(3, 1), FrameKind::Refusal).await;
    node.refused(RefusalReason::Identity).await;
}

#[tokio::test]
async fn acceptor_refuses_a_client_certificate() {
    let node = TestNode::start(1).await;
    let client = client_bundle(&AUTHORITY, "n2");
    let config = client_config(&AUTHORITY, Some(&client));
    let stream = node.connect(config).await.unwrap();
    say_hello(stream, &hello(2, 1), FrameKind::Refusal).await;
    node.refused(RefusalReason::Identity).await;
}

#[tokio::test]
async fn acceptor_refuses_a_connection_without_certificate() {
    let node = TestNode::start(1).await;
    if let Ok(mut stream) = node.connect(client_config(&AUTHORITY, None)).await {
        assert!(stream.read_u8().await.is_err());
    }
    node.refused(RefusalReason::Handshake).await;
}

#[tokio::test]
async fn acceptor_refuses_a_hello_for_another_node_or_from_itself() {
    let node = TestNode::start(1).await;
    let stream = node.connect_as(2).await;
    say_hello(stream, &hello(2, 3), FrameKind::Refusal).await;
    node.refused(RefusalReason::Target).await;

    let stream = node.connect_as(1).await;
    say_hello(stream, &hello(1, 1), FrameKind::Refusal).await;
}

#[tokio::test]
async fn dialler_refuses_another_node_at_the_address() {
    let node = TestNode::start(1).await;
    let links = links(2);
    links.set_peer_address(node_id(3), node.address());
    assert_unreachable(call(&links, 3, "echo").await, "tls");
    assert!(health_of(&links, 3).last_error.is_some());
}

#[tokio::test]
async fn expired_certificate_is_refused() {
    let lifetime = u64::try_from(LEAF_LIFETIME.as_millis()).unwrap();
    let later = WallMillis::new(START.get() + lifetime + 2000);
    let node = TestNode::over(links_with(1, |setup| setup.wall = later)).await;
    let links = node.introduce(links(2));
    assert!(call(&links, 1, "echo").await.is_err());
    node.refused(RefusalReason::Handshake).await;
}

#[tokio::test]
async fn plaintext_is_refused() {
    let node = TestNode::start(1).await;
    let mut stream = node.dial().await;
    stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).await.unwrap();
    assert!(reply.contains("this is the peer port"), "{reply}");
    drop(stream);
    node.refused(RefusalReason::Plaintext).await;
}

#[tokio::test]
async fn silent_connections_do_not_keep_a_peer_out() {
    let node = TestNode::over(links_with(1, |setup| setup.limits.strangers = 2)).await;
    let mut oldest = node.dial().await;
    let _newer = [node.dial().await, node.dial().await];
    assert!(oldest.read_u8().await.is_err());
    let links = node.introduce(links(2));
    assert_eq!(call(&links, 1, "echo").await.unwrap(), "echo");
}

#[tokio::test]
async fn peers_beyond_the_limit_are_refused_and_the_others_stay() {
    let node = TestNode::over(links_with(1, |setup| setup.limits.connections = 1)).await;
    let [first, second] = [2, 3].map(|number| node.introduce(links(number)));
    assert_eq!(call(&first, 1, "echo").await.unwrap(), "echo");
    assert_unreachable(call(&second, 1, "echo").await, "too many connections");
    assert_eq!(call(&first, 1, "echo").await.unwrap(), "echo");
    node.refused(RefusalReason::Busy).await;
}

#[tokio::test]
async fn connection_that_says_nothing_is_ended_soon() {
    let links = links_with(1, |setup| {
        setup.limits.first_byte = Duration::from_millis(50);
        setup.limits.handshake = TEST_TIMEOUT;
    });
    let node = TestNode::over(links).await;
    let mut stream = node.dial().await;
    assert!(stream.read_u8().await.is_err());
    node.refused(RefusalReason::Slow).await;
}

#[tokio::test]
async fn silence_before_the_handshake_is_ended() {
    let node = hasty_node().await;
    let mut stream = node.dial().await;
    stream.write_all(&[0x16]).await.unwrap();
    assert!(stream.read_u8().await.is_err());
    node.refused(RefusalReason::Slow).await;
}

#[tokio::test]
async fn silence_before_the_hello_is_ended() {
    let node = hasty_node().await;
    let mut stream = node.connect_as(2).await;
    assert!(stream.read_u8().await.is_err());
    node.refused(RefusalReason::Slow).await;
}

#[tokio::test]
async fn long_frame_before_the_hello_is_refused() {
    let node = TestNode::start(1).await;
    let mut stream = node.connect_as(2).await;
    stream.write_all(&2000_u32.to_be_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    assert!(stream.read_u8().await.is_err());
    node.refused(RefusalReason::Hello).await;
}

#[tokio::test]
async fn frame_over_the_limit_ends_the_connection() {
    let node = TestNode::start(1).await;
    let stream = node.connect_as(2).await;
    let pipe = say_hello(stream, &hello(2, 1), FrameKind::Welcome).await;
    let length = u32::try_from(crate::peer::frame::LARGE_FRAME_BYTES_MAX + 1).unwrap();
    let mut stream = pipe.into_stream();
    stream.write_all(&length.to_be_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    assert!(stream.read_u8().await.is_err());
    let record = || health_of(&node.links, 2);
    wait_until(|| record().accepted == 0).await;
    assert!(record().last_error.unwrap().contains("over the limit"));
}

#[tokio::test]
async fn sessions_are_not_resumed() {
    let node = TestNode::start(1).await;
    // Its clones share the store of sessions.
    let config = client_config(&AUTHORITY, Some(&node_bundle(&AUTHORITY, 2)));
    for _ in 0..2 {
        let stream = node.connect(config.clone()).await.unwrap();
        // The welcome comes after any ticket would have.
        let pipe = say_hello(stream, &hello(2, 1), FrameKind::Welcome).await;
        let (_, session) = pipe.stream().get_ref();
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
        assert_eq!(session.tls13_tickets_received(), 0);
    }
}
