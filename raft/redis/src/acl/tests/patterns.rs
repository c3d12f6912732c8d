//! Glob patterns of keys: single keys, ranges, listings and their cost.

use super::*;

#[test]
fn key_rules_are_globs_as_in_redis() {
    for (rules, command, expected) in [
        ("~*.reply*", "get 1.reply.a", true),
        ("~*.reply*", "get 1.repl", false),
        ("~a:*:b", "get a:1:b:b", true),
        ("~a:*:b", "get a:1:b:", false),
        ("~a?", "mget a1 a2", true),
        ("~a?", "mget a1 a", false),
        ("~[a-c][^0]", "get b1", true),
        ("~[a-c][^0]", "get b0", false),
        (r"~*\*", "get a*", true),
        (r"~*\x2a", "get ab", false),
        (r"~?\x41", "get aA", true),
        ("%R~*a", "set a 1", false),
        ("%R~*a %W~*a", "incr a", true),
        ("%R~*a %W~?", "incr a", false),
        ("~*a resetkeys", "get a", false),
        ("~*a", "flushall", false),
        ("~*a", "sort a by *a", false),
    ] {
        let rules = format!("+@all {rules}");
        assert_eq!(allows(&rules, command), expected, "{rules}: {command}");
    }
}

#[test]
fn a_glob_covers_a_prefix_only_if_it_matches_whatever_follows() {
    for (rule, prefix, expected) in [
        ("~t:*:jobs:*", "t:5:jobs:", true),
        ("~t:*:jobs:*", "t:5:jobs:a", true),
        ("~t:*:jobs:*", "t:5:jobs", false),
        ("~t:*:jobs:*", "t:", false),
        ("~t:*:jobs", "t:5:jobs", false),
        ("%W~t:?*", "t:5", false),
    ] {
        let command = format!("kelp.changes {prefix}");
        let is_allowed = allows(&format!("+@all {rule}"), &command);
        assert_eq!(is_allowed, expected, "{rule}: {prefix}");
    }
}

#[test]
fn listings_have_only_the_keys_that_match() {
    for rules in ["+@all ~[b-b]", "+@all (%R~*b) (%W~a) (~c db=1)"] {
        assert_eq!(reply(rules, "keys *"), "*1 $1 b ");
        assert_eq!(reply(rules, "scan 0 count 1"), "*2 $1 0 *1 $1 b ");
        assert_eq!(reply(rules, "dbsize"), ":1 ");
        assert_eq!(reply(rules, "randomkey"), "$1 b ");
    }
    assert_eq!(reply("+@all ~*d", "randomkey"), "$-1 ");
}

#[test]
fn each_glob_is_charged_a_step_for_each_byte_of_a_key() {
    let key = "a".repeat(1_000);
    for line in [
        format!("get {key}"),
        eval(&format!("redis.call('get', '{key}')")),
    ] {
        let work = |rules: &str| {
            let (rights, request) = (
                rights(rules),
                Request::command(split(&line), RespVersion::V2),
            );
            let outcome = Server::new().with(|context| context.execute_as(&request, Some(&rights)));
            outcome.work
        };
        assert_eq!(work("+@all ~*b ~*a") - work("+@all ~a*"), 2_000);
    }
}

#[test]
fn the_globs_of_all_selectors_share_their_limit() {
    let mut own = rights("(~*a)");
    let mut added = (0..).map(|number| own.apply(format!("~*{number}").as_bytes()));
    let refusal = Err(RuleError::TooMany(GLOB_RULES_MAX));
    assert_eq!(
        added.position(|added| added == refusal),
        Some(GLOB_RULES_MAX - 1)
    );
    assert_eq!(own.apply(b"(~*b)"), refusal);
    assert_eq!(own.apply(b"~b*"), Ok(()));
}
