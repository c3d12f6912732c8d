//! Each test plants one anomaly, which must be detected and classified.

use kelp_state::{LogIndex, Revision};

use super::scenario::{Scenario, append, delete, done, nothing, own, put, read, value, write};
use crate::{Anomaly, CallId, Change, Condition, Operation, Reply, Seen};

fn cas(key: &str, before: &str, after: &str) -> Operation {
    Operation::CompareAndSwap {
        key: own(key),
        condition: Condition::Value(own(before)),
        value: Some(own(after)),
    }
}

#[test]
fn a_write_at_a_place_where_the_log_holds_another_is_lost() {
    let mut scenario = Scenario::new();
    let at = scenario.write("a", "1");
    let call = scenario.exchange(write("a", "2"), done().at(Revision::new(at.get() + 1)));
    scenario.refused(Anomaly::LostWrite, Some(call), "nothing of a user");
    let mut scenario = Scenario::new();
    let call = scenario.ask(write("a", "1"));
    let at = scenario.log(&write("b", "7"));
    scenario.reported(call, done().at(at));
    scenario.refused(Anomaly::LostWrite, Some(call), "write \"b\" = \"7\"");
}

#[test]
fn a_lost_write_is_reported_before_the_reads_that_miss_it() {
    let mut scenario = Scenario::new();
    let call = scenario.ask(write("a", "1"));
    scenario.exchange(read("a"), value("0"));
    scenario.reported(call, done());
    scenario.refused(Anomaly::LostWrite, Some(call), "no such write");
}

#[test]
fn as_many_deletes_as_were_acknowledged_must_be_in_the_log() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    let first = scenario.ask(delete("a"));
    scenario.log(&delete("a"));
    scenario.reported(first, Reply::new(Seen::Deleted(1)));
    let second = scenario.exchange(delete("a"), Reply::new(Seen::Deleted(0)));
    scenario.refused(Anomaly::LostWrite, Some(second), "those of other calls");
}

#[test]
fn a_read_of_what_was_overwritten_before_it_is_stale() {
    for with_revision in [true, false] {
        let mut scenario = Scenario::new();
        let at = scenario.write("a", "1");
        scenario.write("a", "2");
        let reported = if with_revision {
            value("1").at(at)
        } else {
            value("1")
        };
        let call = scenario.exchange(read("a"), reported);
        scenario.refused(Anomaly::StaleRead, Some(call), "from 2.0 on it holds \"2\"");
    }
}

#[test]
fn a_read_is_stale_by_what_another_read_has_seen() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    let open = scenario.ask(write("a", "2"));
    scenario.log(&write("a", "2"));
    let seen = scenario.exchange(read("a"), value("2"));
    let call = scenario.exchange(read("a"), value("1"));
    scenario.reported(open, done());
    let refused = scenario.check().unwrap_err();
    assert_eq!(
        (refused.anomaly, refused.call),
        (Anomaly::StaleRead, Some(call))
    );
    let text = refused.to_string();
    assert!(text.starts_with("stale read: read #3: "), "{text}");
    assert!(text.contains(&format!("\n  against: {seen} ")), "{text}");
    assert!(text.contains("\n  log: 1.0 \"a\" = \"1\", by #0"), "{text}");
    assert!(text.contains("\n  near: #1 "), "{text}");
}

#[test]
fn a_read_of_an_absent_key_can_be_stale() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    let call = scenario.exchange(read("a"), nothing());
    scenario.refused(Anomaly::StaleRead, Some(call), "reported to hold nothing");
}

#[test]
fn what_was_deleted_does_not_come_back() {
    let mut scenario = Scenario::new();
    let at = scenario.write("a", "1");
    scenario.delete("a");
    let call = scenario.exchange(read("a"), value("1").at(at));
    scenario.refused(Anomaly::Resurrected, Some(call), "it holds nothing");
}

#[test]
fn a_read_of_an_unwritten_value_is_refused() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    let call = scenario.exchange(read("a"), value("7"));
    scenario.refused(Anomaly::DirtyRead, Some(call), "nothing in the log writes");

    let mut scenario = Scenario::new();
    let writer = scenario.is_unknown(write("a", "7"));
    let call = scenario.exchange(read("a"), value("7"));
    scenario.refused(
        Anomaly::DirtyRead,
        Some(call),
        &format!("which {writer} wrote"),
    );

    let mut scenario = Scenario::new();
    let at = scenario.write("a", "1");
    let other = Revision::new(at.get() + 5);
    let call = scenario.exchange(read("a"), value("1").at(other));
    scenario.refused(Anomaly::WrongReply, Some(call), "1.5");
}

#[test]
fn what_failed_is_neither_read_nor_in_the_log() {
    let mut scenario = Scenario::new();
    let failed = scenario.fails(write("a", "7"));
    let call = scenario.exchange(read("a"), value("7"));
    scenario.refused(Anomaly::AbortedRead, Some(call), &failed.to_string());

    let mut scenario = Scenario::new();
    let failed = scenario.fails(write("a", "7"));
    scenario.log(&write("a", "7"));
    scenario.refused(Anomaly::FailedWrite, Some(failed), "at 1.0");
}

#[test]
fn a_write_is_in_the_log_once() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    scenario.log(&write("a", "1"));
    scenario.refused(
        Anomaly::AppliedTwice,
        Some(CallId::new(0)),
        "once more at 2.0",
    );
}

#[test]
fn a_sub_batch_that_is_in_the_log_again_has_no_effect() {
    // A replica that executes the duplicate gives wrong replies and reads.
    let repeated = |reported: Reply, seen: Option<Reply>| {
        let mut scenario = Scenario::new();
        let call = scenario.ask(append("a", "x"));
        let sub_batch = scenario.log.sub_batch(1, &[append("a", "x")]);
        scenario.log.entry(vec![sub_batch.clone()]);
        scenario.log.entry(vec![sub_batch]);
        scenario.reported(call, reported);
        let read = seen.map(|seen| scenario.exchange(read("a"), seen));
        (scenario, call, read)
    };
    let again = Revision::new(2 << 16);
    let reported = Reply::new(Seen::Number(1));
    let (scenario, ..) = repeated(reported.clone(), Some(value("x")));
    let report = scenario.holds();
    assert_eq!((report.commands, report.skipped_sub_batches), (1, 1));

    let (scenario, call, _) = repeated(Reply::new(Seen::Number(2)).at(again), None);
    scenario.refused(Anomaly::AppliedTwice, Some(call), "batch 1 of node 1");
    let (scenario, _, call) = repeated(reported.clone(), Some(value("xx").at(again)));
    scenario.refused(Anomaly::AppliedTwice, call, "batch 1 of node 1");
    let (scenario, _, call) = repeated(reported, Some(value("xx")));
    scenario.refused(Anomaly::DirtyRead, call, "");
}

#[test]
fn an_unrequested_write_in_the_log_is_refused() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    scenario.log(&write("a", "7"));
    scenario.refused(
        Anomaly::UnknownWrite,
        None,
        "what nobody wrote: write \"a\" = \"7\"",
    );
    // Writes to keys that the history never writes are ignored.
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    scenario.log(&write("z", "7"));
    scenario.holds();
}

#[test]
fn the_log_has_the_order_that_clients_saw() {
    let mut scenario = Scenario::new();
    let early = scenario.log(&write("b", "2"));
    scenario.write("a", "1");
    let call = scenario.exchange(write("b", "2"), done().at(early));
    scenario.refused(Anomaly::Reordered, Some(call), "had been passed");

    // Without revisions, and for a write of unknown outcome.
    let mut scenario = Scenario::new();
    scenario.log(&delete("b"));
    scenario.write("a", "1");
    let call = scenario.exchange(delete("b"), Reply::new(Seen::Deleted(0)));
    scenario.refused(Anomaly::Reordered, Some(call), "1.0");
    let mut scenario = Scenario::new();
    scenario.log(&write("b", "2"));
    scenario.write("a", "1");
    let call = scenario.is_unknown(write("b", "2"));
    scenario.refused(Anomaly::Reordered, Some(call), "1.0");
}

#[test]
fn nothing_is_seen_before_it_is_asked_for() {
    let mut scenario = Scenario::new();
    let at = scenario.log(&write("a", "1"));
    scenario.exchange(read("a"), value("1").at(at));
    let call = scenario.exchange(write("a", "1"), done().at(at));
    scenario.refused(Anomaly::FromTheFuture, Some(call), "had been seen");
}

#[test]
fn a_condition_is_checked_at_its_log_position() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    scenario.write("a", "2");
    let call = scenario.ask(cas("a", "1", "3"));
    let at = scenario.log(&cas("a", "1", "3"));
    scenario.reported(call, Reply::new(Seen::Applied(true)).at(at));
    scenario.refused(
        Anomaly::WrongCondition,
        Some(call),
        "condition false at 2.0",
    );

    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    let call = scenario.ask(cas("a", "1", "3"));
    scenario.log(&cas("a", "1", "3"));
    scenario.reported(call, Reply::new(Seen::Applied(false)));
    scenario.refused(Anomaly::WrongCondition, Some(call), "applied at 2.0");
}

#[test]
fn a_write_answers_what_it_does() {
    let add = |delta| Operation::Increment {
        key: own("n"),
        delta,
    };
    // The second increment returns 3 if it misses the first: a lost update.
    for (reported, holds) in [(5, true), (3, false)] {
        let mut scenario = Scenario::new();
        let first = scenario.ask(add(2));
        let second = scenario.ask(add(3));
        scenario.log(&add(2));
        scenario.log(&add(3));
        scenario.reported(second, Reply::new(Seen::Number(reported)));
        scenario.reported(first, Reply::new(Seen::Number(2)));
        if holds {
            scenario.holds();
        } else {
            scenario.refused(Anomaly::WrongReply, Some(second), "5 at 2.0");
        }
    }
}

#[test]
fn a_revision_belongs_to_one_call() {
    let mut scenario = Scenario::new();
    let at = scenario.write("a", "1");
    let call = scenario.exchange(write("a", "1"), done().at(at));
    scenario.refused(Anomaly::WrongReply, Some(call), "#0 was given the same");
}

#[test]
fn several_keys_are_read_as_of_one_place() {
    let both = |first: &str, second: &str| {
        let mut scenario = Scenario::new();
        scenario.write("a", "1");
        scenario.write("b", "1");
        let read = scenario.ask(Operation::ReadMany {
            keys: vec![own("a"), own("b")],
        });
        let batch = Operation::Batch(vec![put("a", "2"), put("b", "2")]);
        let call = scenario.ask(batch.clone());
        let at = scenario.log(&batch);
        scenario.reported(call, done().at(at));
        scenario.write("a", "3");
        let values = Seen::Values(vec![Some(own(first)), Some(own(second))]);
        scenario.reported(read, Reply::new(values));
        (scenario, read)
    };
    for (first, second) in [("1", "1"), ("2", "2"), ("3", "2")] {
        both(first, second).0.holds();
    }
    for (first, second) in [("1", "2"), ("2", "1"), ("3", "1")] {
        let (scenario, read) = both(first, second);
        scenario.refused(Anomaly::TornRead, Some(read), "no place for all");
    }
}

#[test]
fn a_write_of_unknown_outcome_may_be_in_the_log_or_not() {
    let mut scenario = Scenario::new();
    scenario.is_unknown(write("a", "1"));
    scenario.is_unknown(write("a", "2"));
    scenario.exchange(read("a"), nothing());
    let at = scenario.log(&write("a", "2"));
    scenario.exchange(read("a"), value("2").at(at));
    let report = scenario.holds();
    assert_eq!(
        (report.open_applied, report.open_lost, report.reads),
        (1, 1, 2)
    );
    // Once it was seen, it stays.
    let call = scenario.exchange(read("a"), nothing());
    scenario.refused(Anomaly::StaleRead, Some(call), "\"2\"");
}

#[test]
fn writes_that_write_the_same_are_taken_in_turn() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    let known = scenario.ask(delete("a"));
    let reported = scenario.ask(delete("a"));
    scenario.is_unknown(delete("a"));
    let first = scenario.log(&delete("a"));
    scenario.log(&delete("a"));
    // One call has a known revision, so the other matches the second write although it ends first.
    scenario.reported(reported, Reply::new(Seen::Deleted(0)));
    scenario.reported(known, Reply::new(Seen::Deleted(1)).at(first));
    scenario.holds();
    scenario.write("a", "2");
    scenario.log(&delete("a"));
    let report = scenario.holds();
    assert_eq!((report.writes, report.open_applied), (4, 1));
}

#[test]
fn a_batch_of_one_key_is_that_change() {
    let mut scenario = Scenario::new();
    let call = scenario.ask(Operation::Batch(vec![put("a", "1")]));
    let at = scenario.log(&write("a", "1"));
    scenario.reported(call, done().at(at));
    let call = scenario.ask(Operation::Batch(vec![Change::Delete { key: own("a") }]));
    scenario.log(&delete("a"));
    scenario.reported(call, Reply::new(Seen::Deleted(1)));
    scenario.holds();
}

#[test]
fn a_log_that_does_not_follow_is_refused() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    scenario.log.entries[1].index = LogIndex::new(2);
    scenario.refused(Anomaly::BrokenLog, None, "does not follow");
    scenario.log.entries.remove(0);
    scenario.refused(Anomaly::BrokenLog, None, "does not follow");
    let mut scenario = Scenario::new();
    scenario.log.entries[0].payload = vec![1, 2, 3].into();
    scenario.refused(Anomaly::BrokenLog, None, "entry 0");
}
