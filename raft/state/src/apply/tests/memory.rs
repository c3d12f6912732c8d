//! The limits on the bytes that one entry and one request hold.

use kelp_redis::{HELD_BYTES_MAX, Rules};

use super::*;

const MIB: usize = 1 << 20;

/// A replica whose key `long` has 6 MiB.
fn replica_at(version: u32) -> Replica {
    let mut replica = Replica::new();
    let long = redis(&format!("setrange long {} x", 6 * MIB - 1));
    replica.run_at(NOW, &[raise(version), long]);
    replica
}

/// `line` for each number below `count`, in place of `#`.
fn each(count: usize, line: &str) -> Vec<Operation> {
    let with = |number: usize| redis(&line.replace('#', &number.to_string()));
    (0..count).map(with).collect()
}

/// How many commands an entry executes. It must defer all others.
fn executed_count(replica: &Replica, operations: &[Operation]) -> usize {
    let replies = replica.trial(operations).0;
    let count = deferred_from(&replies).unwrap_or(replies.len());
    for (at, reply) in replies.iter().enumerate() {
        let expected = [ReplyStatus::Deferred, ReplyStatus::Ok][usize::from(at < count)];
        assert_eq!(reply.status, expected);
    }
    count
}

#[test]
fn an_entry_defers_requests_once_it_holds_32_mib() {
    let [old, new] = [9, 10].map(replica_at);
    for line in [
        "copy long copy#",
        // Each version stays in the changes, although only the last one is written.
        "append long x",
        "get long",
        "eval \"redis.call('publish', 'c', redis.call('get', 'long'))\" 0",
    ] {
        let mut operations = each(7, line);
        operations.push(set("behind", ""));
        let counts = [&old, &new].map(|replica| executed_count(replica, &operations));
        assert_eq!(counts, [8, 6], "{line}");
    }
}

#[test]
fn small_rows_count_with_their_memory() {
    let add = |number: u8| {
        let mut request = request(&format!("sadd set{number}"));
        let members = (0..25_000_u32).map(|member| Bytes::from(member.to_string()));
        request.commands[0].extend(members);
        operation_of(&request)
    };
    let operations: Vec<_> = (0..6).map(add).collect();
    let replica = replica_at(first_with(Rules::limits_held_bytes));
    assert_eq!(executed_count(&replica, &operations), 5);
}

#[test]
fn appends_of_the_client_port_share_the_limit() {
    let appends = vec![append("long", "x"); 6];
    let copies = each(6, "copy long copy#");
    let replica = replica_at(first_with(Rules::limits_held_bytes));
    let counts = [[&appends[..], &copies], [&copies[..], &appends]]
        .map(|operations| executed_count(&replica, &operations.concat()));
    assert_eq!(counts, [6, 11]);
}

#[test]
fn one_request_over_its_limit_is_refused_from_feature_version_10() {
    // Earlier releases write 20 such values in one request, and so must this one.
    let multi = |write_count: usize, read_count: usize| {
        let write = |number| split(&format!("setrange {number} {} x", 6 * MIB - 1));
        let reads = (0..read_count).map(|_| split("get long"));
        let mut request = request("multi");
        request.commands = (0..write_count).map(write).chain(reads).collect();
        request.is_transaction = true;
        [operation_of(&request)]
    };
    let too_large = ReplyStatus::TransactionTooLarge;
    for (version, operations, status, written_count) in [
        (10, multi(20, 0), ReplyStatus::Ok, 20),
        (9, multi(1, 21), ReplyStatus::Ok, 1),
        (10, multi(1, 20), ReplyStatus::Ok, 1),
        (10, multi(1, 21), too_large, 0),
    ] {
        let (replies, batch, _) = replica_at(version).trial(&operations);
        assert_eq!(replies[0].status, status);
        assert_eq!(batch.bytes() / (6 * MIB), written_count);
        let refusal = format!("-ERR the request needs over {HELD_BYTES_MAX} bytes");
        let is_refused = replies[0].value.starts_with(refusal.as_bytes());
        assert_eq!(is_refused, written_count == 0);
    }
}
