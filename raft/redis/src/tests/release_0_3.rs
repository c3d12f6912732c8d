//! What feature version 9 adds, and that apply behaves as release 0.2.0 below it.

use bytes::Bytes;
use kelp_wire::RespVersion;

use super::{NEW_EXAMPLES, fixture};
use crate::acl::Rights;
use crate::testing::{Random, Server, assert_as_recorded, first_with, split};
use crate::{Reply, Request, Rules, reply_if_in_effect};

fn before_0_3() -> Server {
    fixture(128).with_features(8)
}

#[test]
fn new_commands_and_options_are_errors_without_effect_below_version_9() {
    let mut server = before_0_3();
    for command in NEW_EXAMPLES.lines().map(split) {
        let outcome = server.call(command.clone());
        assert!(matches!(outcome.reply, Reply::Error(_)), "{command:?}");
        assert_eq!(server.cost.1, 0);
    }
}

/// An unknown command has no arity, needs no rights and is not refused by a full store.
#[test]
fn new_commands_look_like_any_unknown_one_below_version_9() {
    let mut rights = Rights::none("u");
    rights.apply(b"+eval").unwrap();
    for template in [
        "NAME 1 k v",
        "NAME",
        "eval \"return redis.pcall(ARGV[1], 1, 'k', 'v')\" 0 NAME",
        "eval \"return redis.acl_check_cmd(ARGV[1], 1, 'k', 'v')\" 0 NAME",
    ] {
        for name in ["delifeq", "msetex", "xackdel", "xdelex", "xnack"] {
            let unknown = "z".repeat(name.len());
            let [found, expected] = [name, &unknown].map(|name| {
                let request = Request {
                    is_transaction: true,
                    is_disk_full: true,
                    ..Request::command(split(&template.replace("NAME", name)), RespVersion::V2)
                };
                let outcome =
                    before_0_3().with(|context| context.execute_as(&request, Some(&rights)));
                let reply = format!("{:?}", outcome.reply).replace(name, "NAME");
                (reply, outcome.work, outcome.denial.is_some())
            });
            assert_eq!(found, expected, "{template} with {name}");
        }
    }
}

#[test]
fn info_in_a_script_has_only_replicated_fields() {
    let line = "eval \"return redis.call('info', unpack(ARGV))\" 0 memory REPLICATION clients";
    let text = "# Memory\r\nmaxmemory:1000000\r\nmaxmemory_policy:allkeys-lru\r\n\r\n\
        # Replication\r\nrole:master\r\nconnected_slaves:0\r\n";
    assert_eq!(fixture(128).outcome(line).reply, Reply::bulk(text));
    let version = "eval \"return redis.call('info'):match('redis_version:(%S+)')\" 0";
    assert_eq!(fixture(128).run(version), "$5 7.4.0");
    assert!(before_0_3().run(line).contains("not allowed from script"));
}

fn with_many_elements() -> Server {
    let mut server = Server::new();
    for line in ["set k# 1", "sadd e #", "hset h # 1", "zadd z 1 #"] {
        server.run_each(line, 0..300);
    }
    server
}

#[test]
fn cursors_survive_tonumber_and_tostring() {
    let mut server = with_many_elements();
    for (command, count) in [
        ("'scan'", 303),
        ("'sscan', 'e'", 300),
        ("'hscan', 'h'", 600),
        ("'zscan', 'z'", 600),
    ] {
        let script = format!(
            "local at, count = 0, 0 repeat \
                local page = redis.call({command}, tostring(at)) \
                at, count = tonumber(page[1]), count + #page[2] \
                assert(tostring(at) == page[1]) \
            until at == 0 return count"
        );
        let reply = server.run(&format!("eval \"{script}\" 0"));
        assert_eq!(reply, format!(":{count}"), "{command}");
    }
}

#[test]
fn a_scan_continues_when_the_feature_version_rises() {
    for (command, count) in [("scan", 303), ("sscan e", 300)] {
        let (mut server, mut cursor, mut found) = (with_many_elements(), Bytes::from("0"), 0);
        for page in 0.. {
            server.features = first_with(Rules::has_short_cursors) - u32::from(page < 5);
            let reply = server.call_with(command, cursor).reply;
            let Reply::Array(parts) = reply else {
                panic!("{reply:?}")
            };
            let [Reply::Bulk(next), Reply::Array(names)] = &parts[..] else {
                panic!("{parts:?}")
            };
            (cursor, found) = (next.clone(), found + names.len());
            if cursor == "0" {
                break;
            }
        }
        assert_eq!(found, count, "{command}");
    }
}

#[test]
fn a_repeated_change_of_a_library_is_recognised() {
    let library = |result| {
        format!("#!lua name=l\nredis.register_function('f', function() return {result} end)")
    };
    let command =
        |action: &'static str, argument: Bytes| vec!["function".into(), action.into(), argument];
    let mut server = Server::new();
    let (load, delete) = (
        command("load", library(1).into()),
        command("delete", "l".into()),
    );
    server.call(load.clone());
    let payload = server.bulk("function dump");
    let commands = [
        load,
        command("load", library(2).into()),
        command("restore", payload),
        delete,
    ];
    let replies = |server: &Server| {
        commands
            .each_ref()
            .map(|command| reply_if_in_effect(&server.store, command).unwrap())
    };
    assert_eq!(
        replies(&server),
        [Some(Reply::bulk("l")), None, Some(Reply::ok()), None]
    );
    server.run("function delete l");
    assert_eq!(replies(&server), [None, None, None, Some(Reply::ok())]);
}

#[test]
fn delifeq_removes_only_an_equal_string() {
    let mut server = fixture(128);
    let replies = ["delifeq n 1", "delifeq n 10", "delifeq n 10"].map(|line| server.run(line));
    assert_eq!(replies, [":0", ":1", ":0"]);
    server.check_start("delifeq h 1", "-WRONGTYPE");
}

#[test]
fn msetex_and_bitop_reply_as_redis_8_8() {
    let words: [(&str, &[&str]); 3] = [
        ("K", &["a|b|c|d|set"]),
        ("V", &["a|bc|Def|\"\"|~~~~|1"]),
        (
            "OPTION",
            &[
                "",
                "",
                "nx|xx|keepttl|get|x",
                "exat 9000000000|9000000001|0|x",
                "pxat 9000000000005",
            ],
        ),
    ];
    let templates = [
        "msetex 1|1|1|0|2|x K V OPTION OPTION",
        "msetex 2 K V K V OPTION",
        "bitop diff|diff1|andor|one K K K| K|",
        "get|pexpiretime|del K",
        "sadd set 1",
    ];
    let lines = Random::new(1).lines(2_000, &templates, &words);
    assert_as_recorded("strings_8_8", &lines, |_, _| {});
}
