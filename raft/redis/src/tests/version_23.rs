//! The commands, options and Lua names of Redis 8.8 and Valkey 9.1, and their absence below feature
//! version 23. The name of each recording says which server it needs.

use kelp_wire::RespVersion;

use super::{EXAMPLES_23, fixture};
use crate::acl::Rights;
use crate::shard::SlotCheck;
use crate::testing::{Random, Server, assert_as_recorded_at, split, transaction};
use crate::{EXACT_FEATURES, MIGRATION_FEATURES, Reply, Request, Rules, table};

fn needed_features(line: &str) -> u32 {
    let command = split(line);
    table::resolve(&command).unwrap().needed_features(&command)
}

fn assert_recorded(name: &str, templates: &[&str], words: &[(&str, &[&str])]) {
    let lines = Random::new(23).lines(1_500, templates, words);
    assert_as_recorded_at(MIGRATION_FEATURES, name, &lines, normalize);
}

/// Redis prints more digits of a long double than a double has.
fn normalize(_: &str, reply: &mut Reply) {
    match reply {
        Reply::Array(items) => items.iter_mut().for_each(|item| normalize("", item)),
        Reply::Double(number) => *reply = Reply::Simple(number.to_string().into()),
        _ => {}
    }
}

#[test]
fn each_example_needs_the_version_and_fails_below_it() {
    for line in EXAMPLES_23.lines() {
        assert_eq!(needed_features(line), MIGRATION_FEATURES, "{line}");
        let mut server = fixture(128).with_features(EXACT_FEATURES);
        server.check_start(line, "-ERR");
        assert_eq!(server.cost.1, 0, "{line}");
    }
}

#[test]
fn values_that_look_like_new_options_need_no_new_version() {
    for line in [
        "hsetex h fields 1 nx xx",
        "hexpire h 1 fields 2 a nx",
        "zscan z 0 match noscores",
        "zunion 2 aggregate count",
        "zunionstore d 2 aggregate count",
        "geosearch g frommember bypolygon byradius 1 m",
        "xadd x * idmp p i v",
        "client kill user name skipme no",
        "client kill 127.0.0.1:1",
        "client list id 1 2",
        "client list type pubsub",
    ] {
        assert_eq!(needed_features(line), 0, "{line}");
    }
    for line in [
        "client kill id 1 2",
        "client kill name a",
        "client list id 1 db 0",
    ] {
        assert_eq!(needed_features(line), MIGRATION_FEATURES, "{line}");
    }
}

#[test]
fn below_the_version_no_check_sees_the_keys_of_a_new_command() {
    let mut rights = Rights::none("u");
    for rule in ["+@all", "~a"] {
        rights.apply(rule.as_bytes()).unwrap();
    }
    let mut server = Server::at(EXACT_FEATURES);
    for (line, error) in [
        ("increx b", "unknown command 'increx'"),
        ("kelp.once id increx b", "unknown command 'increx'"),
        ("script show b", "unknown subcommand 'show'"),
    ] {
        let (request, slots) = (
            transaction(vec![split("get a"), split(line)]),
            SlotCheck::new(true),
        );
        let environment = server.environment;
        let mut overlay = crate::Overlay::default();
        let context = crate::Context::new(&server.store, &mut overlay, environment, 0);
        let context = context
            .with_rules(Rules::at(server.features))
            .with_slot_check(Some(&slots));
        let reply = context.execute_as(&request, Some(&rights)).unwrap().reply;
        let text = String::from_utf8(reply.encode(RespVersion::V2).to_vec()).unwrap();
        assert!(text.starts_with("*2") && text.contains(error), "{text}");
    }
    server.features = MIGRATION_FEATURES;
    let request = Request::command(split("increx b"), RespVersion::V2);
    let outcome = server.with(|context| context.execute_as(&request, Some(&rights)));
    assert!(outcome.denial.is_some());
}

#[test]
fn command_does_not_call_the_count_of_msetex_a_key() {
    let reply = Server::new().run("command info msetex");
    assert!(reply.contains("+movablekeys :0 :0 :0"), "{reply}");
}

#[test]
fn increx_replies_as_redis() {
    assert_recorded(
        "increx-redis-8-8",
        &[
            "increx a|b INTEGERS TTL",
            "increx a|b TTL INTEGERS",
            "increx b|c FLOATS TTL",
            "increx a|c INTEGERS|FLOATS ODD",
            "set a|b|c INTEGER|INTEGER|FLOAT",
            "get|pexpiretime|del|get a|b|c",
            "RARE",
        ],
        &[
            (
                "INTEGERS",
                &[
                    "",
                    "byint INTEGER |saturate",
                    "lbound INTEGER byint INTEGER |saturate",
                    "|saturate byint INTEGER ubound INTEGER",
                    "lbound -7|0 ubound 0|9 byint INTEGER |saturate",
                ],
            ),
            (
                "FLOATS",
                &[
                    "byfloat FLOAT |saturate",
                    "lbound FLOAT byfloat FLOAT |saturate",
                    "byfloat FLOAT ubound FLOAT |saturate",
                ],
            ),
            (
                "INTEGER",
                &[
                    "0|1|-1|5|-20",
                    "3|-3|9223372036854775807|-9223372036854775808|1.5",
                ],
            ),
            (
                "FLOAT",
                &[
                    "0.1|-0.3|2|1e3|-0",
                    "0.25|-7.5|1e-19|1e25|inf|-inf|1.1e4932|-1.1e4932|x",
                ],
            ),
            (
                "TTL",
                &[
                    "",
                    "",
                    "persist",
                    "exat 4000000000|4000000001|1 |enx",
                    "|enx pxat 4000000000123|1",
                ],
            ),
            (
                "ODD",
                &[
                    "enx|persist|saturate|ex|byint|lbound|x",
                    "ex|px 0|-1|x|9223372036854775807",
                    "persist enx",
                    "exat 4000000000 persist",
                    "ubound 1 ubound 2",
                ],
            ),
            ("RARE", &["get a", "get b", "del c", "sadd c m"]),
        ],
    );
}

#[test]
fn increx_notifies_only_of_what_it_changes() {
    let mut server = Server::new();
    server.notify(b"KA");
    for (line, events) in [
        ("increx k ex 9 enx", &["incrby", "expire"][..]),
        ("increx k ex 99 enx", &["incrby"]),
        ("increx k ubound 2 persist", &[]),
        ("increx k byfloat 1 persist", &["incrbyfloat", "persist"]),
        ("increx k persist", &["incrby"]),
        ("increx k pxat 1", &["del"]),
        ("increx k pxat 1", &[]),
    ] {
        assert_eq!(server.messages(line), events, "{line}");
    }
}

#[test]
fn counts_and_late_conditions_reply_as_redis() {
    assert_recorded(
        "options-redis-8-8",
        &[
            "zadd a|b 1|-2|inf m|n|o|p|q",
            "sadd c m|n|o|r",
            "zrem a|b m|n|o|p|q",
            "zunion|zinter 3 a b c|d WEIGHTS aggregate count withscores",
            "zunionstore|zinterstore d 3 a b|a c WEIGHTS aggregate count",
            "zrange d 0 -1 withscores",
            "hset h f|g v",
            "hexpireat h 4000000000|4000000001 fields 2 f g|nx |nx|xx|gt|lt",
            "hexpiretime h fields 2 f g",
        ],
        &[("WEIGHTS", &["", "weights 2|0|inf 0.5|-inf -1|3"])],
    );
}

#[test]
fn idempotent_messages_reply_as_redis() {
    // With a last id in the future, `*` does not depend on the time.
    assert_recorded(
        "idmp-redis-8-8",
        &[
            "xadd s|t 9000000000000-* f v",
            "xadd s|t nomkstream idmp p|q|r 1|2|3|4|5 TRIM * f v",
            "xadd s|t idmp p|q 1|2|3|4|5 nomkstream * f v",
            "xadd s|t nomkstream TRIM idmpauto p|q * f|g 1|2 g|f 1|2",
            "xidmprecord s|t p|q|'' 1|2|6|'' 9000000000000-0|9000000000000-9|x",
            "xlen s|t",
            "RARE",
        ],
        &[
            ("TRIM", &["", "", "maxlen 30"]),
            (
                "RARE",
                &[
                    "xcfgset s|t idmp-maxsize 2|3|3|0|10001|x",
                    "xcfgset s|t idmp-duration 100|900|0|86401 |idmp-maxsize|idmp-duration |3",
                    "xcfgset s",
                    "xadd s nomkstream idmp p|'' 1|'' 5-1|5-*|x|* f |v",
                    "xadd s nomkstream idmpauto p|'' idmp p 1 * f v",
                    "copy s t replace",
                    "rename t s",
                    "del t",
                ],
            ),
        ],
    );
}

#[test]
fn options_reply_as_valkey() {
    assert_recorded(
        "options-valkey-9-1",
        &[
            "hsetex h|i |nx|xx |nx|xx |fnx|fxx fields 1 f|g|nx 1|2",
            "hmget h|i f g nx",
            "del h|i",
            "zadd z 1|2|3 m|n|noscores",
            "zscan z 0 MATCH noscores",
            "set s abc|foobar|''",
            "bitcount s 0|1|-1|-2|7|-9|x",
        ],
        &[("MATCH", &["", "match n*|noscores", "count 5"])],
    );
}

#[test]
fn polygons_reply_as_valkey() {
    let mut random = Random::new(23);
    let point =
        |random: &mut Random| format!("13.{:03} 38.{:03}", random.below(999), random.below(999));
    let mut lines: Vec<_> = (0..200)
        .map(|name| format!("geoadd g {} {name}", point(&mut random)))
        .collect();
    for _ in 0..200 {
        let count = 3 + random.below(4);
        let vertices: Vec<_> = (0..count).map(|_| point(&mut random)).collect();
        let template = format!("SEARCH BEFORE bypolygon COUNT {} AFTER", vertices.join(" "));
        let count = format!("{count}|{count}|{count}|{count}|{count}|{count}|2|9|x");
        lines.extend(random.lines(
            1,
            &[&template],
            &[
                ("SEARCH", &["geosearch g|g|g|absent", "geosearchstore d g"]),
                ("BEFORE", &["", "", "", "", "asc", "frommember 1"]),
                ("COUNT", &[&count]),
                (
                    "AFTER",
                    &[
                        "",
                        "desc",
                        "asc withdist withhash",
                        "count 3 |any",
                        "byradius 1 m",
                    ],
                ),
            ],
        ));
        lines.push("zrange d 0 -1".to_owned());
    }
    assert_as_recorded_at(MIGRATION_FEATURES, "polygons-valkey-9-1", &lines, |_, _| {});
}

#[test]
fn a_wide_polygon_finds_all_that_it_contains() {
    let mut server = Server::new();
    for longitude in (-175..=175).step_by(10) {
        server.run(&format!("geoadd g {longitude} 10.0005 {longitude}"));
    }
    for (east, south, north) in [
        (179.99, 10.0, 10.001),
        (180.0, -85.0, 85.0),
        (176.0, 10.0, 85.051_128_78),
    ] {
        let vertices = format!("-{east} {south} {east} {south} {east} {north} -{east} {north}");
        server.check(&format!("geosearchstore d g bypolygon 4 {vertices}"), ":36");
    }
}

#[test]
fn scripts_and_functions_may_call_the_api_server() {
    let mut server = Server::new();
    let library = "#!lua name=l\nlocal version = server.VALKEY_VERSION_NUM
        server.register_function('f', function(keys) return {server.call('get', keys[1]), version} end)";
    assert_eq!(
        server.call_with("function load", library).reply,
        Reply::bulk("l")
    );
    server.check_lines(
        r#"eval "return server.call('set', KEYS[1], server.SERVER_NAME)" 1 k => +OK
        fcall f 1 k => *2 $6 valkey :590080
        eval "return server == redis and server.VALKEY_VERSION" 0 => $5 9.1.0
        script show 0 => -NOSCRIPT No matching script."#,
    );
    server.check_start(
        "eval 'server.call = nil' 0",
        "-ERR user_script:1: Attempt to modify a readonly",
    );
    server.features = EXACT_FEATURES;
    server.check_start(
        "eval 'return server' 0",
        "-ERR user_script:1: Script attempted to access nonexistent",
    );
}

#[test]
fn a_checkpoint_serves_only_the_version_that_made_it() {
    let mut server = Server::at(EXACT_FEATURES);
    let library = "#!lua name=l\nfor i = 1, 300 do end
        redis.register_function('f', function() return redis.SERVER_NAME end)";
    server.call_with("function load", library);
    for (features, reply) in [
        (EXACT_FEATURES, "$-1"),
        (MIGRATION_FEATURES, "$6 valkey"),
        (EXACT_FEATURES, "$-1"),
    ] {
        server.features = features;
        server.check("fcall f 0", reply);
    }
}

#[test]
fn marked_arrays_stay_arrays_in_json() {
    let mut server = Server::new();
    let round_trip = "return cjson.encode(cjson.decode('[[],{},[1]]'))";
    let marked = "return cjson.encode(setmetatable({a = 1}, {__is_cjson_array = true}))";
    server.check_lines(&format!(
        r#"eval "cjson.decode_array_with_array_mt(true) {round_trip}" 0 => $11 [[],{{}},[1]]
        eval "{round_trip}" 0 => $11 [{{}},{{}},[1]]
        eval "cjson.decode_array_with_array_mt('on') cjson.decode_array_with_array_mt(false) {round_trip}" 0 => $11 [{{}},{{}},[1]]
        eval "{marked}" 0 => $2 []"#
    ));
    server.features = EXACT_FEATURES;
    server.check(&format!("eval \"{marked}\" 0"), r#"$7 {"a":1}"#);
}
