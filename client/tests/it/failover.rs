//! Which failures the client retries, and which it must not.

use std::assert_matches;
use std::time::Duration;

use bytes::BytesMut;
use kelp_client::{ClientError, Executed};
use kelp_wire::{Opcode, RequestId, ResponseFields, Status, encode_error};
use tokio::time::Instant;

use crate::network::{Network, builder, client, one_node, one_node_with, served, two_nodes};

#[tokio::test(start_paused = true)]
async fn unreachable_endpoint_is_passed_over() {
    let network = Network::new();
    let mut b = network.node("b:1");
    let client = client(&network, &["a:1", "b:1"]);
    let node = async { b.accept().await.answer_with_keys().await };
    let record = served(client.get("k"), node).await;
    assert_eq!(record.unwrap().unwrap().value, "k");
}

#[tokio::test(start_paused = true)]
async fn surely_unexecuted_write_goes_to_the_next_node() {
    for status in [Status::NoLeader, Status::Unavailable] {
        let (client, mut a, mut b) = two_nodes();
        let start = Instant::now();
        let nodes = async {
            let first = a.refuse_first(status).await;
            let second = b.answer_first(b"").await;
            (first, second)
        };
        let (written, _peers) = tokio::join!(client.put("k", "v"), nodes);
        written.unwrap();
        assert!(start.elapsed().is_zero(), "the first round does not wait");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_stop_notice_sends_an_unanswered_write_to_the_next_node() {
    for (status, expected) in [
        (Status::Unavailable, None),
        (Status::BadRequest, Some(Executed::Unknown)),
    ] {
        let (client, mut a, mut b) = two_nodes();
        let nodes = async {
            let mut first = a.ignore_first().await;
            let (mut last, fields) = (BytesMut::new(), ResponseFields::default());
            let id = RequestId::new(0);
            encode_error(&mut last, id, Opcode::UNKNOWN, status, &fields, "");
            first.send_bytes(&last).await;
            b.accept().await.answer_with_keys().await;
        };
        let error = served(client.put("k", "v"), nodes).await.err();
        assert_eq!(error.map(|error| error.executed()), expected, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn overloaded_node_is_asked_again_when_it_said() {
    let (client, mut a, mut b) = two_nodes();
    let start = Instant::now();
    let node = async {
        let mut peer = a.accept().await;
        let received = peer.next().await;
        let pause = Some(Duration::from_millis(100));
        peer.refuse_for(&received, Status::Overloaded, pause).await;
        peer.answer_next(b"").await;
        peer
    };
    let (written, _peer) = tokio::join!(client.put("k", "v"), node);
    written.unwrap();
    let waited = start.elapsed();
    assert!(waited >= Duration::from_millis(50) && waited <= Duration::from_millis(101));
    assert!(b.is_idle());
}

#[tokio::test(start_paused = true)]
async fn write_whose_outcome_is_unknown_is_never_repeated() {
    let (client, mut a, mut b) = two_nodes();
    let node = async { drop(a.ignore_first().await) };
    let (written, ()) = tokio::join!(client.put("k", "v"), node);
    let error = written.unwrap_err();
    assert_matches!(error, ClientError::OutcomeUnknown { .. });
    assert_eq!(error.executed(), Executed::Unknown);
    assert!(b.is_idle() && a.is_idle());
}

#[tokio::test(start_paused = true)]
async fn read_is_repeated_after_a_lost_connection() {
    let (client, mut a, mut b) = two_nodes();
    let nodes = async {
        drop(a.ignore_first().await);
        b.answer_first(b"v").await
    };
    let (record, _peer) = tokio::join!(client.get("k"), nodes);
    assert_eq!(record.unwrap().unwrap().value, "v");
}

#[tokio::test(start_paused = true)]
async fn slow_read_moves_on_after_its_attempt_and_the_node_is_left() {
    let (client, mut a, mut b) = two_nodes();
    let start = Instant::now();
    let nodes = async {
        let slow = a.ignore_first().await;
        let mut peer = b.accept().await;
        for _ in 0..2 {
            peer.answer_next(b"v").await;
        }
        (slow, peer)
    };
    let calls = async {
        client.get("k").await.unwrap();
        assert_eq!(start.elapsed(), Duration::from_secs(2));
        client.get("k").await.unwrap();
    };
    tokio::join!(calls, nodes);
    assert_eq!(
        start.elapsed(),
        Duration::from_secs(2),
        "the slow node is not asked again"
    );
}

#[tokio::test(start_paused = true)]
async fn node_that_fell_silent_is_left_after_one_failed_write() {
    let (client, mut a, mut b) = two_nodes();
    let nodes = async {
        let silent = a.ignore_first().await;
        let peer = b.answer_first(b"").await;
        (silent, peer)
    };
    let calls = async {
        let error = client.put("k", "v").await.unwrap_err();
        assert_eq!(error.executed(), Executed::Unknown);
        client.put("k", "v").await.unwrap();
    };
    tokio::join!(calls, nodes);
}

#[tokio::test(start_paused = true)]
async fn restarted_node_is_found_again() {
    let (client, mut a) = one_node();
    let node = async {
        for _ in 0..2 {
            let _peer = a.answer_first(b"").await;
        }
    };
    let calls = async {
        client.put("k", "v").await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        client.put("k", "v").await.unwrap();
    };
    tokio::join!(calls, node);
}

#[tokio::test(start_paused = true)]
async fn call_without_any_node_ends_by_its_deadline() {
    let network = Network::new();
    let client = client(&network, &["a:1", "b:1", "c:1"]);
    let start = Instant::now();
    let error = client.put("k", "v").await.unwrap_err();
    let elapsed = start.elapsed();
    assert!(elapsed <= Duration::from_secs(5) && elapsed > Duration::from_millis(4_500));
    let ClientError::Unavailable {
        attempts,
        reached: false,
        reason,
    } = &error
    else {
        panic!("{error}")
    };
    assert!(*attempts > 20 && *attempts < 100, "{attempts} attempts");
    assert!(reason.contains("cannot connect"), "{reason}");
    assert_eq!(error.executed(), Executed::No);
}

#[tokio::test(start_paused = true)]
async fn fail_fast_client_does_not_wait_for_a_node() {
    let network = Network::new();
    let client = builder(&network, &["a:1", "b:1"]).patient(false);
    let start = Instant::now();
    let error = client.build().unwrap().get("k").await.unwrap_err();
    let ClientError::Unavailable { attempts: 2, .. } = &error else {
        panic!("{error}")
    };
    assert!(start.elapsed() < Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn unknown_outcome_of_a_read_is_tried_again() {
    let (client, mut a) = one_node();
    let node = async {
        let _peer = a.refuse_first(Status::OutcomeUnknown).await;
        a.answer_first(b"v").await
    };
    let (record, _peer) = tokio::join!(client.get("k"), node);
    assert_eq!(record.unwrap().unwrap().value, "v");
}

#[tokio::test(start_paused = true)]
async fn wrong_cluster_is_a_permanent_refusal() {
    let network = Network::new();
    let mut a = network.node("a:1");
    let built = builder(&network, &["a:1"]).cluster(kelp_wire::ClusterId::new([1; 16]));
    let (client, _peer) = tokio::join!(built.connect(), a.accept());
    let error = client.unwrap_err();
    let ClientError::Refused { status, .. } = error else {
        panic!("{error}")
    };
    assert_eq!(status, Status::WrongCluster);
}

#[tokio::test(start_paused = true)]
async fn many_callers_share_one_dial() {
    let (client, mut a) = one_node();
    let node = async {
        let peer = a.accept().await;
        tokio::spawn(peer.answer_with_keys());
    };
    let calls = futures_util::future::join_all((0..50_u8).map(|key| {
        let client = client.clone();
        async move { client.get([key]).await.unwrap().unwrap().value }
    }));
    let (values, ()) = tokio::join!(calls, node);
    for (value, key) in values.iter().zip(0_u8..) {
        assert_eq!(value, &[key][..]);
    }
    assert!(a.is_idle(), "one connection for all");
}

#[tokio::test(start_paused = true)]
async fn cluster_without_leader_is_not_redialled_on_each_retry() {
    let (client, mut a, mut b) = two_nodes();
    let nodes = async {
        let mut first = a.refuse_first(Status::NoLeader).await;
        let mut second = b.accept().await;
        for turn in 0..5 {
            let peer = [&mut second, &mut first].into_iter().nth(turn % 2);
            let peer = peer.expect("there are two");
            peer.refuse_next(Status::NoLeader).await;
        }
        first.answer_next(b"").await;
        (first, second)
    };
    let (written, _peers) = tokio::join!(client.put("k", "v"), nodes);
    written.unwrap();
    assert!(a.is_idle() && b.is_idle());
}

#[tokio::test(start_paused = true)]
async fn refusal_is_reported_rather_than_a_connect_error() {
    let network = Network::new();
    let mut a = network.node("a:1");
    let client = client(&network, &["a:1", "b:1", "c:1"]);
    let refuse_all = async {
        let mut peer = a.accept().await;
        loop {
            peer.refuse_next(Status::NoLeader).await;
        }
    };
    let error = served(client.put("k", "v"), refuse_all).await.unwrap_err();
    let ClientError::Unavailable { reason, .. } = &error else {
        panic!("{error}")
    };
    assert!(reason.starts_with("no_leader"), "{reason}");
}

/// A node detects a timeout with some delay. A last attempt that has no time for a reply must not
/// turn a refused write into an unknown outcome.
#[tokio::test(start_paused = true)]
async fn a_refused_write_is_not_tried_again_when_there_is_no_time_for_an_answer() {
    for timeout in (3_000..3_200).step_by(7).map(Duration::from_millis) {
        let (client, mut a) = one_node_with(|builder| builder.timeout(timeout));
        let node = async {
            let mut peer = a.accept().await;
            loop {
                let received = peer.next().await;
                let deadline = received.deadline.expect("the client sends one");
                tokio::time::sleep(deadline.min(Duration::from_millis(50))).await;
                tokio::time::sleep(Duration::from_millis(20)).await;
                peer.refuse(&received, Status::NoLeader).await;
            }
        };
        let error = served(client.put("k", "v"), node).await.unwrap_err();
        assert_eq!(error.executed(), Executed::No, "{timeout:?}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn connection_set_aside_too_long_is_not_reused() {
    let (client, mut a, mut b) = two_nodes();
    let nodes = async {
        let first = a.refuse_first(Status::NoLeader).await;
        let mut second = b.accept().await;
        for _ in 0..2 {
            second.answer_next(b"").await;
        }
        second.refuse_next(Status::NoLeader).await;
        let again = a.answer_first(b"").await;
        (first, second, again)
    };
    let calls = async {
        client.put("k", "v").await.unwrap();
        tokio::time::sleep(Duration::from_secs(6)).await;
        client.put("k", "v").await.unwrap();
        client.put("k", "v").await.unwrap();
    };
    tokio::join!(calls, nodes);
}
