//! The limits on the bytes that one entry and one request hold.

use kelp_redis::{HELD_BYTES_MAX, Request};
use kelp_wire::RespVersion;

use super::operations::set;
use super::redis::{NOW, run, trial};
use super::*;
use crate::features::{HELD_BYTES_FEATURES, RELEASE_0_3_FEATURES};
use crate::testing::redis::{redis, split};

const MIB: usize = 1 << 20;

/// A replica whose key `long` has 6 MiB.
fn replica_at(version: u32) -> Replica {
    let mut replica = Replica::new();
    let raise = Operation::RaiseFeatures { version };
    let long = redis(&format!("setrange long {} x", 6 * MIB - 1));
    run(&mut replica, NOW, &[raise, long]);
    replica
}

/// `line` for each number below `count`, in place of `#`.
fn each(count: usize, line: &str) -> Vec<Operation> {
    let with = |number: usize| redis(&line.replace('#', &number.to_string()));
    (0..count).map(with).collect()
}

/// How many commands an entry executes. It must defer all others.
fn executed_count(replica: &Replica, operations: &[Operation]) -> usize {
    let replies = trial(replica, operations).0;
    let count = deferred_from(&replies).unwrap_or(replies.len());
    for (at, reply) in replies.iter().enumerate() {
        let expected = [ReplyStatus::Deferred, ReplyStatus::Ok][usize::from(at < count)];
        assert_eq!(reply.status, expected);
    }
    count
}

#[test]
fn an_entry_defers_requests_once_it_holds_32_mib() {
    let [old, new] = [RELEASE_0_3_FEATURES, HELD_BYTES_FEATURES].map(replica_at);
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
        let mut command = split(&format!("sadd set{number}"));
        command.extend((0..25_000_u32).map(|member| member.to_string().into()));
        let request = Request::command(command, RespVersion::V2).encode();
        Operation::Redis { request }
    };
    let operations: Vec<_> = (0..6).map(add).collect();
    let replica = replica_at(HELD_BYTES_FEATURES);
    assert_eq!(executed_count(&replica, &operations), 5);
}

#[test]
fn appends_of_the_client_port_share_the_limit() {
    let (key, value) = ("long".into(), "x".into());
    let appends = vec![Operation::Append { key, value }; 6];
    let copies = each(6, "copy long copy#");
    let replica = replica_at(HELD_BYTES_FEATURES);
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
        let mut request = Request::command(Vec::new(), RespVersion::V2);
        request.commands = (0..write_count).map(write).chain(reads).collect();
        request.is_transaction = true;
        let request = request.encode();
        [Operation::Redis { request }]
    };
    for (version, operations, status, written_count) in [
        (HELD_BYTES_FEATURES, multi(20, 0), ReplyStatus::Ok, 20),
        (RELEASE_0_3_FEATURES, multi(1, 21), ReplyStatus::Ok, 1),
        (HELD_BYTES_FEATURES, multi(1, 20), ReplyStatus::Ok, 1),
        (
            HELD_BYTES_FEATURES,
            multi(1, 21),
            ReplyStatus::TransactionTooLarge,
            0,
        ),
    ] {
        let (replies, batch, _) = trial(&replica_at(version), &operations);
        assert_eq!(replies[0].status, status);
        assert_eq!(batch.bytes() / (6 * MIB), written_count);
        let refusal = format!("-ERR the request needs over {HELD_BYTES_MAX} bytes");
        let is_refused = replies[0].value.starts_with(refusal.as_bytes());
        assert_eq!(is_refused, written_count == 0);
    }
}
