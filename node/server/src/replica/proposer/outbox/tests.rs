//! Tests the outbox against scripted leaders: order, resending, deadlines, piggybacked reads.

mod deferral;

use bytes::BufMut;
use kelp_raft::{OperationRef, ReplyStatus, Revision, SubBatchOutcome};

use super::*;

type TestOutbox = Outbox<&'static str, &'static str>;

fn outbox() -> TestOutbox {
    Outbox::new(NodeId::new(2), Boot::new(7), OutboxLimits::default())
}

fn at(millis: u64) -> Monotonic {
    Monotonic::from_nanos(millis * 1_000_000)
}

fn push(outbox: &mut TestOutbox, order: &mut ConnectionOrder, name: &'static str) {
    push_until(outbox, order, name, 1_000);
}

/// Pushes a write whose deadline is at `millis`.
fn push_until(
    outbox: &mut TestOutbox,
    order: &mut ConnectionOrder,
    name: &'static str,
    millis: u64,
) {
    outbox
        .push(order, true, at(millis), name, |buffer| {
            buffer.put_slice(name.as_bytes());
        })
        .expect("it fits");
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
    outcomes.expect("not fenced")
}

fn names(outcomes: &Outcomes<&'static str>) -> Vec<&'static str> {
    outcomes.iter().map(|(name, _)| *name).collect()
}

#[test]
fn a_write_that_makes_a_sub_batch_too_long_for_a_leader_starts_another() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "a");
    let long = outbox.push(&mut order, false, at(1_000), "long", |buffer| {
        buffer.put_bytes(b'l', COMMAND_BYTES_MAX);
    });
    assert_eq!(long, Ok(()));
    for (name, bytes) in [("a", 1), ("long", COMMAND_BYTES_MAX)] {
        let attempt = outbox.next_to_send().expect("a sub-batch waits");
        assert_eq!(attempt.sub_batch.commands.len(), bytes);
        assert_eq!(attempt.sub_batch.command_count, 1);
        let outcomes = outbox.answered(&attempt, executed(1), LogIndex::new(9));
        assert_eq!(names(&outcomes.expect("not fenced")), [name]);
    }
    assert!(outbox.is_empty());
}

#[test]
fn a_pop_has_a_deadline_only_until_it_is_sent() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    outbox.awaits_outcome = |name| name.ends_with("pop");
    push(&mut outbox, &mut order, "sent pop");
    push(&mut outbox, &mut order, "set");
    let attempt = outbox.next_to_send().expect("a sub-batch waits");
    assert!(attempt.permit.claim());
    push(&mut outbox, &mut order, "unsent pop");
    let refused = WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed);
    assert_eq!(
        outbox.expire(at(1_000)),
        [("set", WriteOutcome::Unknown), ("unsent pop", refused)]
    );
    outbox.give_up(at(2_000), |_| true);
    assert!(outbox.expire(at(2_000)).is_empty());
    let outcomes = outbox.answered(&attempt, executed(2), LogIndex::new(9));
    assert_eq!(names(&outcomes.expect("not fenced")), ["sent pop"]);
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
    let statuses = [
        ReplyStatus::Ok,
        ReplyStatus::Ok,
        ReplyStatus::KeyTooLong,
        ReplyStatus::Ok,
        ReplyStatus::Ok,
        ReplyStatus::Ok,
    ];
    let outcome = SubBatchOutcome::Executed(statuses.map(CommandReply::of).into());
    let outcomes = outbox.answered(&attempt, outcome, LogIndex::new(9));
    let outcomes = outcomes.expect("not fenced");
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
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "a");
    push(&mut outbox, &mut order, "b");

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
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    let mut attempts = Vec::new();
    for _ in 0..OutboxLimits::default().sent_before_collecting {
        push(&mut outbox, &mut order, "a");
        attempts.push(outbox.next_to_send().expect("few are in flight"));
    }
    push(&mut outbox, &mut order, "d");
    push(&mut outbox, &mut order, "e");
    assert!(outbox.next_to_send().is_none());

    outbox
        .answered(&attempts[0], executed(1), LogIndex::new(1))
        .expect("not fenced");
    let next = outbox.next_to_send().expect("one was answered");
    assert_eq!(next.sub_batch.command_count, 2);
    assert_eq!(next.sub_batch.floor, BatchNumber::new(2));
}

#[test]
fn a_broken_route_sends_everything_again_unchanged_and_in_order() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "a");
    let first = outbox.next_to_send().expect("waits");
    push(&mut outbox, &mut order, "b");
    let second = outbox.next_to_send().expect("waits");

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
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "a");
    let _lost = outbox.next_to_send().expect("waits");
    push(&mut outbox, &mut order, "b");
    let second = outbox.next_to_send().expect("waits");

    let gap = SubBatchOutcome::Gap {
        expected: BatchNumber::new(1),
    };
    assert!(
        outbox
            .answered(&second, gap, LogIndex::new(3))
            .expect("not fenced")
            .is_empty()
    );
    let batches: Vec<_> = std::iter::from_fn(|| outbox.next_to_send())
        .map(|attempt| attempt.sub_batch.id.batch)
        .collect();
    assert_eq!(batches, [BatchNumber::new(1), BatchNumber::new(2)]);
}

#[test]
fn only_what_was_refused_and_what_lies_behind_it_is_sent_again() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    let mut attempts = Vec::new();
    for name in ["a", "b", "c"] {
        push(&mut outbox, &mut order, name);
        attempts.push(outbox.next_to_send().expect("waits"));
    }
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
    push(&mut outbox, &mut ConnectionOrder::default(), "a");
    let attempt = outbox.next_to_send().expect("waits");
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
        Err(Fenced)
    );
}

#[test]
fn while_answers_are_late_little_is_sent_and_the_rest_is_refused_in_time() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    let mut write = |outbox: &mut TestOutbox, name, deadline| {
        let encode = |buffer: &mut BytesMut| buffer.put_bytes(u8::MAX, 20 << 10);
        let pushed = outbox.push(&mut order, false, at(deadline), name, encode);
        pushed.expect("it fits");
    };
    outbox.expire(at(0));
    write(&mut outbox, "slow", 5_000);
    let slow = outbox.next_to_send().expect("waits");
    assert!(slow.permit.claim());
    outbox.expire(at(3_000));
    let answered = outbox.answered(&slow, executed(1), LogIndex::new(1));
    assert_eq!(answered.map(|outcomes| outcomes.len()), Ok(1));

    for (name, deadline) in [("sent", 5_000), ("short", 5_000), ("long", 12_000)] {
        write(&mut outbox, name, deadline);
    }
    let sent = outbox.next_to_send().expect("one is always sent");
    assert_eq!(sent.sub_batch.command_count, 1, "sub-batches are small now");
    assert!(sent.permit.claim());
    assert!(outbox.next_to_send().is_none(), "the window is full");
    let refused = WriteOutcome::NotExecuted(WriteRefusal::Overloaded);
    assert_eq!(outbox.expire(at(3_020)), [("short", refused)]);
}

#[test]
fn a_deadline_after_sending_is_unknown_and_the_sub_batch_stays() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "a");
    let attempt = outbox.next_to_send().expect("waits");
    assert!(attempt.permit.claim());

    assert_eq!(outbox.expire(at(1_001)), [("a", WriteOutcome::Unknown)]);
    assert!(outbox.expire(at(1_002)).is_empty());
    assert!(!outbox.is_empty());
    assert!(answer(&mut outbox, &attempt, 1, 1).is_empty());
    assert!(outbox.is_empty());
}

#[test]
fn a_deadline_before_sending_removes_the_command() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "late");
    push_until(&mut outbox, &mut order, "b", 9_000);

    let refused = WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed);
    assert_eq!(outbox.expire(at(1_000)), [("late", refused)]);
    let attempt = outbox.next_to_send().expect("b waits");
    assert_eq!(
        (
            attempt.sub_batch.command_count,
            &attempt.sub_batch.commands[..]
        ),
        (1, &b"b"[..])
    );
}

#[test]
fn a_deadline_in_a_refused_attempt_removes_the_command() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "late");
    push_until(&mut outbox, &mut order, "b", 9_000);
    let refused = outbox.next_to_send().expect("waits");
    outbox.attempt_failed(&refused, AttemptFailure::NotExecuted);

    let outcome = WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed);
    assert_eq!(outbox.expire(at(1_000)), [("late", outcome)]);
    let attempt = outbox.next_to_send().expect("b waits");
    assert_eq!(&attempt.sub_batch.commands[..], b"b");
    assert_eq!(attempt.sub_batch.id.batch, BatchNumber::new(1));
}

#[test]
fn a_deadline_while_the_attempt_is_queued_removes_the_command() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "sent");
    let sent = outbox.next_to_send().expect("waits");
    assert!(sent.permit.claim());
    push(&mut outbox, &mut order, "late");
    let waiting = outbox.next_to_send().expect("waits");
    push_until(&mut outbox, &mut order, "b", 9_000);
    let behind = outbox.next_to_send().expect("waits");

    let refused = WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed);
    assert_eq!(
        outbox.expire(at(1_000)),
        [("sent", WriteOutcome::Unknown), ("late", refused)]
    );
    assert!(!waiting.permit.claim() && !behind.permit.claim());
    outbox.attempt_failed(&waiting, AttemptFailure::NotExecuted);
    outbox.attempt_failed(&behind, AttemptFailure::NotExecuted);

    let again: Vec<_> = std::iter::from_fn(|| outbox.next_to_send()).collect();
    let commands: Vec<_> = again
        .iter()
        .map(|attempt| &attempt.sub_batch.commands[..])
        .collect();
    assert_eq!(commands, [&b""[..], b"b"], "what was sent is in flight");
    assert!(again.iter().all(|attempt| attempt.is_repeated));
}

#[test]
fn a_queued_attempt_is_refused_without_a_leader() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "waiting");
    let waiting = outbox.next_to_send().expect("waits");

    let (outcomes, _) = outbox.refuse_unsent(WriteRefusal::NoLeader);
    let refused = WriteOutcome::NotExecuted(WriteRefusal::NoLeader);
    assert_eq!(outcomes, [("waiting", refused)]);
    assert!(!waiting.permit.claim());
    outbox.attempt_failed(&waiting, AttemptFailure::NotExecuted);
    assert!(outbox.is_empty());
}

#[test]
fn without_a_leader_only_unsent_writes_are_refused() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "sent");
    let sent = outbox.next_to_send().expect("waits");
    assert!(sent.permit.claim());
    outbox.attempt_failed(&sent, AttemptFailure::Unknown);
    push(&mut outbox, &mut order, "unsent");
    outbox
        .piggyback(&mut order, "rider")
        .expect("the write is unsent");

    let (outcomes, readers) = outbox.refuse_unsent(WriteRefusal::NoLeader);
    assert_eq!(
        outcomes,
        [("unsent", WriteOutcome::NotExecuted(WriteRefusal::NoLeader))]
    );
    assert_eq!(readers, ["rider"]);
    assert_eq!(
        outbox.next_to_send().expect("sent is re-sent").sub_batch,
        sent.sub_batch
    );
}

#[test]
fn a_read_piggybacks_on_unsent_writes() {
    let mut outbox = outbox();
    let (mut order, mut unrelated) = (ConnectionOrder::default(), ConnectionOrder::default());
    assert_eq!(
        outbox.piggyback(&mut order, "before any write"),
        Err("before any write")
    );
    push(&mut outbox, &mut order, "w1");
    outbox
        .piggyback(&mut unrelated, "r0")
        .expect("w1 is unsent");
    outbox.piggyback(&mut order, "r1").expect("w1 is unsent");
    push(&mut outbox, &mut order, "w2");

    let first = outbox.next_to_send().expect("waits");
    assert_eq!(&first.sub_batch.commands[..], b"w1", "r1 must not see w2");
    let second = outbox.next_to_send().expect("waits");
    assert_eq!(
        outbox.piggyback(&mut order, "r2"),
        Err("r2"),
        "w2 is in flight"
    );
    assert_eq!(outbox.applied(first.sub_batch.id.batch), ["r0", "r1"]);
    assert!(outbox.applied(second.sub_batch.id.batch).is_empty());
}

#[test]
fn reads_that_cut_sub_batches_soon_ask_the_quorum_instead() {
    let mut outbox = outbox();
    let mut cuts = 0;
    push(&mut outbox, &mut ConnectionOrder::default(), "w");
    loop {
        let mut order = ConnectionOrder::default();
        if outbox.piggyback(&mut order, "r").is_err() {
            break;
        }
        push(&mut outbox, &mut order, "behind r");
        cuts += 1;
    }
    assert_eq!(cuts, OutboxLimits::default().sent_before_collecting + 1);
    let mut order = ConnectionOrder::default();
    push(&mut outbox, &mut order, "own");
    outbox
        .piggyback(&mut order, "r")
        .expect("its own write is unsent");
}

#[test]
fn reads_do_not_wait_for_the_writes_of_others_while_answers_take_long() {
    let mut outbox = outbox();
    let rides = |outbox: &mut TestOutbox| {
        let mut unrelated = ConnectionOrder::default();
        outbox.piggyback(&mut unrelated, "r").is_ok()
    };
    push(&mut outbox, &mut ConnectionOrder::default(), "w1");
    let attempt = outbox.next_to_send().expect("waits");
    push(&mut outbox, &mut ConnectionOrder::default(), "w2");
    outbox.expire(at(20));
    assert!(rides(&mut outbox));
    outbox.expire(at(40));
    assert!(
        !rides(&mut outbox),
        "w1 has had no answer for a whole interval"
    );

    answer(&mut outbox, &attempt, 1, 1);
    outbox.expire(at(60));
    assert!(rides(&mut outbox));
}

#[test]
fn a_write_that_no_piggybacked_read_can_see_joins_the_sub_batch() {
    let mut outbox = outbox();
    let (mut order, mut unrelated) = (ConnectionOrder::default(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "w1");
    outbox.piggyback(&mut order, "r1").expect("w1 is unsent");
    outbox
        .push(&mut order, false, at(1_000), "w2", |buffer| {
            buffer.put_slice(b"w2");
        })
        .expect("it fits");
    push(&mut outbox, &mut unrelated, "w3");
    push(&mut outbox, &mut order, "w4");

    let first = outbox.next_to_send().expect("waits");
    assert_eq!(&first.sub_batch.commands[..], b"w1w2w3");
    let second = outbox.next_to_send().expect("waits");
    assert_eq!(
        &second.sub_batch.commands[..],
        b"w4",
        "r1 must not see it, and the cut is made where it is asked for"
    );
}

#[test]
fn piggybacked_reads_that_a_snapshot_skipped_are_returned() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "w1");
    outbox.piggyback(&mut order, "r1").expect("w1 is unsent");
    push(&mut outbox, &mut order, "w2");
    outbox.piggyback(&mut order, "r2").expect("w2 is unsent");
    push(&mut outbox, &mut order, "w3");
    outbox.piggyback(&mut order, "r3").expect("w3 is unsent");
    assert_eq!(outbox.skipped(BatchNumber::new(2)), ["r1", "r2"]);
    assert!(outbox.skipped(BatchNumber::new(2)).is_empty());
    assert_eq!(outbox.applied(BatchNumber::new(3)), ["r3"]);
}

#[test]
fn a_full_window_refuses_and_opens_again() {
    let limits = OutboxLimits {
        bytes_max: 2,
        ..OutboxLimits::default()
    };
    let mut outbox: TestOutbox = Outbox::new(NodeId::new(1), Boot::new(1), limits);
    let mut order = ConnectionOrder::default();
    push(&mut outbox, &mut order, "ab");
    assert_eq!(
        outbox.push(&mut order, true, at(1), "c", |buffer| buffer
            .put_slice(b"c")),
        Err("c")
    );

    let attempt = outbox.next_to_send().expect("waits");
    answer(&mut outbox, &attempt, 1, 1);
    push(&mut outbox, &mut order, "c");
}

#[test]
fn a_newer_boot_fences_the_process() {
    let mut outbox = outbox();
    push(&mut outbox, &mut ConnectionOrder::default(), "a");
    let attempt = outbox.next_to_send().expect("waits");
    assert_eq!(
        outbox.answered(&attempt, SubBatchOutcome::StaleBoot, LogIndex::new(1)),
        Err(Fenced)
    );
}

#[test]
fn a_sub_batch_answered_without_results_was_executed() {
    let mut outbox = outbox();
    push(&mut outbox, &mut ConnectionOrder::default(), "a");
    let attempt = outbox.next_to_send().expect("waits");
    outbox.rewind();
    let outcomes = outbox.answered(
        &attempt,
        SubBatchOutcome::ExecutedForgotten,
        LogIndex::new(1),
    );
    assert_eq!(outcomes, Ok(vec![("a", WriteOutcome::Executed)]));
}

#[test]
fn numbers_taken_back_are_forgotten_by_their_connection() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push(&mut outbox, &mut order, "w1");
    outbox.piggyback(&mut order, "r1").expect("w1 is unsent");
    push(&mut outbox, &mut order, "w2");
    outbox.piggyback(&mut order, "r2").expect("w2 is unsent");
    push(&mut outbox, &mut order, "w3");
    outbox.refuse_unsent(WriteRefusal::NoLeader);

    assert_eq!(
        outbox.piggyback(&mut order, "r3"),
        Err("r3"),
        "w3 was refused: the read must not wait for a number that others will get"
    );
    push(&mut outbox, &mut order, "w4");
    push(&mut outbox, &mut order, "w5");
    let attempt = outbox.next_to_send().expect("waits");
    assert_eq!(attempt.sub_batch.id.batch, BatchNumber::new(1));
    assert_eq!(
        attempt.sub_batch.command_count, 2,
        "no earlier piggyback cuts"
    );
}
