//! The rights that roles, prefixes and keys give.

use std::os::unix::ffi::OsStringExt;

use kelp_redis::acl::{Action, Rights};
use proptest::prelude::*;

use super::*;

fn of_roles(roles: &[Role]) -> RightsArgs {
    RightsArgs {
        roles: roles.to_vec(),
        ..RightsArgs::default()
    }
}

/// The rights of a former administrator with some limits, after these flags.
fn rights(args: &RightsArgs) -> Rights {
    let mut rights = Rights::all("ann");
    for limit in ["-select", "db=1", "resetchannels", "(+@all ~*)"] {
        rights.apply(limit.as_bytes()).unwrap();
    }
    for rule in args.resets().into_iter().chain(args.rules().unwrap()) {
        rights.apply(rule.as_bytes()).unwrap();
    }
    rights
}

#[test]
fn each_role_replaces_the_rights_with_its_own() {
    use Action::{Backup, Get, Members, Metrics, Set, SetUser, Status};
    let all = [Get, Set, Status, Metrics, Members, Backup, SetUser];
    for (role, expected) in [
        (Role::Read, &[Get][..]),
        (Role::Write, &[Get, Set]),
        (Role::Metrics, &[Status, Metrics]),
        (Role::Operate, &[Status, Members, Backup]),
        (Role::Backup, &[Backup]),
        (Role::Admin, &all),
    ] {
        let rights = rights(&of_roles(&[role]));
        let allowed = all.into_iter().filter(|action| rights.allow(*action));
        assert_eq!(allowed.collect::<Vec<_>>(), expected, "{role:?}");
        let writes = rights.root().allow_all_keys(KeyAccess::Write);
        assert_eq!(writes, expected.contains(&Set), "{role:?}");
        assert_eq!(
            rights.allow_channel(b"c"),
            expected.contains(&Get),
            "{role:?}"
        );
        assert!(rights.root().allow_all_databases() && rights.check_named_database(1).is_ok());
    }
}

#[test]
fn no_role_takes_a_right_of_another() {
    let roles = Role::value_variants();
    for (first, second) in roles
        .iter()
        .flat_map(|own| roles.iter().map(move |other| (*own, *other)))
    {
        let (alone, both) = (
            rights(&of_roles(&[first])),
            rights(&of_roles(&[first, second])),
        );
        for action in Action::ALL {
            assert!(both.allow(*action) || !alone.allow(*action), "{both}");
        }
        for spec in kelp_redis::table::all()
            .iter()
            .filter(|spec| spec.name.contains("publish"))
        {
            let allows = |rights: &Rights| rights.check_command(spec, &[]).is_ok();
            assert!(allows(&both) || !allows(&alone), "{both}");
        }
    }
}

#[test]
fn passwords_and_limits_without_effect_are_refused() {
    let hash = format!("!{}", "0".repeat(64));
    for raw in [">secret", "on <secret", "#secret", &hash] {
        let args = RightsArgs {
            raw: vec![raw.to_owned()],
            ..RightsArgs::default()
        };
        let message = args.rules().unwrap_err().message;
        assert!(message.starts_with("--rules takes no password"), "{raw}");
    }
    for (role, prefix) in [
        (Role::Admin, "a"),
        (Role::Backup, "a"),
        (Role::Metrics, "a"),
        (Role::Read, ""),
    ] {
        let args = RightsArgs {
            prefixes: vec![prefix.into()],
            ..of_roles(&[role])
        };
        assert!(args.rules().is_err(), "{role:?}");
    }
}

#[test]
fn channels_and_databases_replace_the_former_ones() {
    let limited = |role| RightsArgs {
        channels: vec!["a:*".into(), "b".into()],
        databases: vec![2, 0],
        ..of_roles(&[role])
    };
    let expected = ["resetchannels", "&a:*", "&b", "db=0,2"];
    assert_eq!(rights(&limited(Role::Write)).root().scope_rules(), expected);
    assert!(limited(Role::Backup).rules().is_err());
}

#[test]
fn a_limit_on_keys_also_limits_the_channels() {
    let limited = |prefixes: &[&str], channels: &[&str]| {
        rights(&RightsArgs {
            prefixes: prefixes.iter().map(OsString::from).collect(),
            keys: vec!["k".into()],
            channels: channels.iter().copied().map(str::to_owned).collect(),
            ..of_roles(&[Role::Write])
        })
    };
    let rules = |prefixes, channels| limited(prefixes, channels).root().channel_rules().unwrap();
    assert_eq!(rules(&["a:", "b c", "d"], &[]), ["&a:*", "&d*"]);
    assert_eq!(rules(&["a:"], &["news"]), ["&news"]);
    assert_eq!(rules(&[], &[]).len(), 0);
    let special = limited(&[r"*?[a]\"], &[]);
    assert!(special.allow_channel(br"*?[a]\1") && !special.allow_channel(br"xya\1"));
}

proptest! {
    #[test]
    fn any_bytes_are_a_key_and_never_a_pattern(
        key in prop_oneof![
            prop::collection::vec(any::<u8>(), 1..12),
            r"[*?\[\\x4 ]{1,6}".prop_map(String::into_bytes),
        ],
    ) {
        let args = RightsArgs {
            keys: vec![OsString::from_vec(key.clone())],
            ..of_roles(&[Role::Read])
        };
        let expected = KeyRule { access: KeyAccess::Read, key: key.into(), pattern: KeyPattern::Single };
        prop_assert_eq!(rights(&args).root().key_rules().to_vec(), [expected]);
    }
}
