//! What a comparison with Redis cannot show: limits, stored rows and independence of the cache.

mod recorded;
mod top_levels;

use super::cache::{self, Digest};
use crate::testing::{Server, split, transaction};

fn is_stored(server: &mut Server, source: &str) -> bool {
    server.run(&format!("script exists {}", Digest::of(source.as_bytes()))) == "*1 :1"
}

#[test]
fn an_exceeded_limit_takes_back_all_writes_despite_pcall() {
    for (code, limit) in [
        ("local s = ('x'):rep(2e7) loadstring(s)", "step"),
        ("return ('x'):rep(2^27)", "memory"),
        ("local function f() f() end f()", "call depth"),
    ] {
        let mut server = Server::new();
        let reply = server.run(&format!(
            "eval \"redis.call('set', 'k', 1) pcall(function() {code} end)\" 0"
        ));
        let expected = format!("-ERR script exceeded the {limit} limit; nothing was changed");
        assert_eq!(reply, expected);
        assert!(server.store.rows.is_empty());
    }
}

#[test]
fn short_and_long_arguments_of_a_call_keep_their_bytes() {
    let code = "for n = 0, 130 do \
        local sent = {('a'):rep(n), '', ('b'):rep(60), 7, ('c'):rep(200), 'd', ('e'):rep(59)} \
        redis.call('rpush', n, unpack(sent)) \
        assert(table.concat(redis.call('lrange', n, 0, -1), ',') == table.concat(sent, ',')) end return 1";
    Server::new().check(&format!("eval \"{code}\" 0"), ":1");
}

#[test]
fn commands_and_steps_count_towards_the_budget() {
    for code in [
        "while true do pcall(redis.pcall, 'incr', 'k') end",
        "for i = 1, 1e5 do end",
    ] {
        let mut server = Server::new();
        server.environment.work_max = 100_000;
        assert!(server.outcome(&format!("eval \"{code}\" 0")).is_over_budget);
        assert!(server.store.rows.is_empty());
    }
}

#[test]
fn formatting_a_fraction_costs_steps_even_if_the_command_is_unknown() {
    let [whole, fraction, large] = ["10000", "0.125", "1e300"].map(|number| {
        let line = format!("eval 'redis.pcall(1, {number})' 0");
        Server::new().outcome(&line).work
    });
    assert_eq!([fraction, large], [whole + 160; 2]);
}

#[test]
fn a_cyclic_reply_is_bounded() {
    let mut server = Server::new();
    let reply = server.run("eval 'local t = {} t[1] = t return t' 0");
    assert_eq!(reply, "*1 ".repeat(200) + "-ERR reached lua stack limit");
    let reply = server.run("eval 'local t = {string.rep(1, 1e5)} t[2], t[3] = t, t return t' 0");
    assert!(reply.contains("memory limit"), "{reply:.100}");
}

#[test]
fn the_items_of_a_reply_count_towards_the_budget() {
    let shared = "eval 'local t = {} for i = 1, 14 do t = {t, t} end return t' 0";
    let mut server = Server::new();
    server.environment.work_max = 4 << 20;
    assert!(!server.outcome(shared).is_over_budget);
    let three_times = transaction(vec![split(shared); 3]);
    assert!(server.execute(&three_times).is_over_budget);
    server.features = crate::EXACT_FEATURES - 1;
    assert!(!server.execute(&three_times).is_over_budget);
}

#[test]
fn an_error_table_without_a_message_is_reported() {
    let reply = Server::new().run("eval 'error({})' 0");
    assert!(reply.starts_with("-ERR unknown error script: "), "{reply}");
}

#[test]
fn a_known_script_causes_no_write() {
    let mut server = Server::new();
    for line in ["eval 'return 1' 0", "script load 'return 1'"] {
        assert!(server.outcome(line).needs_log);
        assert!(!server.outcome(line).needs_log);
        assert_eq!(server.cost, (1, 0));
    }
}

#[test]
fn the_oldest_scripts_from_eval_are_removed_unless_loaded() {
    let mut server = Server::new();
    for number in 0..1003 {
        server.run(&format!("eval 'return {number}' 0"));
        if number == 5 {
            server.run("script load 'return 1'");
        }
    }
    let stored =
        [0, 1, 2, 3, 1002].map(|number| is_stored(&mut server, &format!("return {number}")));
    assert_eq!(stored, [false, true, false, true, true]);
    assert_eq!(server.store.rows.len(), 3 * 1000 + 2 + 1);
    server.run("script flush");
    assert!(server.store.rows.is_empty());
}

#[test]
fn sources_and_compiled_scripts_are_bounded_in_bytes() {
    let mut server = Server::new();
    let path = format!(".{}", "x".repeat(100_000)).repeat(20);
    let source = |number| format!("return {number} or KEYS{path}");
    for number in 0..17 {
        server.call(vec!["eval".into(), source(number).into(), "0".into()]);
    }
    let stored = [0, 1].map(|number| is_stored(&mut server, &source(number)));
    assert_eq!(stored, [false, true]);
    assert!((1..=16 << 20).contains(&cache::clear()));
}

#[test]
fn the_cache_affects_neither_reply_nor_work() {
    let mut server = Server::new();
    let code = "return {tostring({}), gcinfo(), os.clock() * 1e8, math.random(1e9)}";
    server.run(&format!("script load '{code}'"));
    server.run(&format!(
        r##"function load "#!lua name=l\nredis.register_function('f', function() {code} end)""##
    ));
    for line in [
        format!("evalsha {} 0", Digest::of(code.as_bytes())),
        format!("eval '{code}' 0"),
        "fcall f 0".into(),
    ] {
        cache::clear();
        let [cold, warm, other_seed] = [1, 1, 2].map(|seed| {
            server.environment.seed = seed;
            let outcome = server.outcome(&line);
            (outcome.reply, outcome.work)
        });
        assert_eq!(cold, warm);
        assert_ne!(cold, other_seed);
    }
}

#[test]
fn compiling_is_charged_once_unless_the_scripts_exceed_the_cache() {
    const SOURCE_BYTES: usize = 1 << 20;
    let mut server = Server::new();
    let calls: Vec<_> = (0..20)
        .map(|number| {
            let source = format!("return {number} --{}", "x".repeat(SOURCE_BYTES));
            let digest = Digest::of(source.as_bytes());
            server.call_with("script load", source);
            split(&format!("evalsha {digest} 0"))
        })
        .collect();
    let work_per_source_byte = [2, 20].map(|script_count| {
        let cycle = calls[..script_count].iter().cycle();
        let request = transaction(cycle.take(30).cloned().collect());
        server.execute(&request).work / SOURCE_BYTES as u64
    });
    assert_eq!(work_per_source_byte, [2 * 16 + 28, 30 * 16]);
}

#[test]
fn a_full_store_refuses_scripts_by_their_flags() {
    for (code, is_refused) in [
        ("redis.call('get', 'k')", false),
        ("redis.call('set', 'k', 1)", true),
        ("redis.call('del', 'k') redis.call('set', 'k', 1)", false),
        ("#!lua\nreturn", true),
        ("#!lua flags=no-writes\nreturn", false),
        ("#!lua flags=allow-oom\nredis.call('set', 'k', 1)", false),
    ] {
        let mut server = Server::new();
        let mut request =
            crate::Request::command(vec!["eval".into(), code.into(), "0".into()], server.version);
        request.is_disk_full = true;
        let reply = server.execute(&request).reply.encode(server.version);
        assert!(
            reply.starts_with(if is_refused { b"-OOM" } else { b"$-1\r" }),
            "{code}: {reply:?}"
        );
    }
}

#[test]
fn a_dump_restores_the_same_rows() {
    let (mut source, mut target) = (Server::new(), Server::new());
    for name in ["a", "b"] {
        source.run(&format!(
            r##"function load "#!lua name={name}\nredis.register_function('{name}', redis.log)""##
        ));
    }
    let payload = source.bulk("function dump");
    target.call_with("function restore", payload);
    assert_eq!(target.store.rows.len(), 6);
    assert_eq!(source.store, target.store);
}

#[test]
fn rows_match_the_golden_file() {
    let mut server = Server::new();
    server.run("eval 'return 1' 0");
    server.run("script load 'return 2'");
    let function = "function_name='F', callback=redis.log, flags={'allow-oom'}, description='d'";
    server.run(&format!(
        r##"function load "#!lua name=l\nredis.register_function{{{function}}}""##
    ));
    let rows = server.store.rows.iter();
    let rows: Vec<_> = rows
        .map(|(key, row)| format!("{key:x} {row:x}\n"))
        .collect();
    let golden = include_str!("../../testdata/script_rows.txt");
    assert_eq!(rows.concat(), golden);
}
