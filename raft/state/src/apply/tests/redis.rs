//! Redis requests within entries, and the other opcodes on collections.

use kelp_redis::layout::{ELEMENT, RECORD, owner_of};
use kelp_redis::{Request, Rules};
use kelp_storage::testing::{Fault, FaultOperation, FaultRule};
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::testing::redis::{FlushedState, entry_of, fixture};

/// With this many elements a collection has a row for each.
pub(super) const LARGE: usize = 140;

pub(super) fn filled(mut replica: Replica, count: usize) -> Replica {
    replica.run_at(NOW, &[]);
    for reply in replica.run_at(NOW, &fixture(count)) {
        assert!(!reply.value.starts_with(b"-"), "{reply:?}");
    }
    replica
}

pub(super) fn sweeps() -> [Operation; 2] {
    [clock(0), Deadline::Date(0)].map(|from| sweep(from, 100))
}

fn ask(replica: &Replica, line: &str) -> Bytes {
    replica.trial(&[redis(line)]).0.remove(0).value
}

fn row_count(replica: &Replica, key: &str) -> usize {
    replica
        .dump()
        .iter()
        .filter_map(|row| owner_of(&row.0))
        .filter(|owner| owner.1 == key)
        .count()
}

#[test]
fn request_is_refused_below_its_feature_version_or_if_malformed() {
    let malformed = Operation::Redis {
        request: "\0\0\x05".into(),
    };
    let operations = [
        raise(last_without(Rules::has_redis)),
        redis("incr n"),
        raise(first_with(Rules::has_redis)),
        malformed,
        redis("incr n"),
    ];
    let replies = Replica::new().run_at(NOW, &operations);
    assert_eq!(replies[1], status(ReplyStatus::UnknownOpcode));
    assert_eq!(replies[3], status(ReplyStatus::Malformed));
    assert_eq!(replies[4].value, ":1\r\n");
}

#[test]
fn opcodes_that_read_a_value_refuse_a_collection() {
    let mut replica = filled(Replica::new(), LARGE);
    let operations = [
        redis("dump l"),
        increment("l", 1, Expiry::Never),
        append("l", "x"),
        swap("l", Condition::Value("x".into()), None),
        transaction(&[], &[remove("l"), get("h")], &[]),
        redis("dump l"),
    ];
    let replies = replica.run_at(NOW, &operations);
    let refusal = CommandReply {
        value: "list".into(),
        ..status(ReplyStatus::WrongType)
    };
    assert_eq!(replies[1..4], vec![refusal; 3]);
    assert_eq!(replies[4].status, ReplyStatus::WrongType);
    assert_eq!(replies[5].value, replies[0].value);
    assert_eq!(ask(&replica, "dump l"), replies[0].value);
}

#[test]
fn opcodes_that_remove_a_collection_remove_its_rows() {
    let mut replica = filled(Replica::new(), LARGE);
    for (key, operation) in [
        ("l", remove("l")),
        ("x", delete_range(100, "x", "y")),
        ("z", expire("z", Expiry::At(StampMillis::new(1)))),
        ("h", swap("h", Condition::Exists, None)),
    ] {
        assert!(row_count(&replica, key) >= LARGE);
        replica.run_at(NOW, &[operation]);
        assert_eq!(row_count(&replica, key), 0, "{key}");
        assert_eq!(ask(&replica, &format!("exists {key}")), ":0\r\n");
    }
}

#[test]
fn rows_that_a_put_leaves_belong_to_no_later_collection() {
    let mut replica = filled(Replica::new(), LARGE);
    replica.run_at(
        NOW,
        &[
            set("x", "blind"),
            redis("del x"),
            redis("xadd x 1-0 f v"),
            redis("xadd x 9-0 f v"),
        ],
    );
    assert!(row_count(&replica, "x") > LARGE);
    assert!(ask(&replica, "xrange x - +").starts_with(b"*2\r\n"));
}

#[test]
fn sweep_removes_expired_collections_and_hash_fields() {
    let mut replica = filled(Replica::new(), LARGE);
    replica.run_at(NOW, &[expire("z", Expiry::After(3_000))]);
    let before = ["z", "h"].map(|key| row_count(&replica, key));
    replica.run_at(NOW + 2_999, &sweeps());
    assert_eq!(ask(&replica, "type z"), "+zset\r\n");
    assert_eq!(["z", "h"].map(|key| row_count(&replica, key)), before);
    replica.run_at(NOW + 3_000, &sweeps());
    // Two fields, each with a row for its deadline.
    assert_eq!(
        ["z", "h"].map(|key| row_count(&replica, key)),
        [0, before[1] - 4]
    );
}

#[test]
fn range_delete_after_a_flush_sees_only_later_keys() {
    let mut replica = filled(Replica::new(), 1);
    let puts = (0..20_000).map(|number| set(format!("k{number}"), ""));
    replica.run_at(NOW, &puts.collect::<Vec<_>>());
    let operations = [
        set("a", ""),
        redis("flushdb"),
        set("k7", ""),
        redis("xadd x 1 f v"),
        delete_range(100, "", ""),
        redis("dbsize"),
    ];
    let (_, batch, _) = replica.trial(&operations);
    let mut deleted = batch.deleted_ranges().iter();
    assert!(deleted.any(|(_, range)| range.start[0] == RECORD));
    let replies = replica.run_at(NOW, &operations);
    assert_eq!(replies[4].value[..], 2_u32.to_be_bytes());
    assert_eq!(replies[5].value, ":0\r\n");
    let is_data = |(key, _): &(Bytes, Bytes)| matches!(key[0], RECORD | ELEMENT);
    assert!(!replica.dump().iter().any(is_data));
}

#[test]
fn long_replies_become_digests() {
    let mut operations = vec![redis("setrange d 70000 x"), redis("get d")];
    operations.extend(vec![redis("getrange d 1 60000"); 70]);
    operations.push(redis("get s"));
    let (replies, _, effects) = filled(Replica::new(), 1).trial(&operations);
    let digests: Vec<_> = (0..replies.len())
        .filter(|at| is_digest(&replies[*at]))
        .collect();
    assert_eq!(
        digests,
        [1, 70, 71],
        "over 64 KiB, or beyond 4 MiB in the entry"
    );
    assert_eq!(effects.large_replies.len(), 3);
    for (at, (node, revision, whole)) in digests.into_iter().zip(effects.large_replies) {
        assert_eq!((node, revision), (NodeId::new(1), replies[at].revision));
        assert_eq!(replies[at].value[1..], xxh3_64(&whole).to_be_bytes());
    }
}

#[test]
fn requests_beyond_the_work_limit_of_an_entry_must_be_sent_again() {
    let mut replica = filled(Replica::new(), 1);
    let huge = redis("srandmember e -1000000000");
    let replies = replica.run_at(
        NOW,
        &[
            huge.clone(),
            redis("incr n"),
            huge,
            redis("incr n"),
            set("a", ""),
        ],
    );
    let (over, ok) = (ReplyStatus::TransactionTooLarge, ReplyStatus::Ok);
    assert_eq!(
        statuses(&replies),
        [over, ok, over, ReplyStatus::TryAgain, ok]
    );
    assert_eq!(ask(&replica, "incr n"), ":12\r\n");
}

#[test]
fn a_thousand_pushes_write_the_record_once() {
    let replica = filled(Replica::new(), LARGE);
    let writes = |count| replica.trial(&vec![redis("lpush k x"); count]).1.len();
    assert_eq!(writes(1_000) - writes(0), 1_001);
}

#[test]
fn descriptions_and_node_commands_of_the_table_do_not_reach_the_log() {
    let replica = filled(Replica::new(), 1);
    let script = |line| {
        let call = "return redis.pcall(unpack(ARGV))";
        ask(&replica, &format!("eval '{call}' 0 {line}"))
    };
    for line in ["command", "command count", "object help"] {
        let mut request = request(line);
        request.is_transaction = true;
        let (replies, ..) = replica.trial(&[operation_of(&request)]);
        assert!(
            replies[0].value.starts_with(b"*1\r\n-ERR COMMAND and HELP"),
            "{line}"
        );
        assert_eq!(script(line), script("multi"), "{line}");
    }
    for line in [
        "client id",
        "client id 1",
        "client absent",
        "memory doctor",
        "memory absent",
        "bgsave",
    ] {
        assert_eq!(
            script(line),
            "-ERR This Redis command is not allowed from script\r\n",
            "{line}"
        );
    }
}

#[test]
fn failed_disk_read_is_fatal_and_never_a_reply() {
    let state = FlushedState::default();
    let index = filled(Replica::on(state.keyspace.clone()), LARGE).next_index();
    let state = state.reopened();
    let (view, mut batch) = (state.keyspace.view(), IndexedBatch::sharing_buffers());
    let mut applier = EntryApplier::load(&view).unwrap();
    let mut apply = |index, key| {
        let line = format!("eval \"pcall(redis.pcall, 'hgetall', KEYS[1])\" 1 {key}");
        let payload = entry_of(index, NOW, &[redis(&line)]);
        applier.apply(position(index), &payload, &view, &mut batch)
    };
    apply(index, "s").unwrap();
    state.disk.add(FaultRule {
        count: 1_000,
        ..FaultRule::once(Some(FaultOperation::Read), 0, Fault::Errno(5))
    });
    let result = apply(index + 1, "h");
    assert!(matches!(result, Err(ApplyError::State(_))), "{result:?}");
}

#[test]
fn absent_watched_key_that_came_and_went_after_the_nodes_check_is_noticed() {
    let mut replica = filled(Replica::new(), LARGE);
    let exec = |absent_through| {
        let watch = kelp_redis::Watch {
            database: 0,
            key: "lock".into(),
            revision: 0,
        };
        operation_of(&Request {
            watches: vec![watch],
            absent_through,
            ..request("ping")
        })
    };
    let first = replica.run_at(NOW, &[exec(1)]).remove(0);
    assert_eq!(
        first.status,
        ReplyStatus::ConditionFalse,
        "recording starts"
    );
    let checked = first.revision.get();
    let replies = replica.run_at(
        NOW,
        &[
            redis("del l"),
            exec(checked),
            redis("set lock 1"),
            remove("lock"),
            exec(checked),
        ],
    );
    assert_eq!(
        [replies[1].status, replies[4].status],
        [ReplyStatus::Ok, ReplyStatus::ConditionFalse]
    );
}

#[test]
fn another_opcode_sees_the_requests_before_it_in_its_sub_batch() {
    let mut replica = Replica::new();
    replica.run(&[raise(first_with(Rules::has_redis))]);
    replica.run(&[redis("set k a"), append("k", "b"), redis("append k c")]);
    assert_eq!(replica.value(b"k").unwrap(), "abc");
}

#[test]
fn requests_and_operations_follow_the_rules_of_version_23_only_from_there() {
    use crate::features::MIGRATION_FEATURES;
    let flagged = |reports_calls, listed_slots| {
        operation_of(&Request {
            reports_calls,
            listed_slots,
            ..request("dbsize")
        })
    };
    let (ok, full, malformed) = (
        ReplyStatus::Ok,
        ReplyStatus::OutOfMemory,
        ReplyStatus::Malformed,
    );
    for (features, expected) in [
        (MIGRATION_FEATURES - 1, [ok, ok, ok, malformed, malformed]),
        (MIGRATION_FEATURES, [full, full, ok, ok, ok]),
    ] {
        let mut replica = Replica::new();
        let limit = redis("kelp.configure maxmemory 1");
        replica.run_at(NOW, &[raise(features), set("old", "v"), limit]);
        let operations = [
            set("k", "v"),
            transaction(&[], &[set("k", "v")], &[]),
            remove("old"),
            flagged(true, None),
            flagged(false, Some(0..1)),
        ];
        let replies = replica.run_at(NOW, &operations);
        let statuses: Vec<_> = replies.iter().map(|reply| reply.status).collect();
        assert_eq!(statuses, expected);
    }
}
