//! Credentials in commands, changes of the table, and audit records.

use std::fmt::Write;

use proptest::prelude::*;

use super::*;
use crate::access::*;
use crate::features::{EXACT_FEATURES, MIGRATION_FEATURES};
use crate::testing::golden;

const APP: Credential = Credential::Password {
    user: UserId(3),
    password: 1,
};

/// A replica that takes one command at a time, and the log of them.
struct Cluster {
    replica: Replica,
    log: Vec<Bytes>,
}

impl Cluster {
    fn at(version: u32) -> Self {
        let mut cluster = Self {
            replica: Replica::new(),
            log: Vec::new(),
        };
        cluster.run(Credential::Anonymous, &raise(version).command(0));
        cluster
    }

    /// With the user of [`APP`], who may use the keys that start with `a`.
    fn with_app() -> Self {
        let mut cluster = Self::at(first_with(Rules::has_access));
        let status = cluster.change(set_user("app", "+@all ~a*"));
        assert_eq!(status, ReplyStatus::Ok);
        cluster
    }

    fn reply(&mut self, credential: Credential, command: &Command) -> CommandReply {
        let mut encoded = BytesMut::new();
        command.encode_into(&mut encoded);
        credential.attach(&mut encoded, 0);
        let command = Command::decode(&encoded.freeze()).unwrap();
        let batch = self.replica.next_index() + 1;
        let own = sub_batch(id(1, 1, batch), batch, &[command]);
        self.log.push(entry(1_000, vec![own]));
        let mut outcome = self.replica.apply(self.log.last().unwrap()).outcome;
        executed(outcome.sub_batches.remove(0)).remove(0)
    }

    fn run(&mut self, credential: Credential, command: &Command) -> ReplyStatus {
        self.reply(credential, command).status
    }

    #[track_caller]
    fn check(&mut self, credential: Credential, command: &Command, expected: ReplyStatus) {
        assert_eq!(self.run(credential, command), expected, "{command:?}");
    }

    fn change(&mut self, change: AccessChange) -> ReplyStatus {
        let revision = self.replica.applier.access().revision();
        let status = self.run(Credential::Node, &access(Some(revision), change));
        self.replica.restart();
        status
    }
}

fn access(expected: Option<u64>, change: AccessChange) -> Command {
    let command = AccessCommand {
        expected,
        source: "10.0.0.1:5".into(),
        description: "a change".into(),
        change,
    };
    let command = command.encode();
    Operation::Access { command }.command(0)
}

/// A semicolon separates the rules within a selector.
fn user(name: &str, rules: &str) -> User {
    let mut user = User::new(name);
    for rule in rules.split_whitespace() {
        Arc::make_mut(&mut user.rights)
            .apply(rule.replace(';', " ").as_bytes())
            .unwrap();
    }
    user.is_on = true;
    user.passwords.push(Password {
        number: 1,
        kind: PasswordKind::Generated,
        hash: [7; 32],
    });
    user.certificates.push(name.to_owned());
    user
}

fn set_user(name: &str, rules: &str) -> AccessChange {
    AccessChange::SetUser(user(name, rules))
}

fn certificate(name: &str, serial: u8, is_of_cluster: bool) -> Credential {
    Credential::Certificate {
        name: CertificateId::of(name),
        serial: SerialId::of(&[serial]),
        is_of_cluster,
    }
}

fn revoke(serial: u8, not_after: u64) -> AccessChange {
    let serial = Bytes::from(vec![0, serial]);
    AccessChange::Revoke(Revocation { serial, not_after })
}

fn redis_command(line: &str) -> Command {
    redis(line).command(0)
}

#[test]
fn rules_of_release_0_3_wait_for_its_feature_version() {
    let mut cluster = Cluster::at(first_with(Rules::has_access));
    let scoped = || set_user("app", "+@all ~* &a:* db=1");
    assert_eq!(cluster.change(scoped()), ReplyStatus::Malformed);
    let unscoped = set_user("app", "+@all ~* -select");
    assert_eq!(cluster.change(unscoped), ReplyStatus::Ok);
    let select = redis_command("select 1");
    cluster.check(APP, &select, ReplyStatus::Ok);

    let raise = raise(first_with(Rules::has_scoped_users)).command(0);
    cluster.run(Credential::Anonymous, &raise);
    cluster.check(APP, &select, ReplyStatus::Forbidden);
    assert_eq!(cluster.change(scoped()), ReplyStatus::Ok);
    let delete = remove("k");
    for (command, expected) in [
        (delete.command(0), ReplyStatus::Forbidden),
        (delete.command(1), ReplyStatus::NotFound),
        (Operation::OpenSession.command(0), ReplyStatus::Ok),
        (redis_command("del k"), ReplyStatus::Forbidden),
        (redis_command("publish b:1 m"), ReplyStatus::Forbidden),
        (redis_command("publish a:1 m"), ReplyStatus::Ok),
    ] {
        cluster.check(APP, &command, expected);
    }
}

#[test]
fn a_user_with_channels_and_databases_has_its_golden_encoding() {
    let scoped = user("app", "+@all -select ~a* &a:* &b db=1,200");
    // The value of its row after its length, as the fuzzer takes its seeds.
    let seed = golden::join([[&[1], &scoped.encode()[..]].concat()]);
    golden::check("state_scoped_user.bin", &seed);
    assert_eq!(User::decode(&scoped.encode()).unwrap(), scoped);
    // Release 0.2.0 refuses any bytes after a user.
    let empty_list = [&user("app", "").encode()[..], &[0, 0]].concat();
    assert!(User::decode(&empty_list).is_err());
}

#[test]
fn globs_selectors_and_first_arguments_need_feature_version_23() {
    for rules in ["+del ~*k", "(+del;~k)", "+del|k ~*"] {
        let mut cluster = Cluster::at(EXACT_FEATURES);
        assert_eq!(
            cluster.change(set_user("app", rules)),
            ReplyStatus::Malformed
        );
        cluster.run(Credential::Anonymous, &raise(MIGRATION_FEATURES).command(0));
        assert_eq!(cluster.change(set_user("app", rules)), ReplyStatus::Ok);
        for (command, expected) in [
            (remove("k").command(0), ReplyStatus::NotFound),
            (remove("j").command(0), ReplyStatus::Forbidden),
            (redis_command("del k"), ReplyStatus::Ok),
            (redis_command("del j"), ReplyStatus::Forbidden),
        ] {
            cluster.check(APP, &command, expected);
        }
    }
}

#[test]
fn a_user_with_globs_and_selectors_has_its_golden_encoding() {
    let own = user("app", "+get +select|1 %R~*:[ab] (+set;~a?;&b;db=1) (&*)");
    let seed = golden::join([[&[1], &own.encode()[..]].concat()]);
    golden::check("state_user_with_selectors.bin", &seed);
    assert_eq!(User::decode(&own.encode()).unwrap(), own);
    let empty_list = [&user("app", "db=1").encode()[..], &[0, 0]].concat();
    assert!(User::decode(&empty_list).is_err());
}

#[test]
fn a_command_is_checked_on_the_table_at_its_place_in_the_log() {
    let app = || user("app", "+@all ~a*");
    let changes = [
        set_user("app", "+@all ~b*"),
        set_user("app", "+@read ~a*"),
        AccessChange::SetUser(User {
            is_on: false,
            ..app()
        }),
        AccessChange::SetUser(User {
            passwords: Vec::new(),
            ..app()
        }),
        AccessChange::DeleteUsers(vec!["app".into()]),
    ];
    for change in changes {
        let mut cluster = Cluster::with_app();
        for command in [put(b"a", b"1"), redis_command("sadd a2 m")] {
            cluster.check(APP, &command, ReplyStatus::Ok);
        }
        assert_eq!(cluster.change(change.clone()), ReplyStatus::Ok);
        for command in [put(b"a", b"2"), delete(b"a"), redis_command("del a")] {
            let status = cluster.run(APP, &command);
            assert_eq!(status, ReplyStatus::Forbidden, "{change:?}");
        }
        assert_eq!(cluster.replica.value(b"a").unwrap(), "1");
    }
}

#[test]
fn a_new_user_of_an_old_name_inherits_no_connection() {
    let mut cluster = Cluster::with_app();
    cluster.change(AccessChange::DeleteUsers(vec!["app".into()]));
    cluster.change(set_user("app", "+@all ~*"));
    cluster.check(APP, &put(b"a", b"1"), ReplyStatus::Forbidden);
}

#[test]
fn a_removed_certificate_name_has_no_user_until_it_is_given_again() {
    let (app, write) = (certificate("app", 1, true), put(b"b", b"1"));
    let without_certificate = AccessChange::SetUser(User {
        certificates: Vec::new(),
        ..user("app", "+@all ~a*")
    });
    let of_legacy = AccessChange::SetUser(User {
        certificates: vec!["app".to_owned()],
        ..User::clone(AccessTable::default().user("legacy").unwrap())
    });
    for (removal, grant) in [
        (AccessChange::DeleteUsers(vec!["app".into()]), of_legacy),
        (without_certificate, set_user("app", "+@all ~b*")),
    ] {
        // An older binary executes the same entries.
        let mut older = Cluster::with_app();
        older.change(removal.clone());
        older.check(app, &write, ReplyStatus::Ok);

        let mut cluster = Cluster::at(EXACT_FEATURES);
        cluster.change(set_user("app", "+@all ~a*"));
        for change in [removal, AccessChange::Enable, AccessChange::Disable] {
            assert_eq!(cluster.change(change), ReplyStatus::Ok);
            cluster.check(app, &write, ReplyStatus::Forbidden);
        }
        cluster.check(certificate("other", 2, true), &write, ReplyStatus::Ok);
        assert_eq!(cluster.change(grant), ReplyStatus::Ok);
        cluster.check(app, &write, ReplyStatus::Ok);
        let table = cluster.replica.applier.access();
        assert!(!table.is_removed_certificate("app"));
        assert_eq!(table.user("legacy").unwrap().certificates.len(), 0);
    }
}

#[test]
fn a_removed_certificate_name_has_its_golden_row() {
    let mut cluster = Cluster::at(EXACT_FEATURES);
    cluster.change(set_user("app", ""));
    cluster.change(AccessChange::DeleteUsers(vec!["app".into()]));
    let (first, end) = users_range();
    let mut text = String::new();
    for (key, value) in &cluster.replica.dump() {
        if (&first..&end).contains(&key) {
            writeln!(text, "{key:x} {value:x}").unwrap();
        }
    }
    golden::check_text("state_removed_certificate.txt", &text);
}

#[test]
fn the_switch_refuses_clients_that_no_record_names_and_not_the_cluster_itself() {
    let mut cluster = Cluster::with_app();
    let callers = [
        Credential::Anonymous,
        certificate("other", 1, true),
        certificate("other.example", 1, false),
        certificate("app", 1, true),
        certificate("admin", 2, true),
    ];
    let allowed = |cluster: &mut Cluster| {
        callers.map(|caller| cluster.run(caller, &put(b"a", b"1")) == ReplyStatus::Ok)
    };
    assert_eq!(allowed(&mut cluster), [true, true, false, true, true]);
    cluster.change(AccessChange::Enable);
    assert_eq!(allowed(&mut cluster), [false, false, false, true, true]);
    let raise = raise(1).command(0);
    cluster.check(Credential::Anonymous, &raise, ReplyStatus::Ok);
    cluster.change(AccessChange::Disable);
    cluster.change(revoke(1, u64::MAX));
    assert_eq!(allowed(&mut cluster), [true, false, false, false, true]);
}

#[test]
fn a_change_from_an_older_table_or_against_an_invariant_is_not_made() {
    let mut cluster = Cluster::with_app();
    let outdated = access(Some(0), AccessChange::Enable);
    cluster.check(Credential::Node, &outdated, ReplyStatus::ConditionFalse);
    let unbound = access(None, AccessChange::Enable);
    cluster.check(Credential::Node, &unbound, ReplyStatus::Malformed);
    let certificates = vec!["app".into()];
    for change in [
        set_user("admin", "+@all ~*"),
        set_user("legacy", ""),
        AccessChange::DeleteUsers(vec!["app".into(), "default".into()]),
        AccessChange::SetUser(User {
            certificates,
            ..user("other", "")
        }),
    ] {
        let status = cluster.change(change.clone());
        assert_eq!(status, ReplyStatus::OutOfRange, "{change:?}");
    }
    assert_eq!(cluster.replica.applier.access().revision(), 1);
}

#[test]
fn before_the_feature_version_credentials_and_changes_are_unknown() {
    let mut cluster = Cluster::at(last_without(Rules::has_access));
    cluster.check(APP, &put(b"a", b"1"), ReplyStatus::UnknownFlags);
    let enable = access(Some(0), AccessChange::Enable);
    cluster.check(Credential::Anonymous, &enable, ReplyStatus::UnknownOpcode);
    cluster.run(
        Credential::Anonymous,
        &redis_command("eval \"redis.call('flushall')\" 0"),
    );
    assert_eq!(cluster.replica.view().audit_records(0, 9).unwrap(), []);
}

#[test]
fn a_session_serves_only_its_user() {
    let mut cluster = Cluster::with_app();
    let opened = cluster.reply(APP, &Operation::OpenSession.command(0));
    let session = SessionId::new(opened.revision.get());
    let identity = Some(CommandIdentity {
        session,
        sequence: 1,
        floor: 1,
    });
    let command = Command {
        identity,
        ..put(b"a", b"1")
    };
    let first = cluster.reply(APP, &command);
    cluster.replica.restart();
    for other in [Credential::Anonymous, Credential::Node] {
        cluster.check(other, &command, ReplyStatus::SessionExpired);
        let close = Operation::CloseSession { session }.command(0);
        cluster.check(other, &close, ReplyStatus::NotFound);
    }
    // A retry learns what happened, although the right is gone.
    cluster.change(set_user("app", ""));
    assert_eq!(cluster.reply(APP, &command), first);
}

#[test]
fn the_state_keeps_the_newest_audit_records() {
    let mut cluster = Cluster::with_app();
    let count = usize::try_from(AUDIT_RECORDS_MAX).unwrap();
    let notes = vec![access(None, AccessChange::Nothing); count];
    cluster.replica.send(sub_batch(id(2, 1, 1), 1, &notes));
    cluster.replica.restart();
    let records = cluster.replica.view().audit_records(0, 2 * count).unwrap();
    assert_eq!((records.len(), records[0].number), (count, 1));
    assert_eq!(
        (&records[0].user[..], &records[0].source[..]),
        ("default", "10.0.0.1:5")
    );
    assert_eq!(cluster.replica.applier.access().revision(), 1);
}

#[test]
fn deletions_displace_only_the_records_of_deletions() {
    let mut cluster = Cluster::with_app();
    let count = usize::try_from(AUDIT_RECORDS_MAX).unwrap();
    let deletion = access(None, AccessChange::NoteDeletion);
    let mut notes = vec![deletion.clone(); count + 2];
    notes[1] = access(None, AccessChange::Nothing);
    let batch = cluster.replica.next_index() + 1;
    cluster
        .replica
        .send(sub_batch(id(1, 1, batch), batch, &notes));
    cluster.replica.restart();
    let script = redis_command("eval \"redis.call('flushdb')\" 0");
    cluster.run(Credential::Node, &script);
    cluster.change(AccessChange::Enable);
    cluster.run(APP, &deletion);
    let numbers = |first, count_max| -> Vec<u64> {
        let records = cluster.replica.view().audit_records(first, count_max);
        let records = records.unwrap().into_iter();
        records.map(|record| record.number).collect()
    };
    // The three oldest deletions had the numbers 1, 3 and 4.
    assert_eq!(numbers(0, 4), [0, 2, 5, 6]);
    assert_eq!(numbers(1, 2), [2, 5]);
    assert_eq!(numbers(10_002, 9), [10_002, 10_003, 10_004, 10_005]);
    assert_eq!(numbers(0, 2 * count).len(), count + 3);
    assert_eq!(cluster.replica.applier.access().revision(), 2);
}

#[test]
fn a_fixed_log_leaves_the_recorded_state() {
    let mut cluster = Cluster::with_app();
    let authority = |is_trusted| {
        AccessChange::SetAuthority(Authority {
            certificate: "der".into(),
            is_trusted,
        })
    };
    let changes = [
        set_user("b", "%R~\\xff* -@all +get"),
        authority(true),
        authority(false),
    ];
    let more = [revoke(8, 999), revoke(9, 1_000), AccessChange::Enable];
    for change in changes.into_iter().chain(more) {
        assert_eq!(cluster.change(change), ReplyStatus::Ok);
    }
    cluster.run(APP, &Operation::OpenSession.command(0));
    cluster.run(certificate("app", 1, true), &put(b"a", b"1"));
    cluster.run(certificate("b", 1, false), &put(b"a", b"2"));
    cluster.run(
        Credential::Node,
        &redis_command("eval \"redis.call('flushdb')\" 0"),
    );
    cluster.run(APP, &access(None, AccessChange::NoteDeletion));
    let (mut text, rows) = (String::new(), cluster.replica.dump());
    for payload in &cluster.log {
        writeln!(text, "entry {payload:x}").unwrap();
    }
    for (key, value) in &rows {
        writeln!(text, "{key:x} {value:x}").unwrap();
    }
    let seeds = golden::join(rows.iter().map(|(_, value)| value));
    golden::check_text("applied_access.txt", &text);
    golden::check("state_access.bin", &seeds);
    let records = cluster.replica.view().audit_records(7, 9).unwrap();
    assert_eq!(records[0].command, "flush or swap of databases in a script");
    assert_eq!(cluster.replica.applier.access().trust().revoked.len(), 1);
}

#[test]
fn a_credential_is_attached_to_each_command_of_a_write() {
    let commands = [put(b"before", b"0"), put(b"a", b"1"), delete(b"b")];
    let mut encoded = BytesMut::new();
    for command in &commands {
        command.encode_into(&mut encoded);
    }
    APP.attach(&mut encoded, commands[0].encoded_bytes());
    let found = Commands::new(&encoded).map(|command| {
        let (credential, bare) = Credential::detach(&command.unwrap()).unwrap();
        (
            credential,
            Command::new(bare.head, Bytes::copy_from_slice(bare.body)),
        )
    });
    let expected = [Credential::Anonymous, APP, APP].into_iter().zip(commands);
    assert!(found.eq(expected));
}

proptest! {
    #[test]
    fn damaged_changes_and_rows_cause_no_panic(at: prop::sample::Index, byte: u8, is_cut: bool) {
        let mut body = access(Some(0), set_user("app", "+@all -get ~a*")).body.to_vec();
        let at = at.index(body.len());
        body[at] = byte;
        body.truncate(if is_cut { at } else { body.len() });
        crate::fuzzing::state_records(&body);
        prop_assert!(!is_cut || AccessCommand::decode(&body).is_err());
    }
}
