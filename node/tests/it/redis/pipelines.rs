//! Clients that send all of a pipeline before they read the first reply.

use super::*;

/// Sends everything, and only then reads as many replies.
fn send_then_read(wire: &mut Wire, pipeline: &[u8], replies: usize) -> Vec<String> {
    wire.send(pipeline);
    let next = |_| wire.next().expect("every command has a reply");
    (0..replies).map(next).collect()
}

#[test]
fn a_pipeline_may_be_longer_than_all_buffers_between_client_and_node() {
    let cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let mut wire = cluster.wire((leader + 1) % 3);
    // Writes, then reads whose replies exceed the per-client budget, then writes again.
    let value = vec![b'v'; 100_000];
    let set = encode(&[b"SET", b"k", &value]);
    let get = encode(&[b"GET", b"k"]);
    let pipeline = [set.repeat(200), get.repeat(400), set.repeat(100)].concat();
    let replies = send_then_read(&mut wire, &pipeline, 700);
    let (writes, reads): (Vec<_>, Vec<_>) = replies.iter().partition(|reply| *reply == "OK");
    assert_eq!((writes.len(), reads.len()), (300, 400));
    assert!(reads.iter().all(|reply| reply.len() == value.len() + 2));
}

#[test]
fn a_command_may_name_as_many_keys_as_a_redis_server_takes() {
    let (_cluster, mut wire) = alone();
    let keys: Vec<Vec<u8>> = (0..200_000)
        .map(|key: u32| key.to_string().into())
        .collect();
    let words = |name: &'static [u8], count: usize| {
        let keys = keys[..count].iter().map(Vec::as_slice);
        encode(&std::iter::once(name).chain(keys).collect::<Vec<_>>())
    };
    // Every second word is a value.
    let pipeline = [
        words(b"MSET", 200_000),
        words(b"EXISTS", 200_000),
        words(b"MGET", 200_000),
        words(b"DEL", 150_000),
        words(b"UNLINK", 200_000),
        words(b"EXISTS", 200_000),
    ];
    let replies = send_then_read(&mut wire, &pipeline.concat(), 6);
    assert_eq!(replies[..2], ["OK", ":100000"]);
    assert_eq!(replies[2].matches("nil").count(), 100_000);
    assert!(replies[2].ends_with("\"199999\" nil]"));
    assert_eq!(replies[3..], [":75000", ":25000", ":0"]);
}

#[test]
fn a_write_as_long_as_can_be_leaves_those_around_it_alone() {
    let (_cluster, mut wire) = alone();
    let value = vec![b'v'; 4_700_000];
    let long = encode(&[b"MSET", b"a", &value, b"b", &value]);
    let short = encode(&[b"SET", b"k", &value[..50_000]]).repeat(3);
    let pipeline = [short.clone(), long, short].concat().repeat(2);
    let replies = send_then_read(&mut wire, &pipeline, 14);
    assert_eq!(replies, ["OK"; 14]);
}
