//! Each workload detects its anomalies in synthetic histories.

mod lying_servers;
mod ports;
mod server;
mod trial;

use bytes::Bytes;
use kelp_history::{Change, History, Operation, Outcome, Page, ProcessId, Record, Reply, Seen};
use kelp_seams::Monotonic;

use crate::{named, range};

fn text(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

/// Runs a workload's check on these sequential calls.
fn check(workload: &str, calls: Vec<(Operation, Outcome)>) -> Result<(), String> {
    let history = History::new();
    let now = Monotonic::default();
    for (operation, outcome) in calls {
        let call = history.invoke(now, ProcessId::new(1), None, operation);
        history.finish(call, now, outcome);
    }
    let workload = named(workload).unwrap();
    workload
        .check(&history.calls())
        .map_err(|finding| finding.reason)
}

fn succeeded(seen: Seen) -> Outcome {
    Outcome::Ok(Reply::new(seen))
}

fn unknown() -> Outcome {
    Outcome::Info(String::new())
}

fn write(key: &'static str, value: &'static str) -> Operation {
    Operation::Write {
        key: text(key),
        value: text(value),
    }
}

fn read(key: &'static str, value: &'static str) -> (Operation, Outcome) {
    let seen = Seen::Value(Some(text(value)));
    (Operation::Read { key: text(key) }, succeeded(seen))
}

fn scan(page: Page, keys: &[&'static str]) -> (Operation, Outcome) {
    let record = |key: &&'static str| Record {
        key: text(key),
        value: text("v"),
        revision: None,
    };
    let records = keys.iter().map(record).collect();
    let seen = Seen::Records {
        records,
        more: false,
    };
    (Operation::Scan(page), succeeded(seen))
}

#[test]
fn set_finds_lost_and_phantom_elements() {
    let set = || range::prefixed("set/0000/");
    let (a, b) = ("set/0000/a", "set/0000/b");
    let added = |key| (write(key, "v"), succeeded(Seen::Done));
    assert_eq!(check("set", vec![added(a), scan(set(), &[a])]), Ok(()));
    assert!(check("set", vec![added(a), scan(set(), &[])]).is_err());
    assert!(check("set", vec![added(a), scan(set(), &[a, b])]).is_err());
    // An open addition may be there or not, but what was seen once is seen again.
    let open = (write(b, "v"), unknown());
    let (seen, unseen) = (scan(set(), &[b]), scan(set(), &[]));
    let rises = vec![open.clone(), unseen.clone(), seen.clone()];
    assert_eq!(check("set", rises), Ok(()));
    assert!(check("set", vec![open, seen, unseen]).is_err());
}

#[test]
fn counter_finds_sums_that_no_additions_make() {
    let add = |delta, outcome| {
        let key = text("counter/1");
        (Operation::Increment { key, delta }, outcome)
    };
    let left = |number| succeeded(Seen::Number(number));
    let found = |value| read("counter/1", value);
    let good = vec![add(2, left(2)), add(3, unknown()), found("2"), found("5")];
    assert_eq!(check("counter", good), Ok(()));
    assert!(check("counter", vec![add(2, left(2)), found("0")]).is_err());
    assert!(check("counter", vec![add(2, left(2)), found("4")]).is_err());
    let failed = Outcome::Fail(String::new());
    assert!(check("counter", vec![add(2, failed), found("2")]).is_err());
    let twice = vec![add(2, unknown()), add(3, left(3)), add(1, left(3))];
    assert!(check("counter", twice).is_err());
}

#[test]
fn monotonic_finds_what_goes_back_along_a_chain() {
    let (first, last) = ("monotonic/0000/0", "monotonic/0000/2");
    let good = vec![read(last, "1"), read(first, "2"), read(last, "2")];
    assert_eq!(check("monotonic", good), Ok(()));
    let back = vec![read(last, "2"), read(last, "1")];
    assert!(check("monotonic", back).is_err());
    let behind = vec![read(last, "2"), read(first, "1")];
    assert!(check("monotonic", behind).is_err());
}

#[test]
fn batches_finds_half_of_a_batch() {
    let keys = || ["batches/0/0", "batches/0/1"].map(text).to_vec();
    let many = |values: [Option<&'static str>; 2]| {
        let values = values.map(|value| value.map(text)).to_vec();
        (
            Operation::ReadMany { keys: keys() },
            succeeded(Seen::Values(values)),
        )
    };
    let whole = vec![many([Some("a"), Some("a")]), many([None, None])];
    assert_eq!(check("batches", whole), Ok(()));
    assert!(check("batches", vec![many([Some("a"), None])]).is_err());
    assert!(check("batches", vec![many([Some("a"), Some("b")])]).is_err());
    let delete = |key| Change::Delete { key };
    let deleted = Operation::Batch(keys().into_iter().map(delete).collect());
    assert!(check("batches", vec![(deleted, succeeded(Seen::Deleted(1)))]).is_err());
}

#[test]
fn scans_finds_records_that_were_not_asked_for() {
    let shelf = || range::prefixed("scans/00000/");
    let back = || Page {
        reverse: true,
        ..shelf()
    };
    let (a, b) = ("scans/00000/a", "scans/00000/b");
    let good = vec![scan(shelf(), &[a, b]), scan(back(), &[b, a])];
    assert_eq!(check("scans", good), Ok(()));
    assert!(check("scans", vec![scan(shelf(), &[b, a])]).is_err());
    assert!(check("scans", vec![scan(back(), &[a, b])]).is_err());
    assert!(check("scans", vec![scan(shelf(), &["scans/00001/a"])]).is_err());
    let short = Page {
        limit: Some(1),
        ..shelf()
    };
    assert!(check("scans", vec![scan(short, &[a, b])]).is_err());
}

#[test]
fn fresh_finds_a_count_that_goes_back_and_refuses_a_damaged_call() {
    let call = |request: &str, reply: &str| {
        let (workload, request) = ("redis-fresh".to_owned(), format!("\"{request}\""));
        (
            Operation::Redis { workload, request },
            succeeded(Seen::Redis(reply.to_owned())),
        )
    };
    let after_two = |next| check("redis-fresh", vec![call("increment", "2"), next]);
    assert_eq!(after_two(call("read", "2")), Ok(()));
    assert!(after_two(call("read", "1")).is_err());
    assert!(after_two(call("increment", "2")).is_err());
    assert!(
        after_two(call("read", "[]"))
            .unwrap_err()
            .contains("cannot be read")
    );
}
