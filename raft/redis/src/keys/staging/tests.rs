mod payloads;

use super::*;
use crate::Rules;
use crate::collection::tree::PAGES;
use crate::layout::encode_record;
use crate::testing::{Random, Server, first_with, last_without, split};

/// A list `a` that is copied in three steps.
fn server_with_list() -> Server {
    let mut server = Server::new();
    let elements = (0..9).map(|byte| vec![byte; STEP_BYTES_MAX / 4].into());
    server.call(split("rpush a").into_iter().chain(elements).collect());
    server
}

fn orphans(server: &Server) -> Vec<Bytes> {
    let (mut all, mut position) = (Vec::new(), Some(Bytes::new()));
    while let Some(from) = position {
        let (found, next) = find_orphans(&server.store, from, server.environment.clock, 1).unwrap();
        all.extend(found);
        position = next;
    }
    all
}

fn reclaimed(server: &mut Server, prefixes: &[Bytes]) -> Reply {
    server
        .call([&split("kelp.reclaim"), prefixes].concat())
        .reply
}

fn contents(server: &mut Server) -> Vec<Reply> {
    let mut replies = Vec::new();
    for (database, key) in [(1, "a"), (0, "a"), (0, "b"), (0, "c")] {
        server.database = database;
        replies.extend(
            [format!("lrange {key} 0 -1"), format!("pttl {key}")]
                .map(|line| server.outcome(&line).reply),
        );
    }
    replies
}

#[track_caller]
fn assert_try_again(reply: Option<Reply>, case: &str) {
    let is_try_again = matches!(reply, Some(Reply::Error(text)) if text.starts_with(b"TRYAGAIN"));
    assert!(is_try_again, "{case}");
}

#[test]
fn staged_command_takes_effect_in_its_last_step() {
    for line in ["rename a b", "renamenx a c", "copy a b replace", "move a 1"] {
        let [mut staged, mut direct] = [(); 2].map(|()| {
            let mut server = server_with_list();
            server.run("expire a 100");
            server.run(&format!("rpush b {}", "x ".repeat(200)));
            server
        });
        let mut state = Bytes::new();
        for _ in 0..2 {
            assert_eq!(staged.stage(&mut state, line), None);
            assert!(contents(&mut staged).eq(&contents(&mut direct)), "{line}");
        }
        let reply = staged.stage(&mut state, line);
        assert_eq!(reply, Some(direct.outcome(line).reply));
        assert_try_again(staged.stage(&mut state, line), "a repeated step");
        assert!(contents(&mut staged).eq(&contents(&mut direct)), "{line}");
        assert_eq!(staged.store.rows.len(), direct.store.rows.len());
    }
}

#[test]
fn conflicting_write_drops_the_staged_rows() {
    for (database, line) in [
        (0, "rpush a x"),
        (0, "del a"),
        (0, "swapdb 0 2"),
        (1, "flushdb"),
        (1, "set a x"),
    ] {
        let (mut server, mut state) = (server_with_list(), Bytes::new());
        server.features = last_without(Rules::restarts_staged_copies);
        assert_eq!(server.stage(&mut state, "move a 1"), None);
        server.database = database;
        server.run(line);
        let before = contents(&mut server);
        let reply = server.stage(&mut state, "move a 1");
        if line == "set a x" {
            assert_eq!(reply, Some(Reply::Integer(0)));
        } else {
            assert_try_again(reply, line);
        }
        assert!(contents(&mut server).eq(&before), "{line}");
        server.assert_no_orphans();
    }
}

#[test]
fn commands_without_rows_to_stage_end_at_once() {
    server_with_list().check_lines(
        "
        kelp.stage '' sort a store b => $-1
        kelp.stage '' rename => $-1
        kelp.stage '' rename a a => +OK
        kelp.stage '' rename b c => -ERR no such key
        kelp.stage '' rename a '' => -ERR a key has 1 to 32768 bytes
        kelp.stage x rename a b => -ERR syntax error
        kelp.reclaim \"\\x05\\x00\" => -ERR syntax error",
    );
}

#[test]
fn only_abandoned_rows_are_reclaimed() {
    let (mut server, mut state) = (server_with_list(), Bytes::new());
    let prefixes = [element_prefix(0, b"a", 2), element_prefix(0, b"b", 3)];
    for _ in 0..2 {
        assert_eq!(server.stage(&mut state, "copy a b"), None);
        let head = [server.environment.clock, 2].map(u64::to_be_bytes).concat();
        assert!(server.store.rows[&prefixes[1]].starts_with(&head));
        server.pass_millis(IDLE_MILLIS_MAX);
        assert_eq!(orphans(&server).len(), 0);
        assert_eq!(reclaimed(&mut server, &prefixes), Reply::Integer(0));
    }
    server.pass_millis(1);
    assert_eq!(orphans(&server), prefixes[1..]);
    assert_eq!(reclaimed(&mut server, &prefixes), Reply::Integer(1));
    assert_try_again(server.stage(&mut state, "copy a b"), "reclaimed");

    let blind = encode_record(Kind::String, 9, None, b"blind");
    server.store.rows.insert(record_key(0, b"a"), blind);
    assert_eq!(orphans(&server), prefixes[..1]);
    reclaimed(&mut server, &prefixes[..1]);
    assert_eq!(server.store.rows.len(), 1);
}

/// The store holds only the first rows of the large set; no command may read beyond them.
#[test]
fn costs_are_bounded_for_any_size() {
    let small = [
        ("type a", (1, 0)),
        ("expire a 9", (1, 2)),
        ("persist a", (1, 1)),
        ("rename a b", (2, 2)),
        ("del b", (1, 1)),
    ];
    let large = [
        ("expire a 9", (1, 2)),
        ("rename a b", (1, 0)),
        ("kelp.stage '' rename a b", (10_004, 10_001)),
        ("del a", (1, 2)),
        ("get a", (1, 0)),
    ];
    for (stored, count, costs) in [(100, 100, small), (STEP_ROWS_MAX + 100, 10_000_000, large)] {
        let mut server = Server::without_pages().fill("sadd a", "m#", stored);
        server.features = first_with(Rules::has_pages);
        server.prepare(|context| {
            let mut set = Collection::open_or_new(context, &"a".into(), Kind::Set)?;
            set.count = count;
            set.save(context, None)
        });
        for (line, cost) in costs {
            let outcome = server.outcome(line);
            assert_eq!(outcome.is_over_budget, count > 100 && line == "rename a b");
            assert_eq!(server.cost, cost, "{line} with {count}");
        }
    }
}

/// A staged copy relies on this to notice changes of its source.
#[test]
fn every_change_of_rows_changes_the_revision() {
    let templates = [
        "xadd s * f v",
        "xgroup create|setid s g 0",
        "xgroup createconsumer|delconsumer s g c|d",
        "xreadgroup group g c|d streams s >|0",
        "xack s g ID",
        "xdel s ID",
        "xclaim|xautoclaim s g c|d 0 ID",
        "hset|hincrby h 1|2 1|2",
        "hexpire h 50|60 fields 1 1|2",
        "zadd z 1|2 a|b",
        "rpush l a b",
        "lset l 0 a|b",
    ];
    let mut server = Server::with_inline_count_max(1);
    server.run("xadd s 1 f v");
    server.run("xadd s 2 f v");
    let revisions = |server: &mut Server| {
        ["s", "h", "z", "l"].map(|key| {
            server.work(|context| {
                let found = context.lookup_stored(key.as_bytes())?;
                last_change(context, &key.into(), found.as_ref()).map(Reply::count)
            })
        })
    };
    for line in Random::new(1).lines(1_000, &templates, &[("ID", &["1|2"])]) {
        let (before, store) = (revisions(&mut server), server.store.clone());
        server.pass_millis(1);
        server.run(&line);
        let is_unchanged = store == server.store;
        assert_eq!(revisions(&mut server) == before, is_unchanged, "{line}");
    }
}

/// Overlapping sets `a` and `b`, sorted sets `y` and `z`, and an inline set `i`. The returned
/// destination is so long that a part has at most 450 members.
fn server_with_inputs(mut server: Server) -> (Server, String) {
    for (command, numbers) in [
        ("sadd a", 0..600),
        ("sadd b", 50..700),
        ("sadd i", 690..720),
        ("zadd y", 0..600),
        ("zadd z", 200..900),
    ] {
        let members = numbers.map(|number| match &command[..1] {
            "z" => format!("{}.1 m{number}", number % 17),
            _ => format!("m{number}"),
        });
        let members = members.collect::<Vec<_>>().join(" ");
        server.run(&format!("{command} {members}"));
    }
    let key = "d".repeat(8 << 10);
    server.run(&format!("rpush {key} {key}"));
    server.run(&format!("expire {key} 100"));
    (server, key)
}

/// Type, TTL, encoding and elements of a key, and its rows without their id. Pages are left
/// out: how they are split depends on the order of the writes.
fn stored(server: &mut Server, key: &str) -> impl PartialEq + use<> {
    let record = server.store.rows.get(&record_key(0, key.as_bytes()));
    let value = record.map(|record| crate::Value::decode(record.clone()).unwrap());
    let outcome = server.outcome(&format!("zunion 1 {key} withscores"));
    let rows = value
        .and_then(|value| Collection::rows_of(0, key.as_bytes(), &value).unwrap())
        .map(|(prefix, _)| {
            let rows = server.store.rows.range(prefix_span(prefix.clone()));
            rows.map(|(key, value)| (key.slice(prefix.len()..), value.clone()))
                .filter(|(rest, _)| rest.first() != Some(&PAGES))
                .collect::<Vec<_>>()
        });
    let lines = ["type D", "pttl D", "object encoding D", "zrank D m300"];
    let replies = lines.map(|line| server.run(&line.replace('D', key)));
    (replies, outcome.reply, rows)
}

#[test]
fn staged_result_equals_the_direct_one() {
    assert_staged_equals_direct(Server::without_pages());
    assert_staged_equals_direct(Server::new());
}

fn assert_staged_equals_direct(server: Server) {
    let has_pages = server.features >= first_with(Rules::has_pages);
    let (inputs, key) = server_with_inputs(server);
    let are_equal = |one: &mut Server, other: &mut Server| stored(one, &key) == stored(other, &key);
    for template in [
        "sunionstore D a i absent b",
        "sinterstore D b a",
        "sdiffstore D a b",
        "sdiffstore D a a",
        "zunionstore D 3 z i y weights 0.3 2 -1",
        "zinterstore D 3 z y a aggregate max",
        "zdiffstore D 2 z i",
        "zrangestore D z 5 -7 rev",
        "zrangestore D z (0.1 inf byscore limit 3 500",
    ] {
        let line = template.replace('D', &key);
        let [mut staged, mut direct] = [inputs.clone(), inputs.clone()];
        let mut state = Bytes::new();
        assert_eq!(staged.stage(&mut state, &line), None, "{template}");
        assert!(are_equal(&mut staged, &mut direct), "{template}");
        assert_eq!(orphans(&staged).len(), 0);
        let reply = (0..10).find_map(|_| staged.stage(&mut state, &line));
        assert_eq!(reply, Some(direct.outcome(&line).reply), "{template}");
        assert_try_again(staged.stage(&mut state, &line), "a repeated step");
        assert!(are_equal(&mut staged, &mut direct), "{template}");
        staged.assert_no_orphans();
        let [own, expected] = [staged, direct].map(|server| server.store.rows.len());
        assert!(has_pages || own == expected, "{template}");
    }
}

#[test]
fn change_of_any_input_drops_the_staged_result() {
    for conflict in [
        "srem a m1",
        "del a",
        "sadd absent x",
        "set b x",
        "rename a absent",
        "flushdb",
    ] {
        let ((mut server, key), mut state) = (server_with_inputs(Server::new()), Bytes::new());
        server.features = last_without(Rules::restarts_staged_copies);
        let line = format!("sunionstore {key} a b absent");
        assert_eq!(server.stage(&mut state, &line), None);
        server.run(conflict);
        let before = stored(&mut server, &key);
        assert_try_again(server.stage(&mut state, &line), conflict);
        assert!(stored(&mut server, &key).eq(&before), "{conflict}");
        server.assert_no_orphans();
    }
}

#[test]
fn result_over_the_budget_replaces_its_own_input_in_steps() {
    let (mut server, mut state) = (Server::filled("sadd a", "m#", 15_000), Bytes::new());
    server.environment.work_max = 16 << 20;
    let line = "zunionstore a 1 a";
    assert!(server.outcome(line).is_over_budget);
    let reply = (0..4).find_map(|_| server.stage(&mut state, line));
    assert_eq!(reply, Some(Reply::Integer(15_000)));
    server.check("zrank a m9998", ":14998");
    server.check_start("kelp.stage '' sunionstore b a", "-WRONGTYPE");
    server.assert_no_orphans();
}

#[test]
fn a_consumer_with_many_pending_entries_is_removed_in_steps() {
    let mut server = Server::new();
    let adds = "for i = 1, 25000 do redis.call('xadd', 's', i, 'f', 'v') end";
    server.run(&format!("eval \"{adds}\" 0"));
    server.run("xgroup create s g 0");
    for (name, count) in [("a", 9_000), ("b", 2), ("a", 15_000), ("b", 998)] {
        server.outcome(&format!(
            "xreadgroup group g {name} count {count} streams s >"
        ));
    }
    let (line, mut state) = ("xgroup delconsumer s g a", Bytes::new());
    server.features = last_without(Rules::removes_in_steps);
    assert_eq!(server.stage(&mut state, line), Some(Reply::Null));
    server.features = first_with(Rules::removes_in_steps);
    for left in [15_000, 5_000] {
        assert_eq!(server.stage(&mut state, line), None);
        server.check_start("xpending s g", &format!("*4 :{left} $6 9001-0"));
    }
    server.check_start("xpending s g - + 1 a", "*1 *4 $7 20003-0");
    assert_eq!(server.stage(&mut state, line), Some(Reply::Integer(24_000)));
    server.check(
        "xpending s g",
        "*4 :1000 $6 9001-0 $7 25000-0 *1 *2 $1 b $4 1000",
    );
}

#[test]
fn a_changed_source_restarts_the_command() {
    let (sets, key) = server_with_inputs(Server::new());
    let store = format!("sunionstore {key} a b");
    for (mut server, line, write, check, count) in [
        (
            server_with_list(),
            "rename a b",
            "rpush a x",
            "llen b",
            ":10",
        ),
        (
            sets,
            &store[..],
            "sadd a x",
            &format!("scard {key}")[..],
            ":701",
        ),
    ] {
        let mut state = Bytes::new();
        assert_eq!(server.stage(&mut state, line), None);
        server.run(write);
        assert_eq!(server.stage(&mut state, line), None);
        assert!(state.is_empty());
        server.assert_no_orphans();
        (0..10)
            .find_map(|_| server.stage(&mut state, line))
            .unwrap();
        server.check(check, count);
    }
}

#[test]
fn the_targets_of_a_command_are_the_keys_that_its_steps_change() {
    for (line, expected) in [
        ("copy a b db 2", "2b"),
        ("rename a b", "1b 1a"),
        ("move a 2", "2a 1a"),
        ("zunionstore a 2 b c", "1a"),
        ("restore a 0 payload", "1a"),
        ("copy a b db", ""),
        ("lrem a 0 x", ""),
    ] {
        let words = split(line);
        let targets = staged_targets(1, &words).into_iter();
        let targets = targets.map(|(database, key)| format!("{database}{}", key.escape_ascii()));
        assert_eq!(targets.collect::<Vec<_>>().join(" "), expected, "{line}");
    }
}
