//! Limits, collection, determinism and malformed input. `kelp-redis` compares the language and
//! the libraries with Redis. Test threads have the 2 MiB of stack that a run may use.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;

const SMALL: RunOptions = RunOptions {
    steps_max: 500_000,
    bytes_max: 1 << 20,
    seed: 0,
};

/// The same memory, and enough steps to fill it.
const SMALL_AND_LONG: RunOptions = RunOptions {
    steps_max: 10_000_000,
    ..SMALL
};

type Outcome = std::result::Result<String, Limit>;

fn interpreter() -> Lua {
    Lua::new(|_| Ok(())).unwrap().0
}

/// Returns the result or the error message, and the steps. The script receives `input` as `...`.
fn run_in(lua: &mut Lua, options: &RunOptions, source: &str, input: &[u8]) -> (Outcome, u64) {
    let chunk = compile(source.as_bytes(), b"@test").unwrap();
    lua.run(&(), options, |vm| {
        let (main, input) = (vm.load(&chunk).unwrap(), vm.string(input).unwrap());
        let outcome = match vm.call(main, &[input]) {
            Ok(value) | Err(Error::Raised(value)) => {
                Ok(String::from_utf8_lossy(&vm.to_text(value).unwrap_or_default()).into_owned())
            }
            Err(Error::Limit(limit)) => Err(limit),
            Err(other) => panic!("{other}"),
        };
        (outcome, vm.steps())
    })
}

fn run(options: &RunOptions, source: &str) -> Outcome {
    run_in(&mut interpreter(), options, source, b"").0
}

fn assert_exceeds(options: &RunOptions, limit: Limit, sources: &[&str]) {
    let catchers = [
        "pcall(f)",
        "xpcall(f, type)",
        "coroutine.resume(coroutine.create(f))",
    ];
    for (source, catcher) in sources.iter().zip(catchers.iter().cycle()) {
        let caught = format!("local function f(...) {source} end {catcher}");
        assert_eq!(run(options, &caught), Err(limit), "{source}");
    }
}

#[test]
fn the_step_limit_holds_in_loops_and_library_functions() {
    assert_exceeds(
        &SMALL,
        Limit::Steps,
        &[
            "while true do end",
            "return f()",
            "for i = 1, 999 do tonumber('2.4703282292062327208e-324') end",
            "string.find(('a'):rep(60), ('a*'):rep(20) .. 'b')",
            "string.find(('a'):rep(2e5), ('a'):rep(1e5) .. 'b', 1, true)",
            "string.find(('('):rep(1e5), '%b()')",
            "table.insert({}, -2e9, 1)",
            "local s, t = ('a'):rep(5e5), {} for i = 1, 99 do t[i] = s end table.sort(t)",
            "local a, b = ('a'):rep(3e5), ('a'):rep(3e5) for i = 1, 99 do local c = a == b end",
            "local t = {} for i = 1, 9 do t[i] = t end cmsgpack.pack(t)",
            "for i = 1, 2e4 do collectgarbage() end",
        ],
    );
}

#[test]
fn the_memory_limit_holds_for_every_kind_of_object() {
    assert_exceeds(
        &SMALL_AND_LONG,
        Limit::Memory,
        &[
            "string.rep('abc', 2e9)",
            "local s = 'a' while true do s = s .. s end",
            "local t = {} for i = 1, 1e9 do t[i] = i end",
            "local t = {} for i = 1, 1e9 do t[-i] = i end",
            "local t while true do t = {t} end",
            "local g while true do local h = g g = function() return h end end",
            "local t = {} for i = 1, 99 do t[i] = coroutine.wrap(function(...) coroutine.yield() end) \
         t[i](unpack({}, 1, 7000)) end",
            "while true do loadstring('') end",
            "local s = ('a'):rep(1e4) s:gsub('.', {a = s})",
            "local s = ('a'):rep(1e5) load(function() return s end)",
            "local t = ('a'):rep(1e3) for i = 1, 40 do t = {t, t} end cjson.encode(t)",
            "cmsgpack.unpack(('\\145'):rep(1e5))",
        ],
    );
}

#[test]
fn the_depth_limit_holds_for_every_kind_of_call() {
    assert_exceeds(
        &RunOptions::default(),
        Limit::Depth,
        &[
            "f()",
            "pcall(f)",
            "xpcall(error, f)",
            "coroutine.wrap(f)()",
            "table.sort({1, 2}, f)",
            "string.gsub('a', 'a', f)",
            "load(f)",
            "return setmetatable({}, {__index = f}).x",
            "return setmetatable({}, {__concat = f}) .. 1",
            "f(1, 2, 3, ...)",
        ],
    );
}

#[test]
fn the_deepest_source_compiles_within_the_deepest_call() {
    let script = "local source, depth, result = ..., 0
        local t = {}
        setmetatable(t, {__index = function()
            depth = depth + 1
            if depth < 99 then string.gsub('a', 'a', t) return end
            result = select(2, loadstring(source, '=s')) or 'compiled'
        end})
        return t.x or result";
    let options = RunOptions::default();
    for (start, open, middle, close) in [
        ("return ", "(", "1", ")"),
        ("return ", "{a=", "1", "}"),
        ("return ", "f{", "1", "}"),
        ("return ", "f(", "1", ")"),
        ("return ", "t[", "1", "]"),
        ("return ", "(", "1", "+1 ..1<1 and 1 or 1)"),
        ("return ", "(", "1", "+1)"),
        ("return ", "{[", "1", "]=1}"),
        ("return ", "not ", "1", ""),
        ("return ", "function() return ", "1", " end"),
        ("", "function f() ", "", " end"),
        ("", "local function f() ", "", " end"),
        ("", "while x do ", "", " end"),
        ("", "if x then ", "", " end"),
        ("", "for i in x do ", "", " end"),
    ] {
        let [shallow, .., deep] = [20, 98, 197, 5000].map(|depth| {
            let source = [start, &open.repeat(depth), middle, &close.repeat(depth)].concat();
            let (outcome, _) = run_in(&mut interpreter(), &options, script, source.as_bytes());
            outcome.unwrap()
        });
        assert_eq!(
            [shallow, deep],
            ["compiled", "s:1: chunk has too many syntax levels"],
            "{open}"
        );
    }
}

#[test]
fn long_chains_and_deep_data_need_no_recursion() {
    for source in [
        "return loadstring('return 0' .. ('+1'):rep(3e4))()",
        "return loadstring('return ' .. ('nil or '):rep(3e4) .. '3e4')()",
        "local t = {3e4} t.t = t return loadstring('return (...)' .. ('.t'):rep(3e4))(t)[1]",
        "return #('a'):rep(3e4):match(('a?'):rep(3e4))",
        "cjson.encode_max_depth(1e6) cjson.decode_max_depth(1e6)
         return #cjson.encode(cjson.decode(('['):rep(3e4) .. (']'):rep(3e4))) / 2",
        "local t, n = cmsgpack.unpack(('\\145'):rep(3e4) .. '\\192'), 0
         collectgarbage() while t do t, n = t[1], n + 1 end return n",
    ] {
        let outcome = run(&RunOptions::default(), source);
        assert_eq!(outcome.unwrap(), "30000", "{source}");
    }
}

#[test]
fn garbage_with_cycles_does_not_count_towards_the_limit() {
    let source =
        "for i = 1, 1e4 do local t = {('x'):rep(1e3)} t.f = function() return t end end return 1";
    assert_eq!(run(&SMALL_AND_LONG, source).unwrap(), "1");
}

#[test]
fn the_captures_of_earlier_replacements_do_not_count_towards_the_limit() {
    for replacement in ["'%1'", "{a = 'b'}", "string.upper"] {
        let source = format!("return #('a'):rep(5e4):gsub('(.)', {replacement})");
        let outcome = run(&SMALL_AND_LONG, &source);
        assert_eq!(outcome, Ok("50000".into()), "{replacement}");
    }
}

#[test]
fn the_stack_of_a_resumer_counts_once_and_only_while_it_waits() {
    let many = "local function deep(n)
            if n > 0 then return 1 + deep(n - 1) end
            local all = {}
            for i = 1, 200 do all[i] = coroutine.wrap(function() coroutine.yield() end) all[i]() end
            return 0
        end
        return deep(500)";
    assert_eq!(run(&SMALL, many), Ok("500".into()));
    let nested = "coroutine.wrap(f)(unpack({}, 1, 1000))";
    assert_exceeds(&SMALL, Limit::Memory, &[nested]);
}

#[test]
fn a_collection_keeps_what_is_reachable() {
    let source =
        "local function churn() collectgarbage() for i = 1, 9 do local t = {i .. ''} end end
        local t = setmetatable({[{'k' .. 1}] = 'v' .. 2}, {__index = {x = 'm' .. 3}})
        local words = ('w' .. 4):gmatch('.+')
        local resume = coroutine.wrap(function(...) churn() coroutine.yield() return ... end)
        resume('c' .. 5)
        local get do local u = 'u' .. 6 get = function() return u end end
        local replaced = ('g' .. 7):gsub('.', function(c) churn() return c end)
        local key, value = next(t)
        return key[1] .. value .. t.x .. words() .. resume() .. get() .. replaced";
    assert_eq!(run(&SMALL, source).unwrap(), "k1v2m3w4c5u6g7");
}

/// These numbers are part of the log format. A change needs a new feature version.
#[test]
fn order_names_and_costs_are_fixed_whatever_ran_before() {
    let source = "local t, out = {}, {}
        for i = 1, 12 do t[i % 2 == 0 and {} or 'k' .. i] = i / 4 end
        for _, v in pairs(t) do out[#out + 1] = v end
        for i = 1, 2000 do t.garbage = ('x'):rep(1000) end
        local json = cjson.encode(cmsgpack.unpack(cmsgpack.pack(out))):gsub('%.', '')
        return ('%s %s %d %s %.17g'):format(json, tostring({}), gcinfo(), 0/0, math.sin(1e9))";
    let mut lua = interpreter();
    for _ in 0..2 {
        let (outcome, steps) = run_in(&mut lua, &SMALL, source, b"");
        assert_eq!(
            format!("{} {steps}", outcome.unwrap()),
            "[025,05,075,1,125,15,175,2,225,25,275,3] table: 0x000000000014 30 nan \
             0.54584344944869956 99972"
        );
        let other = "cjson.encode_number_precision(1) local t while true do t = {t, {}} end";
        assert!(run_in(&mut lua, &SMALL, other, b"").0.is_err());
    }
}

fn words(list: &'static str, separator: &'static str) -> impl Strategy<Value = String> {
    prop::collection::vec(select(list.split(' ').collect::<Vec<_>>()), 0..6)
        .prop_map(move |words| words.join(separator))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_input_never_panics(input in prop_oneof![
        prop::collection::vec(any::<u8>(), 0..24),
        words(r#"[ ] { } " \ \u d83d : , - 0x 1 e . % b f ( ) ^ * c0 i0 ! [[ --"#, "")
            .prop_map(String::into_bytes),
        words("return local x x= x, ... (x) {...} function() end x() .. and 1 #", " ")
            .prop_map(String::into_bytes),
    ]) {
        let source = "local s = ...
            pcall(loadstring(s)) pcall(cjson.decode, s) pcall(cmsgpack.unpack, s) tonumber(s)
            pcall(s.gsub, s, s, s) pcall(s.format, s, 1, s) pcall(struct.unpack, s, s)
            assert(cjson.decode(cjson.encode(s)) == s and cmsgpack.unpack(cmsgpack.pack(s)) == s)
            return assert(loadstring(('return %q'):format(s))() == s) and 'ok'";
        prop_assert_eq!(run_in(&mut interpreter(), &SMALL, source, &input).0, Ok("ok".into()));
    }

    #[test]
    fn arbitrary_arguments_never_panic(
        arguments in words("nil 0 1 -1 2^31-1 -2^31 2^63 -1/0 0/0 '' 'i' '%d' {} {3,nil,1} type", ",")
    ) {
        let source = format!(
            "for _, library in ipairs{{_G, math, bit, struct, cjson, cmsgpack, coroutine, string, table}} do
                for _, f in pairs(library) do pcall(function() f({arguments}) end) end
            end return 'ok'"
        );
        prop_assert!(run(&SMALL, &source).ok().is_none_or(|result| result == "ok"));
    }
}

#[test]
fn a_long_encoding_is_complete_and_its_steps_count_once() {
    for encode in ["cjson.encode", "cmsgpack.pack", "table.concat"] {
        let [short, long] = [3_000, 6_000].map(|count| {
            let source = format!(
                "local t, s = {{}}, ('x'):rep(1000) for i = 1, {count} do t[i] = s end return {encode}(t)"
            );
            let (text, steps) = run_in(&mut interpreter(), &RunOptions::default(), &source, b"");
            let text = text.unwrap();
            assert_eq!(text.matches(&"x".repeat(1_000)).count(), count, "{encode}");
            steps
        });
        assert!(long < short * 21 / 10, "{encode}: {short}, {long}");
    }
}
