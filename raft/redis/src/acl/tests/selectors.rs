//! Selectors: one of them must allow a command with all its keys, channels and databases.

use super::*;
use crate::testing::transaction;

const TWO: &str = "resetchannels (+get +mget ~a) (+set +mget +publish ~b &c)";

#[test]
fn a_command_must_pass_one_selector_as_a_whole() {
    for (rules, database, command, expected) in [
        (TWO, 0, "get a", true),
        (TWO, 0, "get b", false),
        (TWO, 0, "set a 1", false),
        (TWO, 0, "mget b", true),
        (TWO, 0, "mget a b", false),
        (TWO, 0, "publish c m", true),
        (TWO, 0, "publish d m", false),
        ("(+publish)", 0, "publish c m", false),
        ("+sort ~a (%R~*)", 0, "sort a by b*", false),
        ("-select (+get ~*)", 0, "select 1", false),
        ("-select (+@all -@connection)", 0, "select 1", false),
        ("-select (+select|1)", 0, "select 1", true),
        ("(+@all ~*)", 0, "acl setuser a", false),
        ("+get ~a (+get ~b db=1)", 0, "get b", false),
        ("+get ~a (+get ~b db=1)", 1, "get b", true),
        ("+kelp.once (+set ~b)", 0, "kelp.once i set b 1", true),
        ("+kelp.once ~a (+set ~b)", 0, "kelp.once i set a 1", false),
        ("(+set ~b)", 0, "kelp.once i set b 1", false),
    ] {
        let (own, words) = (rights(rules), split(command));
        let checked = own.check_in(database, table::resolve(&words).unwrap(), &words);
        assert_eq!(checked.is_ok(), expected, "{rules}: {command}");
        let request = Request::command(words, RespVersion::V2);
        assert_eq!(own.check_request_in(database, &request), checked);
    }
}

#[test]
fn each_command_of_a_transaction_or_script_may_pass_another_selector() {
    let request = transaction(vec![split("get a"), split("set b 1")]);
    assert_eq!(rights(TWO).check_request_in(0, &request), Ok(()));
    let rules = format!("+eval {TWO}");
    let script = eval("redis.call('set', 'b', redis.call('get', 'a'))");
    assert_eq!(reply(&rules, &script), "+OK ");
    let refusal = reply(&rules, &eval("redis.call('get', 'b')"));
    assert!(
        refusal.contains("No permissions to access a key"),
        "{refusal}"
    );
    assert!(reply(&rules, "kelp.configure maxmemory 1").starts_with("-NOPERM"));
    assert!(reply(&rules, "kelp.stage x copy a b").starts_with("-NOPERM"));
}

#[test]
fn an_action_needs_its_keys_and_its_database_in_the_same_selector() {
    let own = rights("+get +kelp.backup ~a (+kelp.scan %R~* db=1)");
    let scan = |database| own.check_range(Action::Scan, database, (b"", None), KeyAccess::Read);
    assert_eq!([scan(0), scan(1)], [Err(MissingRight::Database(0)), Ok(())]);
    assert!(
        own.check_key(Action::Get, 1, b"b", KeyAccess::Read)
            .is_err()
    );
    assert!(own.check_all_keys(Action::Backup, KeyAccess::Read).is_err());
    assert!(own.read_all_keys_in(1) && !own.read_all_keys_in(0));
}

#[test]
fn selectors_are_limited_and_can_be_cleared() {
    let mut own = rights(&"(+get)".repeat(SELECTORS_MAX));
    assert_eq!(own.apply(b"()"), Err(RuleError::TooMany(SELECTORS_MAX)));
    own.apply(b"CLEARSELECTORS").unwrap();
    assert_eq!(own, Rights::none("u"));
}
