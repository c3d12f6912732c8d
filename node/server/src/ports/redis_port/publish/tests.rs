//! A stream of messages over a link that loses batches and acknowledgements.

use kelp_raft::PeerReply;
use kelp_redis::subscribers::Topic;
use kelp_seams::ManualClock;
use kelp_state::GroupId;
use kelp_wire::RespVersion;

use super::*;
use crate::ports::redis_port::node::clients::{Addresses, Client};

const SENDER: NodeId = NodeId::new(1);
const START: Monotonic = Monotonic::from_nanos(0);

fn subscribed() -> (Registry, Arc<Client>) {
    let registry = Registry::new(NodeId::new(2), Boot::new(1), Arc::new(ManualClock::new()));
    let address = ([127, 0, 0, 1], 1).into();
    let addresses = Addresses {
        client: address,
        listener: address,
        is_cluster: false,
    };
    let client = registry.clients.add(1, addresses, START, Arc::default());
    client.details().subscriptions[0] = 1;
    lock(&registry.subscriptions).add(Topic::Channel, "c".into(), &client, START);
    (registry, client)
}

fn message(bytes: usize) -> Message {
    Message {
        channel: "c".into(),
        payload: vec![b'm'; bytes].into(),
        is_sharded: false,
        sent: START,
    }
}

fn encoded(stream: &Stream) -> Bytes {
    stream
        .batch(BatchForm::Plain, Boot::new(7), START)
        .encode(RespVersion::V3)
        .freeze()
}

fn exchange(stream: &mut Stream, registry: &Registry) {
    let reply = registry
        .answer_peer(SENDER, encoded(stream), &|_| None)
        .unwrap();
    let Some(Reply::Array(counts)) = Reply::decode(&mut PeerReply::decode(reply).unwrap().body)
    else {
        panic!("a batch is answered with counts");
    };
    stream.acknowledge(stream.first, &counts);
}

#[test]
fn a_resent_message_is_delivered_once() {
    let ((registry, client), mut stream) = (subscribed(), Stream::default());
    stream.push(message(1), None);
    crate::golden::check("redis_publish.bin", &encoded(&stream));
    registry
        .answer_peer(SENDER, encoded(&stream), &|_| None)
        .unwrap();
    stream.fail();
    assert!(
        stream.push(message(2), None).is_none(),
        "the publisher does not wait"
    );
    exchange(&mut stream, &registry);
    exchange(&mut stream, &registry);
    assert_eq!(std::iter::from_fn(|| client.next_delivery()).count(), 2);
    assert!(stream.queue.is_empty() && !client.is_killed());
}

#[test]
fn a_dropped_message_closes_the_subscribers() {
    let ((registry, client), mut stream) = (subscribed(), Stream::default());
    stream.fail();
    stream.push(message(BACKLOG_BYTES_MAX), None);
    stream.push(message(1), None);
    exchange(&mut stream, &registry);
    assert!(client.is_killed());
}

#[test]
fn an_event_of_sentinel_from_another_node_is_dropped() {
    let ((registry, client), mut stream) = (subscribed(), Stream::default());
    let channel = Bytes::from("+switch-master");
    lock(&registry.subscriptions).add(Topic::Channel, channel.clone(), &client, START);
    stream.push(
        Message {
            channel,
            ..message(1)
        },
        None,
    );
    exchange(&mut stream, &registry);
    assert!(stream.queue.is_empty() && client.next_delivery().is_none());
}

#[test]
fn a_cut_batch_is_refused() {
    let ((registry, _), mut stream) = (subscribed(), Stream::default());
    stream.push(message(1), None);
    let whole = encoded(&stream);
    for length in 0..whole.len() {
        assert!(
            registry
                .answer_peer(SENDER, whole.slice(..length), &|_| None)
                .is_err()
        );
    }
}

/// The only message of an entry of shard 1.
fn send_entry(stream: &mut Stream, registry: &Registry, [base, entries]: [u64; 2], bytes: usize) {
    let (shard, base) = (GroupId::new(1), Revision::new(base));
    let count = PublishCount {
        shard,
        base,
        entries,
    };
    stream.push(
        message(bytes),
        Some(EntryPart {
            count,
            is_last: true,
        }),
    );
    let batch = stream.batch(BatchForm::Counted, Boot::new(7), START);
    registry
        .answer_peer(SENDER, batch.encode(RespVersion::V3).freeze(), &|_| None)
        .unwrap();
    stream.pop();
}

#[test]
fn a_restored_shard_closes_the_subscribers() {
    let ((registry, client), mut stream) = (subscribed(), Stream::default());
    send_entry(&mut stream, &registry, [0, 1], 1);
    assert!(client.next_delivery().is_some() && !client.is_killed());
    send_entry(&mut stream, &registry, [9, 1], 1);
    assert!(client.is_killed());
}

#[test]
fn too_many_held_messages_close_the_subscribers_at_once() {
    let ((registry, client), mut stream) = (subscribed(), Stream::default());
    send_entry(&mut stream, &registry, [0, 2], 1);
    assert!(client.next_delivery().is_none() && !client.is_killed());
    send_entry(&mut stream, &registry, [0, 3], BACKLOG_BYTES_MAX);
    assert!(client.is_killed());
}

#[test]
fn a_plain_message_stays_behind_the_held_ones_of_its_sender() {
    let ((registry, client), mut stream) = (subscribed(), Stream::default());
    send_entry(&mut stream, &registry, [0, 2], 1);
    let mut receivers = stream.push(message(1), None).unwrap();
    exchange(&mut stream, &registry);
    assert_eq!(receivers.try_recv(), Ok(1));
    assert!(client.next_delivery().is_none());
    send_entry(&mut stream, &registry, [0, 1], 1);
    assert_eq!(std::iter::from_fn(|| client.next_delivery()).count(), 3);
}
