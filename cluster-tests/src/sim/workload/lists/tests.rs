use bytes::Bytes;
use kelp_seams::Monotonic;

use super::verify;
use crate::history::{History, Operation, Outcome, ProcessId, Reply, Seen};

const KEY: Bytes = Bytes::from_static(b"list/1");

fn call(history: &History, operation: Operation, outcome: Outcome) {
    let now = Monotonic::default();
    let call = history.invoke(now, ProcessId::new(1), None, operation);
    history.finish(call, now, outcome);
}

fn append(history: &History, element: &'static str, length: Option<i64>) {
    let value = Bytes::from_static(element.as_bytes());
    let outcome = match length {
        Some(length) => Outcome::Ok(Reply::new(Seen::Number(length))),
        None => Outcome::Info(String::new()),
    };
    call(history, Operation::Append { key: KEY, value }, outcome);
}

fn read(history: &History, value: &'static str) {
    let value = Some(Bytes::from_static(value.as_bytes()));
    let outcome = Outcome::Ok(Reply::new(Seen::Value(value)));
    call(history, Operation::Read { key: KEY }, outcome);
}

fn checked(scenario: impl FnOnce(&History)) -> Result<(), String> {
    let history = History::new();
    scenario(&history);
    history.with_calls(|calls| verify(calls, "list/"))
}

#[test]
fn a_list_in_which_each_append_has_its_place_is_good() {
    let good = checked(|history| {
        append(history, "a;", Some(2));
        append(history, "b;", None);
        read(history, "a;");
        append(history, "c;", Some(6));
        read(history, "a;b;c;");
    });
    assert_eq!(good, Ok(()));
}

#[test]
fn an_append_that_is_there_twice_is_found() {
    let bad = checked(|history| {
        append(history, "a;", Some(2));
        read(history, "a;a;");
    });
    assert!(bad.is_err_and(|text| text.contains("twice")));
}

#[test]
fn a_lost_append_is_found_whether_it_was_ever_seen_or_not() {
    let never_seen = checked(|history| {
        append(history, "a;", Some(2));
        read(history, "");
    });
    assert!(never_seen.is_err());
    let seen_and_lost = checked(|history| {
        append(history, "a;", Some(2));
        read(history, "a;");
        read(history, "");
    });
    assert!(seen_and_lost.is_err());
}

#[test]
fn reads_of_two_different_lists_are_found() {
    let bad = checked(|history| {
        append(history, "a;", None);
        append(history, "b;", None);
        read(history, "a;");
        read(history, "b;a;");
    });
    assert!(bad.is_err());
}

#[test]
fn a_read_of_what_was_appended_later_is_found() {
    let bad = checked(|history| {
        read(history, "a;");
        append(history, "a;", Some(2));
    });
    assert!(bad.is_err());
}
