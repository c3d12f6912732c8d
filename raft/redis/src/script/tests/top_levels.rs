//! FCALL from a checkpoint, against running the top level of its library again.

use crate::script::cache;
use crate::testing::{Server, split};
use crate::{EXACT_FEATURES, MIGRATION_FEATURES, Reply, Request, WORK_MAX};

/// `f` shows all that a function can observe, and then changes the state as its argument says.
const STATEFUL: &str = "
    local count, list, map = 0, {1, 2, 3}, {a = {}}
    local words = ('a b c'):gmatch('%a')
    local actions = {
        nothing = function() end,
        change = function()
            count, map.a.x, map[{}] = count + 1, 'new' .. count, words()
            table.insert(list, 1, 9) table.sort(list) setmetatable(map, {})
            cjson.encode_number_precision(3)
        end,
        collect = function() list, map = nil, nil collectgarbage() end,
        load = function() count = loadstring('return \"text\"')() end,
        suspend = function() coroutine.wrap(function() count = 5 coroutine.yield() end)() end,
        fail = function() count = 7 error('failed') end,
        exceed = function() list[1] = {} list[2] = ('x'):rep(2^27) end,
    }
    redis.register_function('f', function(_, arguments)
        local seen = cjson.encode{count, list, map, words(), not getmetatable(map), math.random()}
        actions[arguments[1]]()
        return {seen, tostring({}), tostring(function() end), gcinfo(), os.clock() * 1e8}
    end)";

fn load(server: &mut Server, name: &str, code: &str) -> Reply {
    let source = format!("#!lua name={name}\n{code}");
    server.call_with("function load replace", source).reply
}

fn with_functions(count: usize) -> Server {
    let register = |at| format!("redis.register_function('f{at}', function() return {at} end)");
    let lines: Vec<_> = (0..count).map(register).collect();
    let mut server = Server::new();
    load(&mut server, "l", &lines.join("\n"));
    server
}

#[test]
fn a_checkpoint_changes_neither_reply_nor_work() {
    // The second one leaves free slots, because the collector runs.
    for start in [
        "for i = 1, 300 do end",
        "local last for i = 1, 40 do last = {('x'):rep(3e4)} end",
    ] {
        cache::clear();
        let mut server = Server::new();
        let reply = load(&mut server, "l", &format!("{start}{STATEFUL}"));
        assert_eq!(reply, Reply::bulk("l"));
        let outcomes = |mut server: Server| {
            let mut outcomes = Vec::new();
            for (features, work_max) in [
                (EXACT_FEATURES, WORK_MAX),
                (EXACT_FEATURES, 30_000),
                (MIGRATION_FEATURES, WORK_MAX),
            ] {
                (server.features, server.environment.work_max) = (features, work_max);
                let actions = "change change collect change load suspend fail exceed nothing";
                for action in actions.split(' ') {
                    let outcome = server.outcome(&format!("fcall f 0 {action}"));
                    outcomes.push((outcome.reply, outcome.work));
                }
            }
            outcomes
        };
        let continued = outcomes(server.clone());
        assert!(matches!(continued[0].0, Reply::Array(_)), "{continued:?}");
        // One for each edition.
        assert_eq!(cache::drop_top_levels(), 2);
        assert_eq!(continued, outcomes(server));
    }
}

#[test]
fn a_top_level_cannot_reach_what_a_checkpoint_lacks() {
    for name in [
        "math",
        "cjson",
        "_G",
        "loadstring",
        "redis.call",
        "redis.setresp",
    ] {
        let reply = load(&mut Server::new(), "l", &format!("local x = {name}"));
        assert!(format!("{reply:?}").contains("nonexistent"), "{reply:?}");
    }
}

#[test]
fn a_call_allocates_the_same_in_a_library_of_any_size() {
    let [small, large] = [20, 2_000].map(|count| {
        let mut server = with_functions(count);
        server.check("fcall f1 0", ":1");
        allocation_counter::measure(|| server.check("fcall f2 0", ":2")).bytes_total
    });
    assert_eq!(small, large);
}

#[test]
fn a_large_library_fits_a_small_budget_once_it_is_cached_if_that_is_free() {
    let mut server = with_functions(200);
    server.environment.work_max = 2_000;
    cache::clear();
    let request = Request::command(split("fcall f1 0"), server.version);
    let are_over = [(); 3].map(|()| {
        let outcome = server.with(|context| context.with_free_cached_work().execute(&request));
        outcome.is_over_budget
    });
    assert_eq!(are_over, [true, true, false]);
    assert!(server.execute(&request).is_over_budget);
}

#[test]
fn checkpoints_are_bounded_in_bytes_and_follow_the_source() {
    let mut server = Server::new();
    cache::clear();
    for length in (1_000_000..1_000_008).chain([5_000_000]) {
        let function = "redis.register_function('f', function() return #text end)";
        let code = format!("local text = ('x'):rep({length}) {function}");
        load(&mut server, "l", &code);
        server.check("fcall f 0", &format!(":{length}"));
    }
    assert!((2..=4).contains(&cache::drop_top_levels()));
}

#[test]
fn a_change_that_the_next_call_would_not_see_is_an_error() {
    let top = "local count, unset, list, words = 0, nil, {2, 1, {}}, ('a b'):gmatch('%a') \
        local numbers, garbage = {2, 1}, {} garbage = nil";
    let refused = [
        "count = count + 1",
        "unset = 'value'",
        "list[3].field = 1",
        "list[1] = nil",
        "rawset(list, 'field', 1)",
        "table.insert(list, 1)",
        "table.remove(list)",
        "table.sort(numbers)",
        "setmetatable(list, {})",
        "words()",
        "collectgarbage() count = 1",
    ];
    let allowed = [
        "count, list[1] = 0, 2",
        "unset, list.call = cjson, redis.call",
        "local own = {list} own[2] = count table.insert(own, 1)",
        "local n = 0 local function add() n = n + 1 end add()",
        "collectgarbage() for i = 1, 9 do local own = {} own.x = i end",
    ];
    // With the loop, the calls start at a checkpoint.
    for start in ["", "for i = 1, 300 do end"] {
        for (bodies, is_refused) in [(&refused[..], true), (&allowed[..], false)] {
            for body in bodies {
                let mut server = Server::new();
                let function =
                    format!("redis.register_function('f', function() {body} return 1 end)");
                load(&mut server, "l", &format!("{start} {top} {function}"));
                for _ in 0..2 {
                    let reply = server.run("fcall f 0");
                    let expected = if is_refused {
                        "library's top level"
                    } else {
                        ":1"
                    };
                    assert!(reply.contains(expected), "{body}: {reply}");
                    assert_eq!(reply.starts_with('-'), is_refused, "{body}: {reply}");
                }
                server.features = EXACT_FEATURES;
                server.check("fcall f 0", ":1");
            }
        }
    }
}

#[test]
fn a_call_that_only_sets_options_of_cjson_is_an_error() {
    let mut server = Server::new();
    let eval = |rest: &str| format!("eval \"cjson.encode_number_precision(3) {rest} return 1\" 0");
    server.check_start(&eval(""), "-ERR options of cjson end with the call");
    for rest in [
        "cjson.encode(1)",
        "redis.call('ping')",
        "cjson.encode_number_precision(14)",
    ] {
        server.check(&eval(rest), ":1");
    }
    server.features = EXACT_FEATURES;
    server.check(&eval(""), ":1");
}
