//! Rules, their descriptions, and the checks that follow from them.

mod patterns;
mod restrictions;
mod selectors;

use std::collections::BTreeSet;
use std::fmt::Write;

use kelp_wire::RespVersion;
use proptest::prelude::*;

use super::*;
use crate::Request;
use crate::command::Command;
use crate::table::{self, Flag, Handler};
use crate::testing::{Server, assert_golden, split};

/// The selectors come after the other rules.
fn rights(rules: &str) -> Rights {
    let (root, added) = rules.split_at(rules.find('(').unwrap_or(rules.len()));
    let mut rights = Rights::none("u");
    for rule in root.split_whitespace().chain(added.split_inclusive(')')) {
        rights.apply(rule.trim().as_bytes()).unwrap();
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
        ("+@all", "config get a", true),
        ("+@all -@admin", "config get a", false),
        ("+@all -@dangerous", "client list", false),
        ("+@slow", "config get a", false),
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
    let privileged = table::all().iter().filter(|spec| spec.has(Flag::Admin));
    let granted = privileged.filter(|spec| ordinary.check_command(spec, &[]).is_ok());
    let granted: BTreeSet<_> = granted.map(|spec| spec.name).collect();
    assert_eq!(granted, ["client|list", "config|get"].into());
    for action in [
        Action::Members,
        Action::Backup,
        Action::SetUser,
        Action::Certs,
        Action::ListClients,
    ] {
        assert!(!ordinary.allow(action), "{action:?}");
    }
    assert!(ordinary.allow(Action::Metrics) && ordinary.allow(Action::Status));
    assert!(!rights("+@admin -@dangerous +@dangerous").allow(Action::SetUser));
    assert!(rights(&format!("{rules} +@admin +@operate")).are_all());
}

#[test]
fn invalid_rules_are_refused() {
    for (rule, expected) in [
        ("%X~a", RuleError::Syntax),
        ("+@unknown", RuleError::Unknown),
        ("-get|a", RuleError::Unknown),
        ("+get|", RuleError::Unknown),
        ("+config|get|a", RuleError::Unknown),
        ("+json.a b", RuleError::Unknown),
        ("+kelp.stage", RuleError::Unknown),
        ("+", RuleError::Unknown),
        ("(+get", RuleError::Syntax),
        ("((+get))", RuleError::Syntax),
        ("(on)", RuleError::Syntax),
        ("(clearselectors)", RuleError::Syntax),
        ("(~'a')", RuleError::Quote),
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
                 select @keyspace @fast @connection quit debug";
    let names: Vec<_> = names.split(' ').collect();
    let command = ("[+-]", prop::sample::select(names)).prop_map(|(sign, name)| sign + name);
    let keys = (1..4_u8, key(), 0..2_u8).prop_map(|(access, key, pattern)| KeyRule {
        access: KeyAccess::from_number(access).unwrap(),
        key: key.into(),
        pattern: KeyPattern::from_number(pattern).unwrap(),
    });
    let scope = "resetchannels|allchannels|resetdbs|alldbs|&[ab*]{0,2}|db=[0-3](,[0-3])?";
    let glob = r"(%[RW])?~([a*?\\x]|\[\^?a\]|\\x(00|2a|ff)|é){0,4}";
    let first = r"\+select\|[01]|\+get\|a";
    let keys = keys.prop_map(|rule| rule.to_string());
    prop_oneof![6 => command, 3 => keys, 3 => glob, 2 => scope, 1 => first]
}

/// The rules of a user, with up to two selectors.
fn line() -> impl Strategy<Value = String> {
    let rules = || prop::collection::vec(rule(), 0..8).prop_map(|rules| rules.join(" "));
    let selectors = prop::collection::vec(rules().prop_map(|rules| format!(" ({rules})")), 0..3);
    (rules(), selectors).prop_map(|(root, selectors)| root + &selectors.concat())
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
    fn the_description_and_the_stored_form_give_the_same_rights(line in line()) {
        let own = rights(&line);
        prop_assert_eq!(&rights(&own.to_string()), &own);
        let added = own.added_selectors().iter().map(Selector::to_stored).collect();
        prop_assert_eq!(Rights::from_stored("u", own.root().to_stored(), added), Ok(own));
    }

    #[test]
    fn a_range_is_allowed_only_if_each_of_its_keys_is(
        line in line(),
        (start, end, inner) in (key(), prop::option::of(key()), key()),
    ) {
        let own = rights(&format!("+@all {}", line.replace('(', "(+@all ")));
        let range = (&start[..], end.as_deref());
        let is_inside = start <= inner && end.as_ref().is_none_or(|end| inner < *end);
        if is_inside && own.check_range(Action::Scan, 0, range, KeyAccess::Read).is_ok() {
            prop_assert_eq!(own.check_key(Action::Scan, 0, &inner, KeyAccess::Read), Ok(()));
        }
        let readable = own.readable_keys(0);
        let is_listed = readable.filter.passes(&inner) && readable.ranges.iter().any(|(first, after)| {
            first[..] <= inner[..] && after.as_ref().is_none_or(|after| inner[..] < after[..])
        });
        let reads = |own: &Selector| own.allow_database(0) && own.allow_key(&inner, KeyAccess::Read);
        prop_assert_eq!(is_listed, own.selectors().any(reads));
    }

    #[test]
    fn the_advised_rules_allow_a_refused_command(
        line in line(),
        command in prop::sample::select(&[
            "get a*", "copy a b db 3", "select 2", "sort a by b*", "flushall", "publish a[ m",
            "psubscribe a*", "config set a 1", "kelp.once i set b 1", "kelp.range a b",
        ][..]),
    ) {
        let (mut own, words) = (rights(&line), split(command));
        let command = Command::resolve(&words).unwrap();
        let rules = advice(&own, |own| own.check_in(0, command, &words));
        prop_assert_eq!(rules.is_empty(), own.check_in(0, command, &words).is_ok());
        for rule in rules {
            own.apply(rule.as_bytes()).unwrap();
        }
        prop_assert_eq!(own.check_in(0, command, &words), Ok(()));
    }
}

fn advice(own: &Rights, check: impl Fn(&Rights) -> Result<(), MissingRight>) -> Vec<String> {
    own.advised(check)
        .err()
        .map_or_default(|refusal| refusal.rules)
}

#[test]
fn the_advice_for_a_range_names_its_prefix() {
    let own = rights("+@all ~a");
    for (start, end, expected) in [
        ("b:", Some("b;"), "%R~b:*"),
        ("b:5", Some("b;"), "%R~b:*"),
        ("b:1", Some("b:7"), "%R~b:*"),
        ("b", Some("b:"), "%R~b*"),
        ("b", Some("d"), "%R~*"),
        ("b", None, "%R~*"),
    ] {
        let range = (start.as_bytes(), end.map(str::as_bytes));
        let check = |own: &Rights| own.check_range(Action::Scan, 0, range, KeyAccess::Read);
        assert_eq!(advice(&own, check), [expected], "{start} to {end:?}");
    }
}

#[test]
fn the_refusal_in_a_script_names_all_rules_that_its_command_needs() {
    for (call, expected) in [
        ("'get', 'b'", "key; it needs the rule %R~b "),
        ("'del', 'b'", "command; it needs the rules +del ~b "),
        ("'publish', 'b', 'm'", "channel; it needs the rule &b "),
        ("'select', 2", "database; it needs the rule db=0,2 "),
    ] {
        let script = eval(&format!("redis.call({call})"));
        let reply = reply("+@all -del ~a resetchannels db=0", &script);
        assert!(reply.contains(expected), "{call}: {reply}");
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
        for spec in all.filter(|spec| own.surely_allow_in(0, spec, b"a")) {
            let command = split(&format!("{} a by b* get b* store b", spec.name));
            let checked = own.check_command(spec, &command);
            assert_eq!(checked, Ok(()), "{rules}: {}", spec.name);
        }
    }
}
