//! Tests the outbox against scripted leaders: batching, order and resending.

mod deadlines;
mod deferral;
mod groups;
mod piggyback;

use bytes::BufMut;
use kelp_state::{OperationRef, ReplyStatus, Revision, SubBatchOutcome};

use super::*;

type TestOutbox = Outbox<&'static str, &'static str>;

fn outbox() -> TestOutbox {
    Outbox::new(NodeId::new(2), Boot::new(7), OutboxLimits::default())
}

fn at(millis: u64) -> Monotonic {
    Monotonic::from_nanos(millis * 1_000_000)
}

const EXPIRED: WriteOutcome = WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed);
const NO_LEADER: WriteOutcome = WriteOutcome::NotExecuted(WriteRefusal::NoLeader);

/// The command of a write is its name.
fn command(name: &'static str) -> impl FnOnce(&mut BytesMut) {
    move |buffer| buffer.put_slice(name.as_bytes())
}

/// Pushes a write behind the reads of a connection. Its deadline is at 1,000 ms.
fn push_on(outbox: &mut TestOutbox, order: &mut ConnectionOrder, name: &'static str) {
    let pushed = outbox.push(order, true, at(1_000), name, command(name));
    pushed.expect("it fits");
}

/// Pushes the write of a connection without reads.
fn push(outbox: &mut TestOutbox, name: &'static str) {
    push_on(outbox, &mut ConnectionOrder::default(), name);
}

/// Pushes a write, and takes its sub-batch. The permit is not claimed.
fn submit(outbox: &mut TestOutbox, name: &'static str) -> Attempt {
    push(outbox, name);
    outbox.next_to_send().expect("a sub-batch waits")
}

fn reply(revision: u64) -> CommandReply {
    CommandReply {
        status: ReplyStatus::Ok,
        revision: Revision::new(revision),
        value: bytes::Bytes::new(),
    }
}

fn executed(count: u64) -> SubBatchOutcome {
    SubBatchOutcome::Executed((0..count).map(reply).collect())
}

/// Reports that the entry at `index` has executed the `count` commands of `attempt`.
fn answer(
    outbox: &mut TestOutbox,
    attempt: &Attempt,
    count: u64,
    index: u64,
) -> Outcomes<&'static str> {
    let outcomes = outbox.answered(attempt, executed(count), LogIndex::new(index));
    outcomes.expect("not superseded")
}

fn names(outcomes: &Outcomes<&'static str>) -> Vec<&'static str> {
    outcomes.iter().map(|(name, _)| *name).collect()
}

#[test]
fn a_write_that_makes_a_sub_batch_too_long_for_a_leader_starts_another() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, "a");
    let long = outbox.push(&mut order, false, at(1_000), "long", |buffer| {
        buffer.put_bytes(b'l', COMMAND_BYTES_MAX);
    });
    assert_eq!(long, Ok(()));
    for (name, bytes) in [("a", 1), ("long", COMMAND_BYTES_MAX)] {
        let attempt = outbox.next_to_send().expect("a sub-batch waits");
        assert_eq!(attempt.sub_batch.commands.len(), bytes);
        assert_eq!(attempt.sub_batch.command_count, 1);
        assert_eq!(names(&answer(&mut outbox, &attempt, 1, 9)), [name]);
    }
    assert!(outbox.is_empty());
}

#[test]
fn a_write_of_several_commands_stays_together_and_gets_one_reply() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    let operation = OperationRef::Delete { key: b"k" };
    let encode = |count: usize| {
        move |buffer: &mut BytesMut| {
            for _ in 0..count {
                operation
                    .head(0)
                    .encode_into(operation.body_bytes(), buffer);
                operation.encode_body_into(buffer);
            }
        }
    };
    for (name, count) in [("one", 1), ("three", 3), ("two", 2)] {
        let pushed = outbox.push(&mut order, false, at(1_000), name, encode(count));
        assert_eq!(pushed, Ok(()));
    }
    let attempt = outbox.next_to_send().expect("a sub-batch waits");
    assert_eq!(attempt.sub_batch.command_count, 6);
    let mut statuses = [ReplyStatus::Ok; 6];
    statuses[2] = ReplyStatus::KeyTooLong;
    let outcome = SubBatchOutcome::Executed(statuses.map(CommandReply::of).into());
    let outcomes = outbox.answered(&attempt, outcome, LogIndex::new(9));
    let outcomes = outcomes.expect("not superseded");
    assert_eq!(names(&outcomes), ["one", "three", "two"]);
    let status = |outcome: &WriteOutcome| match outcome {
        WriteOutcome::Done { reply, .. } => Some(reply.status),
        _ => None,
    };
    let statuses: Vec<_> = outcomes
        .iter()
        .map(|(_, outcome)| status(outcome))
        .collect();
    let expected = [ReplyStatus::Ok, ReplyStatus::KeyTooLong, ReplyStatus::Ok];
    assert_eq!(statuses, expected.map(Some));
}

#[test]
fn commands_queued_together_share_a_sub_batch() {
    let mut outbox = outbox();
    push(&mut outbox, "a");
    push(&mut outbox, "b");

    let attempt = outbox.next_to_send().expect("a sub-batch waits");
    assert_eq!(attempt.sub_batch.id.batch, BatchNumber::new(1));
    assert_eq!(attempt.sub_batch.command_count, 2);
    assert_eq!(&attempt.sub_batch.commands[..], b"ab");
    assert!(outbox.next_to_send().is_none());

    let outcomes = answer(&mut outbox, &attempt, 2, 9);
    assert_eq!(names(&outcomes), ["a", "b"]);
    assert_eq!(
        outcomes[1].1,
        WriteOutcome::Done {
            reply: reply(1),
            index: LogIndex::new(9)
        }
    );
    assert!(outbox.is_empty());
}

#[test]
fn the_open_sub_batch_collects_while_enough_are_in_flight() {
    let mut outbox = outbox();
    let mut attempts = Vec::new();
    for _ in 0..OutboxLimits::default().sent_before_collecting {
        attempts.push(submit(&mut outbox, "a"));
    }
    push(&mut outbox, "d");
    push(&mut outbox, "e");
    assert!(outbox.next_to_send().is_none());

    answer(&mut outbox, &attempts[0], 1, 1);
    let next = outbox.next_to_send().expect("one was answered");
    assert_eq!(next.sub_batch.command_count, 2);
    assert_eq!(next.sub_batch.floor, BatchNumber::new(2));
}

#[test]
fn a_broken_route_sends_everything_again_unchanged_and_in_order() {
    let mut outbox = outbox();
    let first = submit(&mut outbox, "a");
    let second = submit(&mut outbox, "b");

    outbox.attempt_failed(&first, AttemptFailure::Unknown);
    outbox.attempt_failed(&second, AttemptFailure::Unknown);

    let again: Vec<_> = std::iter::from_fn(|| outbox.next_to_send())
        .map(|attempt| attempt.sub_batch)
        .collect();
    assert_eq!(again, [first.sub_batch.clone(), second.sub_batch]);

    let outcomes = answer(&mut outbox, &first, 1, 4);
    assert_eq!(
        names(&outcomes),
        ["a"],
        "an answer to an older copy is as good"
    );
}

#[test]
fn a_gap_sends_again_from_the_oldest_unanswered() {
    let mut outbox = outbox();
    let _lost = submit(&mut outbox, "a");
    let second = submit(&mut outbox, "b");

    let gap = SubBatchOutcome::Gap {
        expected: BatchNumber::new(1),
    };
    let outcomes = outbox.answered(&second, gap, LogIndex::new(3));
    assert_eq!(outcomes, Ok(Vec::new()));
    let batches: Vec<_> = std::iter::from_fn(|| outbox.next_to_send())
        .map(|attempt| attempt.sub_batch.id.batch)
        .collect();
    assert_eq!(batches, [BatchNumber::new(1), BatchNumber::new(2)]);
}

/// The leader applies one sub-batch for each new write, and drops a copy of one that it has.
#[test]
fn one_refusal_does_not_make_gaps_of_all_later_sub_batches() {
    let mut outbox = outbox();
    let mut log = VecDeque::from(["a", "b", "c"].map(|name| submit(&mut outbox, name)));
    let refused = log.pop_front().expect("three were sent");
    outbox.attempt_failed(&refused, AttemptFailure::NotExecuted);
    let (mut expected, mut gap_count) = (BatchNumber::new(1), 0);
    for index in 1..100 {
        push(&mut outbox, "more");
        while let Some(attempt) = outbox.next_to_send() {
            let id = attempt.sub_batch.id;
            match log.iter_mut().find(|copy| copy.sub_batch.id == id) {
                Some(copy) => *copy = attempt,
                None => log.push_back(attempt),
            }
        }
        let attempt = log.pop_front().expect("the outbox goes on");
        let outcome = if attempt.sub_batch.id.batch == expected {
            expected = BatchNumber::new(expected.get() + 1);
            executed(attempt.sub_batch.command_count.into())
        } else {
            gap_count += 1;
            SubBatchOutcome::Gap { expected }
        };
        let answered = outbox.answered(&attempt, outcome, LogIndex::new(index));
        answered.expect("not superseded");
    }
    assert_eq!(gap_count, 2, "only those that were sent before the refusal");
}

#[test]
fn only_what_was_refused_and_what_lies_behind_it_is_sent_again() {
    let mut outbox = outbox();
    let attempts = ["a", "b", "c"].map(|name| submit(&mut outbox, name));
    assert!(outbox.attempt_failed(&attempts[1], AttemptFailure::NotExecuted));
    let again = [(); 3].map(|()| outbox.next_to_send());
    let again = again.map(|attempt| attempt.map(|attempt| attempt.sub_batch.commands));
    assert_eq!(again, [Some("b".into()), Some("c".into()), None]);
    assert!(
        !outbox.attempt_failed(&attempts[2], AttemptFailure::Unknown),
        "a later copy is in flight"
    );
    assert!(outbox.next_to_send().is_none());
}

#[test]
fn a_write_is_settled_by_the_applier_of_its_node() {
    let mut outbox = outbox();
    let attempt = submit(&mut outbox, "a");
    let batch = attempt.sub_batch.id.batch;
    let gap = SubBatchOutcome::Gap { expected: batch };
    assert_eq!(outbox.executed(batch, &gap, LogIndex::new(3)), Ok(None));

    let outcomes = outbox.executed(batch, &executed(1), LogIndex::new(4));
    let done = WriteOutcome::Done {
        reply: reply(0),
        index: LogIndex::new(4),
    };
    assert_eq!(outcomes, Ok(Some(vec![("a", done)])));
    assert!(outbox.is_empty());
    let late = outbox.answered(&attempt, executed(1), LogIndex::new(4));
    assert_eq!(late, Ok(Vec::new()), "nobody is told twice");
    assert_eq!(
        outbox.executed(batch, &SubBatchOutcome::StaleBoot, LogIndex::new(5)),
        Err(Superseded)
    );
}

#[test]
fn a_queued_attempt_is_refused_without_a_leader() {
    let mut outbox = outbox();
    let waiting = submit(&mut outbox, "waiting");

    let (outcomes, _) = outbox.refuse_unsent(WriteRefusal::NoLeader);
    assert_eq!(outcomes, [("waiting", NO_LEADER)]);
    assert!(!waiting.permit.claim());
    outbox.attempt_failed(&waiting, AttemptFailure::NotExecuted);
    assert!(outbox.is_empty());
}

#[test]
fn a_full_window_refuses_and_opens_again() {
    let limits = OutboxLimits {
        bytes_max: 2,
        ..OutboxLimits::default()
    };
    let mut outbox: TestOutbox = Outbox::new(NodeId::new(1), Boot::new(1), limits);
    let mut order = ConnectionOrder::default();
    push(&mut outbox, "ab");
    let pushed = outbox.push(&mut order, true, at(1), "c", command("c"));
    assert_eq!(pushed, Err("c"));

    let attempt = outbox.next_to_send().expect("waits");
    answer(&mut outbox, &attempt, 1, 1);
    push(&mut outbox, "c");
}

#[test]
fn a_newer_boot_supersedes_the_process() {
    let mut outbox = outbox();
    let attempt = submit(&mut outbox, "a");
    assert_eq!(
        outbox.answered(&attempt, SubBatchOutcome::StaleBoot, LogIndex::new(1)),
        Err(Superseded)
    );
}

#[test]
fn a_sub_batch_answered_without_results_was_executed() {
    let mut outbox = outbox();
    let attempt = submit(&mut outbox, "a");
    outbox.rewind();
    let outcomes = outbox.answered(
        &attempt,
        SubBatchOutcome::ExecutedForgotten,
        LogIndex::new(1),
    );
    assert_eq!(outcomes, Ok(vec![("a", WriteOutcome::Executed)]));
}
