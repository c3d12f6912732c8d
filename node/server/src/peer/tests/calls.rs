use kelp_raft::SendPermit;

use super::*;

/// Node 1, and the links of node 2 to it.
async fn pair() -> (TestNode, PeerLinks) {
    let node = TestNode::start(1).await;
    let links = node.introduce(links(2));
    (node, links)
}

/// A call of node 1 that it never answers.
fn stuck(links: &PeerLinks, deadline: Duration) -> Reply {
    links.call(node_id(1), PeerClass::Control, "stuck".into(), deadline)
}

#[tokio::test]
async fn call_is_answered_and_counted_in_health() {
    let (node, links) = pair().await;
    assert_eq!(call(&links, 1, "echo").await.unwrap(), "echo");
    wait_until(|| health_of(&links, 1).round_trip.is_some()).await;
    let dialled = health_of(&links, 1);
    assert!(dialled.connected);
    assert_eq!(
        (dialled.dialled, dialled.accepted, dialled.dials),
        (1, 0, 1)
    );
    assert!(dialled.last_heard.is_some() && dialled.last_error.is_none());
    assert!(dialled.sent_bytes > 0 && dialled.received_bytes > 0);
    let accepted = health_of(&node.links, 2);
    assert_eq!((accepted.dialled, accepted.accepted), (0, 1));
}

#[tokio::test]
async fn calls_of_a_class_are_delivered_in_order() {
    let (node, links) = pair().await;
    let classes = [
        PeerClass::Control,
        PeerClass::Append,
        PeerClass::Forward,
        PeerClass::Snapshot,
    ];
    let mut replies = Vec::new();
    for number in 0..500_u32 {
        for class in classes {
            let request = Bytes::copy_from_slice(&number.to_be_bytes());
            replies.push(links.call(node_id(1), class, request, TEST_TIMEOUT));
        }
    }
    for reply in replies {
        reply.await.unwrap();
    }
    let seen = lock(&node.handler.seen);
    assert_eq!(seen.len(), 2000);
    for class in classes {
        let numbers = seen
            .iter()
            .filter(|(_, seen_class, _)| *seen_class == class);
        let numbers: Vec<_> = numbers.map(|(from, _, request)| (*from, request)).collect();
        for (expected, (from, request)) in (0..500_u32).zip(numbers) {
            assert_eq!(from, node_id(2));
            assert_eq!(request.as_ref(), expected.to_be_bytes());
        }
    }
}

#[tokio::test]
async fn reply_overtakes_a_slower_one() {
    let (_node, links) = pair().await;
    let stuck = stuck(&links, TEST_TIMEOUT);
    assert_eq!(call(&links, 1, "echo").await.unwrap(), "echo");
    assert!(stuck.now_or_never().is_none());
}

#[tokio::test]
async fn call_ends_at_its_deadline() {
    let (_node, links) = pair().await;
    call(&links, 1, "echo").await.unwrap();
    let reply = stuck(&links, Duration::from_millis(100));
    assert_eq!(reply.await, Err(BusError::Timeout));
    assert_eq!(call(&links, 1, "echo").await.unwrap(), "echo");
}

#[tokio::test]
async fn broken_link_loses_sent_calls_and_the_next_call_dials_again() {
    let (_node, links) = pair().await;
    let stuck = stuck(&links, TEST_TIMEOUT);
    assert!(matches!(
        call(&links, 1, "break").await,
        Err(BusError::Lost(_))
    ));
    assert!(matches!(stuck.await, Err(BusError::Lost(_))));
    assert_eq!(call(&links, 1, "echo").await.unwrap(), "echo");
    assert_eq!(health_of(&links, 1).dials, 2);
}

#[tokio::test]
async fn restarted_peer_is_reached_at_its_new_address() {
    let (node, links) = pair().await;
    call(&links, 1, "echo").await.unwrap();
    node.server.stop().await;
    wait_until(|| health_of(&links, 1).dialled == 0).await;
    for _ in 0..3 {
        assert_unreachable(call(&links, 1, "echo").await, "");
    }
    let again = TestNode::start(1).await;
    let links = again.introduce(links);
    assert_eq!(call(&links, 1, "echo").await.unwrap(), "echo");
}

#[tokio::test]
async fn peer_that_closes_at_once_is_not_dialled_in_a_loop() {
    let (_node, links) = pair().await;
    let mut dialled = 0;
    while let Err(BusError::Lost(_)) = call(&links, 1, "break").await {
        dialled += 1;
        assert!(dialled < 10, "the pauses grow, yet none was met");
    }
    assert!(dialled >= 2, "the first failure costs no pause");
    assert_eq!(health_of(&links, 1).dials, dialled);
}

#[tokio::test]
async fn large_requests_pass_and_oversize_ones_are_refused() {
    let (_node, links) = pair().await;
    let call = |bytes: usize| {
        let request = Bytes::from(vec![5; bytes]);
        links.call(node_id(1), PeerClass::Append, request, TEST_TIMEOUT)
    };
    let (small, large, small_again) = (call(100), call(3 * 1024 * 1024), call(20_000));
    assert_eq!(small.await.unwrap().len(), 100);
    assert_eq!(large.await.unwrap().len(), 3 * 1024 * 1024);
    assert_eq!(small_again.await.unwrap().len(), 20_000);
    let refused = call(crate::peer::frame::LARGE_FRAME_BYTES_MAX).await;
    assert!(matches!(refused, Err(BusError::Unreachable(_))));
}

#[tokio::test]
async fn node_does_not_call_itself_or_an_unknown_peer() {
    let (_node, links) = pair().await;
    links.set_peer_address(node_id(2), "127.0.0.1:1".to_owned());
    assert_unreachable(call(&links, 2, "echo").await, "");
    assert_unreachable(call(&links, 9, "echo").await, "");
}

#[tokio::test]
async fn newer_connection_of_a_class_ends_the_older_one() {
    let node = TestNode::start(1).await;
    let mut older = say_hello(node.connect_as(2).await, &hello(2, 1), FrameKind::Welcome).await;
    let mut newer = say_hello(node.connect_as(2).await, &hello(2, 1), FrameKind::Welcome).await;
    assert!(is_closed(&mut older).await);
    newer.push(FrameKind::Ping, 4, &Bytes::new());
    std::future::poll_fn(|context| newer.poll_write(context))
        .await
        .unwrap();
    assert_eq!(newer.read_frame().await.unwrap().kind, FrameKind::Pong);
    assert_eq!(health_of(&node.links, 2).accepted, 1);
}

#[tokio::test]
async fn stopped_links_fail_open_and_later_calls() {
    let (_node, links) = pair().await;
    call(&links, 1, "echo").await.unwrap();
    let stuck = stuck(&links, TEST_TIMEOUT);
    links.stop().await;
    assert!(stuck.await.is_err());
    assert_unreachable(call(&links, 1, "echo").await, "");
}

fn short_silence(setup: &mut Setup) {
    setup.limits.ping_interval = Duration::from_millis(5);
    setup.limits.silence = Duration::from_millis(30);
}

/// Calls a peer that names `features` in its welcome, and then stays silent.
async fn call_silent_peer(features: u32) -> Result<Bytes, BusError> {
    let listener = TokioTransport.listen("127.0.0.1:0".parse().unwrap()).await;
    let listener = listener.unwrap();
    let links = links_with(2, short_silence);
    links.set_peer_address(node_id(1), listener.local_addr().unwrap().to_string());
    let server = self::links(1).tls().clone();
    let mute = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut pipe = FramePipe::new(server.accept(stream).await.unwrap());
        pipe.read_frame().await.unwrap();
        let mut welcome = bytes::BytesMut::new();
        super::super::Welcome {
            version: 1,
            cluster: CLUSTER,
            node: node_id(1),
            boot: Boot::new(1),
            directory: directory(1),
            features,
        }
        .encode(&mut welcome);
        pipe.write_frame(FrameKind::Welcome, &welcome.freeze())
            .await
            .unwrap();
        pipe.lift_limit();
        while pipe.read_frame().await.is_ok() {}
    };
    tokio::join!(call(&links, 1, "echo"), mute).0
}

#[tokio::test]
async fn nothing_is_sent_to_a_peer_below_the_version_from_which_nodes_serve() {
    match call_silent_peer(FEATURES - 1).await {
        Err(BusError::Unreachable(reason)) if reason.contains("upgrade it") => {}
        other => panic!("expected an unreachable peer, got {other:?}"),
    }
}

#[tokio::test]
async fn dialler_gives_up_on_a_silent_peer() {
    match call_silent_peer(FEATURES).await {
        Err(BusError::Lost(reason)) if reason.contains("silent") => {}
        other => panic!("expected a lost call, got {other:?}"),
    }
}

#[tokio::test]
async fn pings_keep_an_idle_connection_and_a_slow_handler_does_not_break_it() {
    let node = TestNode::start(1).await;
    let links = node.introduce(links_with(2, short_silence));
    call(&links, 1, "echo").await.unwrap();
    let stuck = stuck(&links, Duration::from_millis(150));
    assert_eq!(stuck.await, Err(BusError::Timeout));
    assert_eq!(health_of(&links, 1).dials, 1);
    assert!(health_of(&links, 1).connected);
}

#[tokio::test]
async fn connection_lives_while_its_acceptor_is_full_and_does_not_read() {
    let node = TestNode::over(links_with(1, short_silence)).await;
    let links = node.introduce(links_with(2, short_silence));
    call(&links, 1, "echo").await.unwrap();
    let running: Vec<_> = (0..crate::peer::server::session::RUNNING_MAX)
        .map(|_| stuck(&links, TEST_TIMEOUT))
        .collect();
    // Several times the silence timeout.
    let unread = stuck(&links, Duration::from_millis(150));
    assert_eq!(unread.await, Err(BusError::Timeout));
    assert_eq!(health_of(&links, 1).dials, 1);
    drop(running);
}

#[tokio::test]
async fn acceptor_gives_up_on_a_silent_peer() {
    let node = TestNode::over(links_with(1, short_silence)).await;
    let stream = node.connect_as(2).await;
    let mut pipe = say_hello(stream, &hello(2, 1), FrameKind::Welcome).await;
    assert!(is_closed(&mut pipe).await);
    wait_until(|| health_of(&node.links, 2).accepted == 0).await;
}

#[tokio::test]
async fn withdrawn_call_is_never_sent_and_a_sent_one_cannot_be_withdrawn() {
    let (node, links) = pair().await;
    let call = |request: &'static str, permit: &SendPermit| {
        let (class, permit) = (PeerClass::Forward, permit.clone());
        links.call_permitted(node_id(1), class, request.into(), TEST_TIMEOUT, permit)
    };
    // Nothing leaves before this task yields.
    let [withdrawn, sent] = [SendPermit::default(), SendPermit::default()];
    let [first, second] = [call("withdrawn", &withdrawn), call("sent", &sent)];
    assert!(withdrawn.withdraw());
    assert!(matches!(first.await, Err(BusError::Unreachable(_))));
    assert_eq!(second.await.unwrap(), "sent");
    assert!(!sent.withdraw());
    assert_eq!(node.requests(), ["sent"]);
}

#[tokio::test]
async fn a_call_that_its_caller_has_dropped_is_never_sent() {
    let (node, links) = pair().await;
    let call = |request| send(&links, 1, PeerClass::Append, request);
    // Nothing leaves before this task yields.
    drop(call("dropped"));
    assert_eq!(call("sent").await.unwrap(), "sent");
    assert_eq!(node.requests().len(), 1);
}

#[tokio::test]
async fn a_request_that_the_peer_does_not_know_is_never_sent() {
    let (node, links) = pair().await;
    let call = |request: &'static [u8], features_min| {
        let permit = SendPermit::for_features(features_min);
        let (request, class) = (Bytes::from_static(request), PeerClass::Control);
        links.call_permitted(node_id(1), class, request, TEST_TIMEOUT, permit)
    };
    // The first call waits for the handshake, which carries the feature version.
    assert_eq!(call(b"newer", FEATURES + 1).await, Err(BusError::Outdated));
    assert_eq!(call(b"known", FEATURES).await.unwrap(), "known");
    assert_eq!(call(b"newer", FEATURES + 1).await, Err(BusError::Outdated));
    assert_eq!(node.requests().len(), 1);
}
