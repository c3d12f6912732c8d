//! What clients may do after any sequence of changes of the users.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelp_admin::certs::Identity;
use kelp_redis::table;
use kelp_state::ClusterId;
use kelp_state::access::{AccessChange, AccessTable, Credential, Revocation, User, UserId};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::UserEdit;
use super::certificate_users::credential_of;
use super::edit::new_user;
use crate::security::tls::ClientCertificate;

const CLUSTER: ClusterId = ClusterId::new([7; 16]);

const USERS: &[&str] = &["ann", "bob", "eve", "admin", "default", "legacy"];

const GRANTS: &[&str] = &[
    "nopass",
    "cert=a",
    "cert=b",
    "cert=x.example",
    "cert=y.example",
    "+@all",
    "+@admin",
    "+get",
    "~*",
    "~a*",
    "&*",
    "&a*",
    "db=0",
    "~*b",
    "%R~[ab]",
    "(+get ~?)",
    "(+@all ~*b &b db=0)",
    "+select|0",
];

const REMOVALS: &[&str] = &[
    "off",
    "reset",
    "resetpass",
    "!1",
    "!2",
    "resetcerts",
    "nocert=a",
    "nocert=b",
    "nocert=x.example",
    "nocert=y.example",
    "resetkeys",
    "resetchannels",
    "resetdbs",
    "-@all",
    "-@admin",
    "-@write",
    "-get",
    "-select",
    "-client",
    "-@connection",
    "-auth",
    "clearselectors",
];

/// The last one needs only a user.
const PROBES: &[&str] = &[
    "get a",
    "get b",
    "set b v",
    "publish a m",
    "publish b m",
    "select 1",
    "client id",
    "client list",
    "acl setuser eve",
    "ping",
];

#[derive(Clone, Debug)]
enum Change {
    /// Also turns the user on, and adds a password if the flag is set.
    Grant(&'static str, Vec<&'static str>, bool),
    Open,
    Remove(&'static str, &'static str),
    Delete(&'static str),
    Revoke(u8),
    Close,
}

fn any_change() -> impl Strategy<Value = Change> {
    prop_oneof![
        8 => (select(USERS), subsequence(GRANTS, 1..6), any::<bool>())
            .prop_map(|(user, rules, has_password)| Change::Grant(user, rules, has_password)),
        1 => Just(Change::Open),
        8 => (select(USERS), select(REMOVALS)).prop_map(|(user, rule)| Change::Remove(user, rule)),
        3 => select(USERS).prop_map(Change::Delete),
        1 => (1..13_u8).prop_map(Change::Revoke),
        1 => Just(Change::Close),
    ]
}

/// Makes a change as a node and apply do. A refused one changes nothing.
fn execute(table: &mut AccessTable, change: &Change) {
    let edited = |name: &str, rules: &[&str], has_password| {
        let mut edit = UserEdit::parse(name.as_bytes(), rules).unwrap();
        if has_password {
            edit.add_generated("secret");
        }
        let known = table.user(name);
        let mut user = known.map_or_else(|| new_user(name), |user| User::clone(user));
        edit.apply(&mut user, &[]).ok()?;
        Some(AccessChange::SetUser(user))
    };
    let change = match change {
        Change::Grant(user, rules, has_password) => {
            edited(user, &[&["on"], &rules[..]].concat(), *has_password)
        }
        Change::Open => Some(AccessChange::Disable),
        Change::Remove(user, rule) => edited(user, &[rule], false),
        Change::Delete(user) => Some(AccessChange::DeleteUsers(vec![(*user).to_owned()])),
        Change::Revoke(serial) => Some(AccessChange::Revoke(Revocation {
            serial: vec![*serial].into(),
            not_after: u64::MAX,
        })),
        Change::Close => Some(AccessChange::Enable),
    };
    if let Some(change) =
        change.filter(|own| table.check(own, 0, kelp_redis::Rules::NEWEST).is_ok())
    {
        table.change(change, 0, kelp_redis::Rules::NEWEST);
    }
}

/// Certificates of the cluster's CA and of another one, with each combination of two whole names.
fn certificates() -> Vec<ClientCertificate> {
    let client = |name: &str| Identity::Client(CLUSTER, name.to_owned());
    let mut all = Vec::new();
    for identity in [client("a"), client("b"), Identity::Foreign] {
        for names in ["", "x.example", "y.example", "x.example y.example"] {
            all.push(ClientCertificate {
                identity: identity.clone(),
                names: names.split_whitespace().map(str::to_owned).collect(),
                serial: vec![u8::try_from(all.len() + 1).unwrap()],
            });
        }
    }
    all
}

/// Each client with each probe that it may run. `logins` are credentials that it got earlier, as
/// an open connection or a write in flight has them.
fn allowed(table: &AccessTable, logins: &[Credential]) -> BTreeSet<(String, &'static str)> {
    let connecting = certificates().into_iter().filter_map(|certificate| {
        let credential = credential_of(&certificate, CLUSTER, table)?;
        Some((format!("{certificate:?}"), credential))
    });
    let connected = logins.iter().map(|own| (format!("{own:?}"), *own));
    let mut allowed = BTreeSet::new();
    for (client, credential) in connecting.chain(connected) {
        let Some(user) = table.user_of(&credential) else {
            continue;
        };
        for probe in PROBES {
            let words: Vec<_> = probe.split(' ').map(Bytes::from).collect();
            let spec = table::resolve(&words).unwrap();
            if user.rights.check_in(0, spec, &words).is_ok() {
                allowed.insert((client.clone(), *probe));
            }
        }
    }
    allowed
}

fn logins(table: &AccessTable) -> Vec<Credential> {
    let with_password =
        |user: UserId| (0..3).map(move |password| Credential::Password { user, password });
    let passwords = table.users().flat_map(|user| with_password(user.id));
    let certificates = certificates().into_iter();
    let certificates = certificates.filter_map(|own| credential_of(&own, CLUSTER, table));
    let all = passwords.chain(certificates);
    all.chain([Credential::Anonymous]).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_removal_gives_a_client_a_right(changes in prop::collection::vec(any_change(), 1..24)) {
        let mut table = AccessTable::default();
        for change in &changes {
            let earlier = table.clone();
            execute(&mut table, change);
            if !matches!(change, Change::Grant(..) | Change::Open) {
                let logins = logins(&earlier);
                let (before, after) = (allowed(&earlier, &logins), allowed(&table, &logins));
                let gained: Vec<_> = after.difference(&before).collect();
                prop_assert!(gained.is_empty(), "{change:?} gives {gained:?}");
            }
        }
    }
}

#[test]
fn the_error_about_a_selector_shows_no_password() {
    let error = |rules: &[&str]| UserEdit::parse(b"ann", rules).err().unwrap();
    assert_eq!(
        error(&["(+get", ">secret", "secret)"]),
        "Error in ACL SETUSER modifier '(+get ... ...)': Syntax error"
    );
    assert_eq!(
        error(&["(+get >secret", ">secret"]),
        "Unmatched parenthesis in acl selector starting at '(+get'."
    );
}
