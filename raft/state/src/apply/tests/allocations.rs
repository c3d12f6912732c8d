//! Counts the allocations of Redis writes, and the buffers that their rows keep alive.

use super::*;

/// The keys `h`, `s`, `l` and `x` have their elements in rows.
fn replica() -> Replica {
    let mut replica = Replica::new();
    replica.run_at(NOW, &[raise(first_with(Rules::limits_held_bytes))]);
    for line in ["hset h f# v", "sadd s m#", "rpush l #", "xadd x * f #"] {
        replica.run_at(NOW, &numbered(line, 0..1_000));
    }
    replica
}

fn numbered(line: &str, numbers: std::ops::Range<u64>) -> Vec<Operation> {
    let with = |number: u64| redis(&line.replace('#', &number.to_string()));
    numbers.map(with).collect()
}

/// The allocations of applying an entry with `count` requests.
fn allocations(replica: &Replica, line: &str, count: u64) -> u64 {
    let index = replica.applier.applied().unwrap().index.get() + 1;
    let operations = numbered(line, 5_000..5_000 + count);
    let payload = crate::testing::redis::entry_of(index, NOW, &operations);
    let (mut applier, view) = (replica.applier.clone(), replica.keyspace.view());
    let counted = allocation_counter::measure(|| {
        let batch = &mut IndexedBatch::sharing_buffers();
        let mut result = applier
            .apply(position(index), &payload, &view, batch)
            .unwrap();
        let replies = executed(result.outcome.sub_batches.remove(0));
        assert!(replies.iter().all(|reply| reply.value[0] != b'-'));
    });
    counted.count_total
}

#[test]
fn a_redis_write_allocates_little_besides_its_rows() {
    let replica = replica();
    let limits = [
        ("hset h f# v", 8),
        ("sadd s m#", 7),
        ("rpush l #", 6),
        ("lpop l", 7),
        ("xadd x * f #", 9),
        ("incr n", 3),
        ("exists absent", 0),
    ];
    let counts = limits.map(|(line, _)| {
        let more = allocations(&replica, line, 400) - allocations(&replica, line, 200);
        (line, more / 200)
    });
    let mut pairs = counts.iter().zip(limits);
    assert!(pairs.all(|(count, limit)| count.1 <= limit.1), "{counts:?}");
}

#[test]
fn short_rows_do_not_keep_the_request_or_the_rows_that_they_came_from() {
    let mut replica = replica();
    replica.run_at(NOW, &numbered("rpush other #", 0..200));
    let requests = ["rpush l a b", "lmove other l left left"].map(redis);
    let (_, batch, _) = replica.trial(&requests);
    let is_element = |key: &Bytes| key[0] == kelp_redis::layout::ELEMENT;
    let elements = batch.operations().filter(|(key, _)| is_element(key));
    let unique: Vec<_> = elements
        .filter_map(|(_, value)| value.map(Bytes::is_unique))
        .collect();
    assert_eq!(unique, [true; 3]);
}

#[test]
fn a_message_keeps_its_text_while_later_requests_reuse_the_buffers() {
    let mut requests = numbered("publish channel message#", 0..100);
    requests.insert(
        50,
        Operation::Redis {
            request: "\0\0\x02\x01a".into(),
        },
    );
    let (replies, _, effects) = replica().trial(&requests);
    assert_eq!(replies[50].status, ReplyStatus::Malformed);
    let expected = (0..100).map(|number| kelp_redis::Event::Message {
        channel: "channel".into(),
        payload: format!("message{number}").into(),
        is_sharded: false,
    });
    assert_eq!(effects.events, expected.collect::<Vec<_>>());
}
