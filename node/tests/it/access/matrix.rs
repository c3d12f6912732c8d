//! Each operation for each kind of user, by password and by certificate.

use bytes::BytesMut;
use kelp_server::ports::services::administration::{
    ShardQuery, ShardRequest, SplitRequest, UsageQuery,
};
use kelp_wire::{
    Condition, Expiry, Opcode, Operation, Operations, Scan, ScanBound, SessionAction, Transaction,
    Watch, WriteOptions,
};

use super::*;
use crate::cluster::ClusterOptions;

/// The users, by the letters that stand for them below.
const USERS: [(char, &str); 5] = [
    ('r', "+@read %R~a:*"),
    ('w', "+@all -@metrics ~a:*"),
    ('m', "+@metrics"),
    ('o', "+@operate"),
    ('x', "+@all +@admin +@operate ~*"),
];

/// The requests of an opcode, each with the users who may send it. There is no wildcard: a new
/// opcode does not compile until it has its rows.
#[expect(clippy::too_many_lines, reason = "it is a table")]
fn rows(opcode: Opcode) -> Vec<(Request<'static>, &'static str)> {
    let (database, key, options) = (0, &b"a:1"[..], WriteOptions::default());
    let (own, foreign) = (Operation::put("a:1", "1"), Operation::put("b:1", "1"));
    let scan = |bound| {
        Request::Scan(Scan {
            start: b"a:",
            bound,
            ..Scan::default()
        })
    };
    let watch = |key, is_prefix| {
        Request::Watch(Watch {
            key,
            is_prefix,
            ..Watch::default()
        })
    };
    let delete = |key| Request::Delete {
        database,
        key,
        options,
    };
    let incr = |key| Request::Incr {
        database,
        key,
        delta: 1,
        options,
    };
    let expire = |key| {
        let expiry = Expiry::After(Duration::from_hours(1));
        Request::Expire {
            database,
            key,
            options: WriteOptions { expiry, ..options },
        }
    };
    let cas = |key| {
        let (condition, value) = (Condition::Value(b"1"), Some(&b"2"[..]));
        Request::Cas {
            database,
            key,
            condition,
            value,
            options,
        }
    };
    let batch = |steps: &[Operation<'_>]| {
        let operations = Operations::new(encoded(|out| Operations::encode(steps, out).unwrap()));
        Request::Batch {
            database,
            operations: operations.unwrap(),
            options,
        }
    };
    let access = |request: AccessRequest| members(request.encode().leak());
    let query = |query| access(AccessRequest::ShardQuery(query));
    match opcode {
        // Connecting is the hello.
        Opcode::Hello => Vec::new(),
        Opcode::Echo => vec![(Request::Echo { value: b"1" }, "rwmox")],
        Opcode::Session => {
            let (action, deadline) = (SessionAction::Open, None);
            vec![(Request::Session { action, deadline }, "rwmox")]
        }
        Opcode::Get => vec![(get("a:1"), "rwx"), (get("b:1"), "x")],
        Opcode::Put => vec![(put("a:1"), "wx"), (put("b:1"), "x")],
        Opcode::Delete => vec![(delete(key), "wx"), (delete(b"b:1"), "x")],
        Opcode::Incr => vec![(incr(key), "wx"), (incr(b"b:1"), "x")],
        Opcode::Expire => vec![(expire(key), "wx"), (expire(b"b:1"), "x")],
        Opcode::Cas => vec![(cas(key), "wx"), (cas(b"b:1"), "x")],
        Opcode::Batch => vec![(batch(&[own]), "wx"), (batch(&[own, foreign]), "x")],
        Opcode::Txn => vec![
            (txn("a:1", &[Operation::get("a:2")], &[]), "rwx"),
            (txn("a:1", &[Operation::get("b:1")], &[]), "x"),
            (txn("a:1", &[own], &[]), "wx"),
            (txn("b:1", &[own], &[]), "x"),
            (txn("a:1", &[own], &[foreign]), "x"),
            (txn("a:1", &[foreign], &[own]), "x"),
            (
                txn("a:1", &[Operation::delete_range("a:", "a;")], &[]),
                "wx",
            ),
            (txn("a:1", &[Operation::delete_range("a:", "a<")], &[]), "x"),
        ],
        Opcode::Scan => vec![
            (scan(ScanBound::Prefix(b"a:")), "rwx"),
            (scan(ScanBound::Before(b"a;")), "rwx"),
            (scan(ScanBound::Before(b"a;\0")), "x"),
            (scan(ScanBound::Unbounded), "x"),
        ],
        Opcode::Watch => vec![
            (watch(key, false), "rwx"),
            (watch(b"a:", true), "rwx"),
            (watch(b"a", true), "x"),
            (watch(b"", true), "x"),
        ],
        Opcode::Status => vec![(Request::Status, "mox")],
        Opcode::Metrics => vec![(Request::Metrics, "mx")],
        Opcode::SlowLog => vec![(Request::SlowLog, "mx")],
        Opcode::Backup => {
            let (step, deadline) = (br#"{"end":{"copy":1}}"#, None);
            vec![(Request::Backup { step, deadline }, "x")]
        }
        Opcode::Members => vec![
            (members(r#"{"change":{"lead":{"id":1}}}"#), "ox"),
            (members(r#"{"report":"status","node":1}"#), "mox"),
            (members(r#"{"report":"metrics","node":1}"#), "mx"),
            (members(r#"{"report":"slow_log","node":1}"#), "mx"),
            (access(AccessRequest::WhoAmI), "rwmox"),
            (access(AccessRequest::AuthStatus), "rwmox"),
            (
                access(AccessRequest::ListUsers {
                    from: String::new(),
                }),
                "x",
            ),
            (access(set_user("new", "on", false)), "x"),
            (
                access(AccessRequest::DeleteUser { name: "new".into() }),
                "x",
            ),
            (access(AccessRequest::SetAuth { on: true }), "x"),
            (access(audit()), "x"),
            (access(AccessRequest::Shard(ShardRequest::Status)), "mox"),
            (access(AccessRequest::Shard(ShardRequest::Disable)), "ox"),
            (access(AccessRequest::Shard(ShardRequest::Findings)), "x"),
            (access(AccessRequest::Shards(SplitRequest::Map)), "mox"),
            (query(ShardQuery::Slots { shard: None }), "mox"),
            (
                query(ShardQuery::SlotKeys {
                    slots: vec![1],
                    recent: true,
                }),
                "mox",
            ),
            (query(ShardQuery::Usage(UsageQuery::default())), "rwx"),
            (query(ShardQuery::Options { shard: 0 }), "ox"),
            (
                query(ShardQuery::Audit {
                    shard: 0,
                    first: 0,
                    last_count: None,
                }),
                "x",
            ),
        ],
    }
}

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> &'static [u8] {
    let mut out = BytesMut::new();
    encode(&mut out);
    out.to_vec().leak()
}

fn txn(compared: &str, then: &[Operation<'_>], otherwise: &[Operation<'_>]) -> Request<'static> {
    let comparisons = [kelp_wire::Comparison {
        key: compared.as_bytes(),
        condition: Condition::Exists,
    }];
    let bytes = encoded(|out| Transaction::encode(&comparisons, then, otherwise, out).unwrap());
    Request::Txn {
        database: 0,
        transaction: Transaction::new(bytes).unwrap(),
        options: WriteOptions::default(),
    }
}

async fn check_matrix(by_certificate: bool) {
    let options = ClusterOptions::with(|options| options.tls_only = by_certificate);
    let cluster = TestCluster::start_with(1, options);
    // `default` or `legacy`.
    let unnamed = if by_certificate {
        As::Certificate("other".into())
    } else {
        As::Nobody
    };
    let open = accepted(&cluster, 0, &unnamed).await;
    let mut users = Vec::new();
    for (letter, rules) in USERS {
        let name = letter.to_string();
        let login = add_user(&open, &name, &format!("on {rules} cert={name}")).await;
        let who = if by_certificate {
            As::Certificate(name)
        } else {
            login
        };
        users.push((letter, who));
    }
    assert_eq!(status(&open, &put("b:1")).await, Some(Status::Ok));
    execute(&open, &AccessRequest::SetAuth { on: true }).await;
    assert_ne!(status(&open, &put("b:1")).await, Some(Status::Ok));
    let refused = connect(&cluster, 0, &unnamed).await.unwrap_err();
    assert_eq!(refused.refusal(), Some(Status::Refused));

    for (letter, who) in users {
        let connection = accepted(&cluster, 0, &who).await;
        for (request, allowed) in Opcode::ALL.into_iter().flat_map(rows) {
            let (status, text) = call(&connection, &request).await.unwrap();
            let is_denied = status == Status::Refused && text.contains("permissions");
            assert!(
                is_denied || !status.is_error(),
                "{letter}: {request:?}: {text}"
            );
            assert_eq!(
                !is_denied,
                allowed.contains(letter),
                "{letter}: {request:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn each_operation_is_allowed_to_exactly_its_users_by_password() {
    check_matrix(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn each_operation_is_allowed_to_exactly_its_users_by_certificate() {
    check_matrix(true).await;
}
