//! Rules, their descriptions, and the checks that follow from them.

mod restrictions;

use std::fmt::Write;

use kelp_wire::RespVersion;
use proptest::prelude::*;

use super::*;
use crate::Request;
use crate::table::{self, Flag, Handler};
use crate::testing::{Server, assert_golden, split};

fn rights(rules: &str) -> Rights {
    let mut rights = Rights::none("u");
    for rule in rules.split_whitespace() {
        rights.apply(rule.as_bytes()).unwrap();
    }
    rights
}

fn allows(rules: &str, command: &str) -> bool {
    let command = split(command);
    let spec = table::resolve(&command).unwrap();
    rights(rules).check_command(spec, &command).is_ok()
}

/// Runs a command line with `rules` on the keys `a`, `b` and `c`. Line ends become spaces.
fn reply(rules: &str, line: &str) -> String {
    let (mut server, rights) = (Server::new(), rights(rules));
    server.run("mset a 1 b 2 c 3");
    let request = Request::command(split(line), RespVersion::V2);
    let outcome = server.with(|context| context.execute_as(&request, Some(&rights)));
    String::from_utf8_lossy(&outcome.reply.encode(RespVersion::V2)).replace("\r\n", " ")
}

/// The command line of a script that returns `expression`.
fn eval(expression: &str) -> String {
    format!("eval \"return {expression}\" 0")
}

#[test]
fn commands_need_their_right_and_access_to_their_keys() {
    for (rules, command, expected) in [
        ("", "ping", true),
        ("-@all -ping", "client setname a", true),
        ("", "client list", false),
        ("~*", "get a", false),
        ("+get", "get a", false),
        ("+get ~a", "get a", true),
        ("+get ~a", "get ab", false),
        ("+get ~ab*", "get a", false),
        ("+@all -@string ~*", "get a", false),
        ("+@all -@string +get ~*", "get a", true),
        ("+@all %W~a*", "set a 1", true),
        ("+@all %W~a*", "set a 1 GET", false),
        ("+@all %W~a*", "set a 1 ifeq 0", false),
        ("+@all %W~a*", "incr a", false),
        ("+@all %W~a* %R~*", "incr a", true),
        ("+@all %W~a*", "zadd a incr 0 m", false),
        ("+@all ~a*", "mset a1 1 b 2", false),
        ("+@all ~a* %R~b", "copy b a", true),
        ("+@all ~a* %R~b", "copy a b", false),
        ("+@all ~a* %R~b", "rename b a", false),
        ("+@all ~a* %W~b", "zunionstore b 2 a1 a2", true),
        ("+@all ~a* %W~b", "zunionstore a 2 a1 b", false),
        ("+@all ~a*", "bitop and a1 a2 b", false),
        ("+@all ~a*", "sort a store b", false),
        ("+@all ~a*", "sort_ro a by nosort get b*", false),
        ("+@all ~a*", "sort a by nosort get #", true),
        ("+@all ~a*", "georadius a 0 0 1 m storedist b", false),
        ("+@all ~a*", "xread count 1 streams a b 0 0", false),
        ("+@all ~a*", "eval x 1 b", false),
        ("+@all ~a*", "spublish b 1", true),
        ("+@all ~a* %R~*", "flushall", false),
        ("+@all ~a*", "function flush", false),
        ("+@all +@admin ~a*", "monitor", false),
        ("+config", "config get a", true),
        ("+config -config|set", "config set a 1", false),
    ] {
        assert_eq!(allows(rules, command), expected, "{rules}: {command}");
    }
}

#[test]
fn only_their_own_category_or_name_grants_privileged_commands() {
    let ordinary = CATEGORIES
        .iter()
        .filter(|name| !["admin", "operate"].contains(name));
    let rules = ordinary.fold("~* +@all".to_owned(), |rules, name| rules + " +@" + name);
    let ordinary = rights(&rules);
    for spec in table::all().iter().filter(|spec| spec.has(Flag::Admin)) {
        assert!(ordinary.check_command(spec, &[]).is_err(), "{}", spec.name);
    }
    for action in [
        Action::Members,
        Action::Backup,
        Action::SetUser,
        Action::Certs,
    ] {
        assert!(!ordinary.allow(action), "{action:?}");
    }
    assert!(ordinary.allow(Action::Metrics) && ordinary.allow(Action::Status));
    assert!(!rights("+@admin -@dangerous +@dangerous").allow(Action::SetUser));
    assert!(rights(&format!("{rules} +@admin +@operate")).are_all());
}

#[test]
fn rules_that_cannot_be_checked_are_refused() {
    for (rule, expected) in [
        ("~a*b", RuleError::Pattern),
        ("~a?", RuleError::Pattern),
        ("~[ab]*", RuleError::Pattern),
        ("~a\\", RuleError::Pattern),
        ("%X~a", RuleError::Syntax),
        ("+@unknown", RuleError::Unknown),
        ("+get|a", RuleError::Unknown),
        ("+kelp.stage", RuleError::Unknown),
        ("+", RuleError::Unknown),
        ("(+get ~a)", RuleError::Selector),
        ("", RuleError::Syntax),
    ] {
        let applied = Rights::none("u").apply(rule.as_bytes());
        assert_eq!(applied, Err(expected), "{rule}");
    }
    let mut many = Rights::none("u");
    let mut added = (0..=KEY_RULES_MAX).map(|key| many.apply(format!("~{key}").as_bytes()));
    assert_eq!(added.position(|added| added.is_err()), Some(KEY_RULES_MAX));
}

#[test]
fn scripts_and_listings_have_the_rights_of_their_caller() {
    let check = |line: &str, start: &str| {
        let reply = reply("+@all -del ~a", line);
        assert!(reply.starts_with(start), "{line}: {reply}");
    };
    let failure = |reason| format!("-ERR ACL failure in script: {reason}");
    check(&eval("redis.call('get', 'a')"), "$1 1 ");
    check(&eval("redis.call('get', 'b')"), &failure("No perm"));
    check(&eval("redis.call('del', 'a')"), &failure("User u"));
    check(&eval("redis.acl_check_cmd('get', 'a')"), ":1 ");
    check(&eval("redis.acl_check_cmd('get', 'b')"), "$-1 ");
    check(&eval("redis.acl_check_cmd('get')"), "-ERR Wrong number");
    check(
        &eval("redis.acl_check_cmd('hello')"),
        "-ERR redis.acl_check",
    );
    check(&eval("redis.call('keys', '*')"), "*1 $1 a ");
    check("scan 0", "*2 $1 0 *1 $1 a ");
    check("dbsize", ":1 ");
    check("randomkey", "$1 a ");
    check("get b", "-NOPERM No permissions to access a key");
    check("kelp.configure maxmemory 1", "-NOPERM");
    check("kelp.stage x copy b a", "-NOPERM");
}

/// A line may be added for a new command. Changing one needs a new feature version.
#[test]
fn the_rights_of_data_commands_are_as_recorded() {
    let mut text = String::new();
    let rows = table::all().iter().filter(|spec| {
        matches!(spec.handler, Handler::Data(_)) && !spec.describes_table() || spec.name == "wait"
    });
    for spec in rows {
        let (categories, keys) = (spec.categories().join(" "), spec.command().key_use);
        let free = if is_free(spec) { " free" } else { "" };
        writeln!(text, "{}: {categories}; {keys:?}{free}", spec.name).unwrap();
    }
    for action in Action::ALL {
        let categories = action.own_categories().join(" ");
        writeln!(text, "{}: {categories}", action.name()).unwrap();
    }
    assert_golden("testdata/rights.txt", &text);
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop::sample::select(&b"\0a*\\ \xff"[..]), 0..3)
}

fn rule() -> impl Strategy<Value = String> {
    let names = "@all @read @write @admin @dangerous @operate get config config|set kelp.scan \
                 select @keyspace";
    let names: Vec<_> = names.split(' ').collect();
    let command = ("[+-]", prop::sample::select(names)).prop_map(|(sign, name)| sign + name);
    let keys = (1..4_u8, key(), any::<bool>()).prop_map(|(access, key, is_prefix)| KeyRule {
        access: KeyAccess::from_number(access).unwrap(),
        key: key.into(),
        is_prefix,
    });
    let scope = "resetchannels|allchannels|resetdbs|alldbs|&[ab*]{0,2}|db=[0-3](,[0-3])?";
    prop_oneof![3 => command, 2 => keys.prop_map(|rule| rule.to_string()), 1 => scope]
}

proptest! {
    #[test]
    fn any_bytes_are_a_rule_or_an_error(sign in "[~%+(&-]?|db=", rest in any::<Vec<u8>>()) {
        let mut rights = Rights::none("u");
        if rights.apply(&[sign.as_bytes(), &rest].concat()).is_err() {
            prop_assert_eq!(rights, Rights::none("u"));
        }
    }

    #[test]
    fn the_description_and_the_stored_form_give_the_same_rights(
        rules in prop::collection::vec(rule(), 0..8),
    ) {
        let own = rights(&rules.join(" "));
        prop_assert_eq!(&rights(&own.to_string()), &own);
        let stored = Rights::from_rules("u", own.command_rules().to_vec(), own.key_rules().to_vec());
        prop_assert_eq!(stored.unwrap().with_scope_rules(&own.scope_rules()), Ok(own));
    }

    #[test]
    fn a_range_is_allowed_only_if_each_of_its_keys_is(
        rules in prop::collection::vec(rule(), 0..8),
        (start, end, inner) in (key(), prop::option::of(key()), key()),
    ) {
        let own = rights(&format!("{} +@all", rules.join(" ")));
        let range = (&start[..], end.as_deref());
        let is_inside = start <= inner && end.as_ref().is_none_or(|end| inner < *end);
        if is_inside && own.check_range(Action::Scan, range, KeyAccess::Read).is_ok() {
            prop_assert!(own.allow_key(&inner, KeyAccess::Read));
        }
        let is_listed = own.readable_ranges().iter().any(|(first, after)| {
            first[..] <= inner[..] && after.as_ref().is_none_or(|after| inner[..] < after[..])
        });
        prop_assert_eq!(is_listed, own.allow_key(&inner, KeyAccess::Read));
    }
}

#[test]
fn the_quick_check_allows_nothing_that_the_full_check_refuses() {
    for rules in [
        "+@all ~a",
        "+@all %R~a",
        "+@all %W~a",
        "+@read ~*",
        "+@all +@admin %R~*",
    ] {
        let own = rights(rules);
        let all = table::all().iter();
        for spec in all.filter(|spec| own.surely_allow(spec, b"a")) {
            let command = split(&format!("{} a by b* get b* store b", spec.name));
            let checked = own.check_command(spec, &command);
            assert_eq!(checked, Ok(()), "{rules}: {}", spec.name);
        }
    }
}
