//! Requests that run from memory alone, on states that apply has written.

use kelp_redis::command::Command as Row;
use kelp_redis::table::{self, Flag};
use kelp_redis::{Outcome, Overlay, ReadCall, Reply, Rules, Settings};

use super::redis::{LARGE, filled};
use super::*;
use crate::state::{CachedRequest, NotCached, StateView};
use crate::testing::redis::{EXAMPLES, FlushedState};

fn cached_as(view: &StateView, line: &str, trial: Option<Settings>) -> Result<Outcome, NotCached> {
    let guard = crate::shard::SlotGuard::default();
    let call = CachedRequest {
        database: 0,
        request: &request(line),
        seed: 1,
        rights: None,
        trial: trial.zip(Some(&guard)),
    };
    let mut overlay = Overlay::default();
    let outcome = view.execute_cached(call, &mut overlay);
    assert!(overlay.is_empty(), "{line}");
    outcome
}

fn cached(view: &StateView, line: &str) -> Result<Reply, NotCached> {
    let result = cached_as(view, line, None);
    if let Ok(command) = Row::resolve(&split(line))
        && command.has(Flag::ReadOnly)
        && !command.has(Flag::MayWrite)
    {
        check_read(view, command, line, result.as_ref().ok());
    }
    result.map(|outcome| outcome.reply)
}

/// A single read has the reply and the work of its request, or it leaves the output as it was.
fn check_read(view: &StateView, command: &'static Row, line: &str, expected: Option<&Outcome>) {
    let kelp_redis::Request {
        commands, version, ..
    } = request(line);
    let call = ReadCall {
        command,
        arguments: &commands[0],
        version,
        rights: None,
    };
    let (mut overlay, mut output) = (Overlay::default(), BytesMut::from("earlier"));
    let mut wanted = output.clone();
    if let Ok(Some(read)) = view.read_cached((0, 1), &call, &mut overlay, &mut output) {
        let expected = expected.unwrap();
        assert_eq!(read.work, expected.work, "{line}");
        expected.reply.encode_into(version, &mut wanted);
        if let Some(reply) = read.reply {
            assert_ne!(command.name, "lrange", "it has a sink");
            reply.encode_into(version, &mut output);
        }
    }
    assert_eq!(output, wanted, "{line}");
    assert!(overlay.is_empty(), "{line}");
}

fn from_disk(view: &StateView, line: &str) -> Reply {
    let mut view = view.redis(1).unwrap();
    view.execute(0, &request(line)).unwrap().reply
}

fn with_script(version: u32, script: &str) -> StateView {
    let mut replica = Replica::new();
    let script = redis(&format!("eval \"{script}\" 0"));
    let replies = replica.run_at(NOW, &[raise(version), script]);
    assert!(!replies[1].value.starts_with(b"-"), "{replies:?}");
    replica.view()
}

#[test]
fn a_read_never_touches_the_disk_and_runs_once_its_blocks_are_cached() {
    let state = FlushedState::default();
    filled(Replica::on(state.keyspace.clone()), LARGE);
    let state = state.reopened();
    let view = StateView::new(state.keyspace.view());
    let is_read = |line: &&str| table::resolve(&split(line)).is_ok_and(|it| it.has(Flag::ReadOnly));
    let (mut read_count, mut cold_count) = (0, 0);
    for line in EXAMPLES.lines().filter(is_read) {
        let operations = state.disk.operation_count();
        let cold = cached(&view, line);
        assert_eq!(state.disk.operation_count(), operations, "{line}");
        let expected = Ok(from_disk(&view, line));
        if cold == Err(NotCached::MayBlock) {
            cold_count += 1;
        } else {
            assert_eq!(cold, expected, "{line}");
        }
        assert_eq!(cached(&view, line), expected, "{line}");
        read_count += 1;
    }
    assert!(
        read_count > 50 && cold_count > 3,
        "{cold_count} of {read_count}"
    );
}

#[test]
fn a_thousand_elements_are_within_the_budget_and_many_more_are_not() {
    let script = "local v = string.rep('v', 100) for n = 1, 1000 do redis.call('hset', 'h', n, v) \
        redis.call('zadd', 'z', n, n .. v) redis.call('xadd', 'x', '*', 'f', v) \
        redis.call('sadd', 's', n .. v) end for n = 1, 10000 do redis.call('rpush', 'l', v) end";
    for version in [9, first_with(Rules::has_pages)] {
        let view = with_script(version, script);
        for line in [
            "hgetall h",
            "zrange z 0 -1 withscores",
            "zrevrange z 1 -2",
            "xrange x - +",
            "smembers s",
            "lrange l 0 999",
        ] {
            assert_eq!(cached(&view, line), Ok(from_disk(&view, line)), "{line}");
        }
        // The first one fails when most of its elements are in the output.
        for line in ["lrange l 0 2499", "lrange l 0 -1"] {
            assert_eq!(cached(&view, line), Err(NotCached::TooLong));
        }
    }
}

#[test]
fn many_deleted_keys_end_a_scan_even_in_short_runs() {
    let view = |count: u32| {
        let script = format!(
            "for n = 1, {count} do redis.call('set', 'k' .. 10000 + n, 1) end \
             for n = 1, {count} do if n % 20 > 0 then redis.call('del', 'k' .. 10000 + n) end end"
        );
        with_script(9, &script)
    };
    assert_eq!(cached(&view(400), "keys *x"), Ok(Reply::Array(Vec::new())));
    assert_eq!(cached(&view(4_000), "keys *x"), Err(NotCached::MayBlock));
}

#[test]
fn a_script_ends_at_the_budget_and_reports_its_writes() {
    let view = with_script(9, "return 1");
    let trial = |line| cached_as(&view, line, Some(Settings::default()));
    assert!(!trial("eval \"return 1\" 0").unwrap().needs_log);
    let write = trial("eval \"redis.call('set', 'k', 1)\" 0").unwrap();
    assert!(write.needs_log && write.has_changed_data);
    let endless = trial("eval \"while true do end\" 0");
    assert_eq!(endless.err(), Some(NotCached::TooLong));
}

#[test]
fn one_large_value_is_no_work_for_a_command_that_only_shares_it() {
    let script = "redis.call('set', 'a', string.rep('a', 1e6)) \
        redis.call('set', 'b', string.rep('b', 1e6)) redis.call('set', 'c', string.rep('c', 1e5))";
    let view = with_script(9, script);
    for line in [
        "exists a",
        "ttl a",
        "getbit a 1",
        "getrange a 5 9",
        "strlen c",
    ] {
        let outcome = cached_as(&view, line, None).unwrap();
        assert_eq!(outcome.reply, from_disk(&view, line), "{line}");
        assert!(outcome.work < 2_000, "{line}: {}", outcome.work);
    }
    for line in ["bitcount a", "dump a", "mget a b", "mget a a"] {
        assert_eq!(cached(&view, line), Err(NotCached::TooLong), "{line}");
    }
}

#[test]
fn the_record_that_a_prefetch_keeps_serves_only_its_key_and_database() {
    let script = "redis.call('hset', 'a', 'f', 1) redis.call('hset', 'b', 'f', 2) \
        redis.call('select', 1) redis.call('hset', 'a', 'f', 3)";
    for database in [0, 1] {
        let view = with_script(first_with(Rules::has_pages), script);
        let target = kelp_redis::prefetch::Target::of_command(database, &[b"hget", b"a", b"f"]);
        view.prefetch([target.unwrap(); 3].into_iter());
        assert_eq!(cached(&view, "hget a f"), Ok(Reply::bulk("1")));
        assert_eq!(cached(&view, "hget b f"), Ok(Reply::bulk("2")));
    }
}
