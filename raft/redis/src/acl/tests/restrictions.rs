//! Rules about channels, databases, the commands that need no right, and those that Kelp lacks.

use super::*;
use crate::Rules;
use crate::testing::transaction;

fn check(rules: &str, database: u8, command: &str) -> bool {
    let (rights, command) = (rights(&format!("~* +@all {rules}")), split(command));
    let spec = table::resolve(&command).unwrap();
    let is_allowed = rights.check_in(database, spec, &command).is_ok();
    let first = command.get(1).cloned().unwrap_or_default();
    assert!(is_allowed || !rights.surely_allow_in(database, spec, &first));
    is_allowed
}

#[test]
fn channel_rules_hold_as_in_redis() {
    for (rules, command, expected) in [
        ("", "psubscribe *", true),
        ("resetchannels", "subscribe a", false),
        ("resetchannels", "unsubscribe a", true),
        ("resetchannels allchannels", "publish a m", true),
        ("&a &*", "publish b m", true),
        ("&a:*", "publish a:1 b", true),
        ("&a:*", "publish b a:1", false),
        ("&a:*", "spublish b m", false),
        ("&a:* &[bc]?", "subscribe a:1 c1", true),
        ("&a:*", "subscribe a:1 b", false),
        ("&a:*", "ssubscribe a:1 b", false),
        ("&a:*", "subscribe A:1", false),
        ("&a:*", "psubscribe a:*", true),
        ("&a:*", "psubscribe a:1*", false),
        ("&a?", "psubscribe a*", false),
    ] {
        assert_eq!(check(rules, 0, command), expected, "{rules}: {command}");
    }
}

#[test]
fn a_command_needs_each_database_that_it_uses() {
    for (database, command, expected) in [
        (0, "get a", false),
        (1, "get a", true),
        (0, "ping", true),
        (0, "publish c m", true),
        (0, "select 2", true),
        (1, "select 0", false),
        (0, "watch a", false),
        (0, "scan 0", false),
        (0, "dbsize", false),
        (0, "flushdb", false),
        (1, "flushdb", true),
        (1, "flushall", false),
        (0, "swapdb 1 2", true),
        (1, "swapdb 1 3", false),
        (1, "move a 2", true),
        (1, "move a 3", false),
        (3, "move a 1", false),
        (1, "copy a b db 2", true),
        (1, "copy a b db 2 replace DB 3", false),
        (1, "function flush", false),
        (1, "client tracking on", true),
        (1, "client tracking on bcast", false),
    ] {
        assert_eq!(check("db=1,2", database, command), expected, "{command}");
    }
    assert!(!check("db=1 db=2", 1, "get a"));
    assert!(!check("resetdbs", 0, "get a"));
    assert!(check("db=1 alldbs", 0, "flushall"));
}

#[test]
fn no_data_command_with_keys_runs_in_another_database() {
    let own = rights("~* +@all +@admin db=9");
    for line in include_str!("../../../testdata/examples.txt").lines() {
        let command = split(line);
        if let Ok(spec) = table::resolve(&command)
            && !["scripting", "pubsub", "connection"].contains(&spec.group)
            && !["time", "pfselftest"].contains(&spec.name)
            && !spec.describes_table()
        {
            assert!(own.check_in(0, spec, &command).is_err(), "{line}");
        }
    }
}

#[test]
fn scripts_and_transactions_follow_their_database_and_their_channels() {
    let failure = "-ERR ACL failure in script: No permissions to access";
    for (command, expected) in [
        (eval("redis.call('get', 'a')"), failure),
        (eval("redis.call('select', 2)"), failure),
        (
            eval("redis.call('select', 1) and redis.call('incr', 'a')"),
            ":1",
        ),
        (eval("redis.call('publish', 'b', 'm')"), failure),
        (eval("redis.call('publish', 'a', 'm')"), ":0"),
        (eval("redis.acl_check_cmd('publish', 'b', 'm')"), "$-1"),
        ("kelp.stage x copy a b".to_owned(), "-NOPERM"),
    ] {
        let reply = reply("+@all ~* db=1 &a", &command);
        assert!(reply.starts_with(expected), "{command}: {reply}");
    }
    let check = |commands: &str| {
        let request = transaction(commands.split("; ").map(split).collect());
        rights("+@all ~* db=1 &a").check_request_in(0, &request)
    };
    assert_eq!(check("select 1; get k; publish a m"), Ok(()));
    assert_eq!(check("select x; get k"), Err(MissingRight::Database(0)));
    assert_eq!(check("publish b m"), Err(MissingRight::Channel("b".into())));
}

#[test]
fn only_its_name_forbids_a_command_that_needs_no_right() {
    for (rules, command, expected) in [
        ("-@all", "select 1", true),
        ("-@connection -@fast", "select 1", true),
        ("-select", "select 1", false),
        ("-@all -select +@read", "select 1", false),
        ("-select -@all +@read", "select 1", false),
        ("-select +@connection", "select 1", true),
        ("-select +@all -@all", "select 1", true),
        ("-@all +select|1", "select 1", true),
        ("-@all +select|1", "select 2", false),
        ("-@all +select|1 +select|2", "select 1", true),
        ("-@all +select|1 -@all", "select 2", false),
        ("-@all +select|1 -@connection", "select 1", false),
        ("-select +select|1 -select", "select 1", false),
        ("+select|1", "select 2", true),
        ("-@all -quit -hello -reset -auth", "auth a", true),
        ("-@dangerous", "info", true),
        ("-info", "info", false),
        ("-client +client|id", "client setname a", false),
        ("-client +client|id", "client id", true),
    ] {
        assert_eq!(check(rules, 0, command), expected, "{rules}: {command}");
    }
    let own = rights("+@all -select");
    assert!(own.check_named_database(0).is_ok() && own.check_named_database(1).is_err());
}

#[test]
fn a_forbidden_category_covers_what_it_covers_in_redis() {
    for command in ["flushall", "flushdb", "swapdb 0 1", "dbsize"] {
        assert!(!check("-@keyspace", 0, command), "{command}");
        assert!(!allows("~* +@keyspace", command), "{command}");
    }
    assert!(!check("-@list", 0, "sort a"));
}

#[test]
fn an_older_feature_version_ignores_what_only_a_later_one_enforces() {
    let own = rights("~* +@all -@fast");
    let (older, command) = (own.under(Rules::at(22)).unwrap(), split("move a 1"));
    let spec = table::resolve(&command).unwrap();
    assert!(older.check_command(spec, &command).is_ok());
    assert!(own.check_command(spec, &command).is_err() && own.under(Rules::at(23)).is_none());

    assert_eq!(rights("+@all -get").under(Rules::at(8)), None);
    let older = rights("~* +@all -select -@keyspace").under(Rules::at(8));
    let older = older.unwrap();
    for (command, expected) in [("select 1", true), ("flushall", true), ("del a", false)] {
        let command = split(command);
        let checked = older.check_command(table::resolve(&command).unwrap(), &command);
        assert_eq!(checked.is_ok(), expected, "{command:?}");
    }
}

#[test]
fn commands_that_kelp_lacks_can_be_named() {
    let rules = "-debug -SHUTDOWN -config|rewrite -cluster|reset -debug|sleep -json.set -@search +psync -quit -auth";
    let own = rights(&format!("+@all {rules}"));
    assert_eq!(
        own.to_string(),
        format!("&* +@all {}", rules.to_lowercase())
    );
    for (rule, expected) in [
        ("+debu", RuleError::Unknown),
        ("-flushal", RuleError::Unknown),
        ("-config|sett", RuleError::Unknown),
        ("db=", RuleError::Database),
        ("db=1,256", RuleError::Database),
        ("&a b", RuleError::Channel(1_024)),
    ] {
        let applied = own.clone().apply(rule.as_bytes());
        assert_eq!(applied, Err(expected), "{rule}");
    }
}
