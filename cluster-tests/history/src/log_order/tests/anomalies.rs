//! Each test plants one anomaly, which must be detected and classified.

use kelp_raft::{LogIndex, Revision};

use super::story::{Story, append, delete, done, nothing, own, put, read, value, write};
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
    let mut story = Story::new();
    let at = story.write("a", "1");
    let call = story.exchange(write("a", "2"), done().at(Revision::new(at.get() + 1)));
    story.refused(Anomaly::LostWrite, Some(call), "nothing of a user");
    let mut story = Story::new();
    let call = story.ask(write("a", "1"));
    let at = story.log(&write("b", "7"));
    story.told(call, done().at(at));
    story.refused(Anomaly::LostWrite, Some(call), "write \"b\" = \"7\"");
}

#[test]
fn a_lost_write_is_told_before_the_reads_that_miss_it() {
    let mut story = Story::new();
    let call = story.ask(write("a", "1"));
    story.exchange(read("a"), value("0"));
    story.told(call, done());
    story.refused(Anomaly::LostWrite, Some(call), "no such write");
}

#[test]
fn as_many_deletes_as_were_acknowledged_must_be_in_the_log() {
    let mut story = Story::new();
    story.write("a", "1");
    let first = story.ask(delete("a"));
    story.log(&delete("a"));
    story.told(first, Reply::new(Seen::Deleted(1)));
    let second = story.exchange(delete("a"), Reply::new(Seen::Deleted(0)));
    story.refused(Anomaly::LostWrite, Some(second), "those of other calls");
}

#[test]
fn a_read_of_what_was_overwritten_before_it_is_stale() {
    for with_revision in [true, false] {
        let mut story = Story::new();
        let at = story.write("a", "1");
        story.write("a", "2");
        let told = if with_revision {
            value("1").at(at)
        } else {
            value("1")
        };
        let call = story.exchange(read("a"), told);
        story.refused(Anomaly::StaleRead, Some(call), "from 2.0 on it holds \"2\"");
    }
}

#[test]
fn a_read_is_stale_by_what_another_read_has_seen() {
    let mut story = Story::new();
    story.write("a", "1");
    let open = story.ask(write("a", "2"));
    story.log(&write("a", "2"));
    let seen = story.exchange(read("a"), value("2"));
    let call = story.exchange(read("a"), value("1"));
    story.told(open, done());
    let refused = story.check().unwrap_err();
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
fn nothing_is_a_stale_answer_too() {
    let mut story = Story::new();
    story.write("a", "1");
    let call = story.exchange(read("a"), nothing());
    story.refused(Anomaly::StaleRead, Some(call), "told to hold nothing");
}

#[test]
fn what_was_deleted_does_not_come_back() {
    let mut story = Story::new();
    let at = story.write("a", "1");
    story.delete("a");
    let call = story.exchange(read("a"), value("1").at(at));
    story.refused(Anomaly::Resurrected, Some(call), "it holds nothing");
}

#[test]
fn what_nobody_wrote_is_not_read() {
    let mut story = Story::new();
    story.write("a", "1");
    let call = story.exchange(read("a"), value("7"));
    story.refused(Anomaly::DirtyRead, Some(call), "nothing in the log writes");

    let mut story = Story::new();
    let writer = story.is_unknown(write("a", "7"));
    let call = story.exchange(read("a"), value("7"));
    story.refused(
        Anomaly::DirtyRead,
        Some(call),
        &format!("which {writer} wrote"),
    );

    let mut story = Story::new();
    let at = story.write("a", "1");
    let other = Revision::new(at.get() + 5);
    let call = story.exchange(read("a"), value("1").at(other));
    story.refused(Anomaly::WrongReply, Some(call), "1.5");
}

#[test]
fn what_failed_is_neither_read_nor_in_the_log() {
    let mut story = Story::new();
    let failed = story.fails(write("a", "7"));
    let call = story.exchange(read("a"), value("7"));
    story.refused(Anomaly::AbortedRead, Some(call), &failed.to_string());

    let mut story = Story::new();
    let failed = story.fails(write("a", "7"));
    story.log(&write("a", "7"));
    story.refused(Anomaly::FailedWrite, Some(failed), "at 1.0");
}

#[test]
fn a_write_is_in_the_log_once() {
    let mut story = Story::new();
    story.write("a", "1");
    story.log(&write("a", "1"));
    story.refused(
        Anomaly::AppliedTwice,
        Some(CallId::new(0)),
        "once more at 2.0",
    );
}

#[test]
fn a_sub_batch_that_is_in_the_log_again_has_no_effect() {
    // A replica that executes the duplicate gives wrong replies and reads.
    let repeated = |told: Reply, seen: Option<Reply>| {
        let mut story = Story::new();
        let call = story.ask(append("a", "x"));
        let sub_batch = story.log.sub_batch(1, &[append("a", "x")]);
        story.log.entry(vec![sub_batch.clone()]);
        story.log.entry(vec![sub_batch]);
        story.told(call, told);
        let read = seen.map(|seen| story.exchange(read("a"), seen));
        (story, call, read)
    };
    let again = Revision::new(2 << 16);
    let told = Reply::new(Seen::Number(1));
    let (story, ..) = repeated(told.clone(), Some(value("x")));
    let report = story.holds();
    assert_eq!((report.commands, report.skipped_sub_batches), (1, 1));

    let (story, call, _) = repeated(Reply::new(Seen::Number(2)).at(again), None);
    story.refused(Anomaly::AppliedTwice, Some(call), "batch 1 of node 1");
    let (story, _, call) = repeated(told.clone(), Some(value("xx").at(again)));
    story.refused(Anomaly::AppliedTwice, call, "batch 1 of node 1");
    let (story, _, call) = repeated(told, Some(value("xx")));
    story.refused(Anomaly::DirtyRead, call, "");
}

#[test]
fn what_nobody_asked_for_is_not_in_the_log() {
    let mut story = Story::new();
    story.write("a", "1");
    story.log(&write("a", "7"));
    story.refused(
        Anomaly::UnknownWrite,
        None,
        "what nobody wrote: write \"a\" = \"7\"",
    );
    // Writes to keys that the history never writes are ignored.
    let mut story = Story::new();
    story.write("a", "1");
    story.log(&write("z", "7"));
    story.holds();
}

#[test]
fn the_log_has_the_order_that_clients_saw() {
    let mut story = Story::new();
    let early = story.log(&write("b", "2"));
    story.write("a", "1");
    let call = story.exchange(write("b", "2"), done().at(early));
    story.refused(Anomaly::Reordered, Some(call), "had been passed");

    // Without revisions, and for a write of unknown outcome.
    let mut story = Story::new();
    story.log(&delete("b"));
    story.write("a", "1");
    let call = story.exchange(delete("b"), Reply::new(Seen::Deleted(0)));
    story.refused(Anomaly::Reordered, Some(call), "1.0");
    let mut story = Story::new();
    story.log(&write("b", "2"));
    story.write("a", "1");
    let call = story.is_unknown(write("b", "2"));
    story.refused(Anomaly::Reordered, Some(call), "1.0");
}

#[test]
fn nothing_is_seen_before_it_is_asked_for() {
    let mut story = Story::new();
    let at = story.log(&write("a", "1"));
    story.exchange(read("a"), value("1").at(at));
    let call = story.exchange(write("a", "1"), done().at(at));
    story.refused(Anomaly::FromTheFuture, Some(call), "had been seen");
}

#[test]
fn a_condition_is_judged_at_its_place() {
    let mut story = Story::new();
    story.write("a", "1");
    story.write("a", "2");
    let call = story.ask(cas("a", "1", "3"));
    let at = story.log(&cas("a", "1", "3"));
    story.told(call, Reply::new(Seen::Applied(true)).at(at));
    story.refused(
        Anomaly::WrongCondition,
        Some(call),
        "condition false at 2.0",
    );

    let mut story = Story::new();
    story.write("a", "1");
    let call = story.ask(cas("a", "1", "3"));
    story.log(&cas("a", "1", "3"));
    story.told(call, Reply::new(Seen::Applied(false)));
    story.refused(Anomaly::WrongCondition, Some(call), "applied at 2.0");
}

#[test]
fn a_write_answers_what_it_does() {
    let add = |delta| Operation::Increment {
        key: own("n"),
        delta,
    };
    // The second increment returns 3 if it misses the first: a lost update.
    for (told, holds) in [(5, true), (3, false)] {
        let mut story = Story::new();
        let first = story.ask(add(2));
        let second = story.ask(add(3));
        story.log(&add(2));
        story.log(&add(3));
        story.told(second, Reply::new(Seen::Number(told)));
        story.told(first, Reply::new(Seen::Number(2)));
        if holds {
            story.holds();
        } else {
            story.refused(Anomaly::WrongReply, Some(second), "5 at 2.0");
        }
    }
}

#[test]
fn a_place_is_told_to_one_call() {
    let mut story = Story::new();
    let at = story.write("a", "1");
    let call = story.exchange(write("a", "1"), done().at(at));
    story.refused(Anomaly::WrongReply, Some(call), "#0 was told the same");
}

#[test]
fn several_keys_are_read_as_of_one_place() {
    let both = |first: &str, second: &str| {
        let mut story = Story::new();
        story.write("a", "1");
        story.write("b", "1");
        let read = story.ask(Operation::ReadMany {
            keys: vec![own("a"), own("b")],
        });
        let batch = Operation::Batch(vec![put("a", "2"), put("b", "2")]);
        let call = story.ask(batch.clone());
        let at = story.log(&batch);
        story.told(call, done().at(at));
        story.write("a", "3");
        let values = Seen::Values(vec![Some(own(first)), Some(own(second))]);
        story.told(read, Reply::new(values));
        (story, read)
    };
    for (first, second) in [("1", "1"), ("2", "2"), ("3", "2")] {
        both(first, second).0.holds();
    }
    for (first, second) in [("1", "2"), ("2", "1"), ("3", "1")] {
        let (story, read) = both(first, second);
        story.refused(Anomaly::TornRead, Some(read), "no place for all");
    }
}

#[test]
fn a_write_of_unknown_outcome_may_be_in_the_log_or_not() {
    let mut story = Story::new();
    story.is_unknown(write("a", "1"));
    story.is_unknown(write("a", "2"));
    story.exchange(read("a"), nothing());
    let at = story.log(&write("a", "2"));
    story.exchange(read("a"), value("2").at(at));
    let report = story.holds();
    assert_eq!(
        (report.open_applied, report.open_lost, report.reads),
        (1, 1, 2)
    );
    // Once it was seen, it stays.
    let call = story.exchange(read("a"), nothing());
    story.refused(Anomaly::StaleRead, Some(call), "\"2\"");
}

#[test]
fn writes_that_write_the_same_are_taken_in_turn() {
    let mut story = Story::new();
    story.write("a", "1");
    let known = story.ask(delete("a"));
    let told = story.ask(delete("a"));
    story.is_unknown(delete("a"));
    let first = story.log(&delete("a"));
    story.log(&delete("a"));
    // One call has a known revision, so the other matches the second write although it ends first.
    story.told(told, Reply::new(Seen::Deleted(0)));
    story.told(known, Reply::new(Seen::Deleted(1)).at(first));
    story.holds();
    story.write("a", "2");
    story.log(&delete("a"));
    let report = story.holds();
    assert_eq!((report.writes, report.open_applied), (4, 1));
}

#[test]
fn a_batch_of_one_key_is_that_change() {
    let mut story = Story::new();
    let call = story.ask(Operation::Batch(vec![put("a", "1")]));
    let at = story.log(&write("a", "1"));
    story.told(call, done().at(at));
    let call = story.ask(Operation::Batch(vec![Change::Delete { key: own("a") }]));
    story.log(&delete("a"));
    story.told(call, Reply::new(Seen::Deleted(1)));
    story.holds();
}

#[test]
fn a_log_that_does_not_follow_is_refused() {
    let mut story = Story::new();
    story.write("a", "1");
    story.log.entries[1].index = LogIndex::new(2);
    story.refused(Anomaly::BrokenLog, None, "does not follow");
    story.log.entries.remove(0);
    story.refused(Anomaly::BrokenLog, None, "does not follow");
    let mut story = Story::new();
    story.log.entries[0].payload = vec![1, 2, 3].into();
    story.refused(Anomaly::BrokenLog, None, "entry 0");
}
