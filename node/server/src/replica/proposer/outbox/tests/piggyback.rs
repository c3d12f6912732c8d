//! Reads that piggyback on the sub-batch of a write.

use super::*;

#[test]
fn without_a_leader_only_unsent_writes_are_refused() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push_on(&mut outbox, &mut order, "sent");
    let sent = outbox.next_to_send().expect("waits");
    assert!(sent.permit.claim());
    outbox.attempt_failed(&sent, AttemptFailure::Unknown);
    push_on(&mut outbox, &mut order, "unsent");
    outbox.piggyback(&mut order, "read").unwrap();

    let (outcomes, readers) = outbox.refuse_unsent(WriteRefusal::NoLeader);
    assert_eq!(outcomes, [("unsent", NO_LEADER)]);
    assert_eq!(readers, ["read"]);
    assert_eq!(
        outbox.next_to_send().expect("sent is re-sent").sub_batch,
        sent.sub_batch
    );
}

#[test]
fn without_a_leader_the_writes_that_wait_for_one_stay() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push_on(&mut outbox, &mut order, "sent");
    let sent = outbox.next_to_send().expect("it waits");
    assert!(sent.permit.claim());
    push_on(&mut outbox, &mut order, "unsent");
    push_on(&mut outbox, &mut order, "waiting");
    let outcomes = outbox.refuse_unsent_of(Monotonic::default(), |write| *write != "waiting");
    assert_eq!(outcomes, [("unsent", NO_LEADER)]);
    let next = outbox.next_to_send().expect("it has stayed");
    assert_eq!(&next.sub_batch.commands[..], b"waiting");
}

#[test]
fn a_read_piggybacks_on_the_unsent_writes_of_its_connection() {
    let mut outbox = outbox();
    let (mut order, mut unrelated) = (ConnectionOrder::default(), ConnectionOrder::default());
    assert_eq!(
        outbox.piggyback(&mut order, "before any write"),
        Err("before any write")
    );
    push_on(&mut outbox, &mut order, "w1");
    assert_eq!(outbox.piggyback(&mut unrelated, "r0"), Err("r0"));
    outbox.piggyback(&mut order, "r1").unwrap();
    push_on(&mut outbox, &mut order, "w2");

    let first = outbox.next_to_send().expect("waits");
    assert_eq!(&first.sub_batch.commands[..], b"w1", "r1 must not see w2");
    let second = outbox.next_to_send().expect("waits");
    assert_eq!(
        outbox.piggyback(&mut order, "r2"),
        Err("r2"),
        "w2 is in flight"
    );
    assert_eq!(outbox.applied(first.sub_batch.id.batch), ["r1"]);
    assert_eq!(outbox.applied(second.sub_batch.id.batch), [] as [&str; 0]);
}

#[test]
fn the_open_sub_batch_waits_for_the_awaited_writes_and_a_resend_does_not() {
    let mut outbox = outbox();
    let lost = submit(&mut outbox, "w1");
    outbox.awaited_count = 2;
    push(&mut outbox, "w2");
    assert!(!outbox.is_due());
    outbox.attempt_failed(&lost, AttemptFailure::Unknown);
    let resent = outbox.next_to_send().expect("it is closed");
    answer(&mut outbox, &resent, 1, 1);
    assert!(outbox.next_to_send().is_none());
    push(&mut outbox, "w3");
    let gathered = outbox.next_to_send().expect("it is complete");
    assert_eq!(&gathered.sub_batch.commands[..], b"w2w3");
}

#[test]
fn a_write_that_no_piggybacked_read_can_see_joins_the_sub_batch() {
    let mut outbox = outbox();
    let (mut order, mut unrelated) = (ConnectionOrder::default(), ConnectionOrder::default());
    push_on(&mut outbox, &mut order, "w1");
    outbox.piggyback(&mut order, "r1").unwrap();
    let pushed = outbox.push(&mut order, false, at(1_000), "w2", command("w2"));
    pushed.expect("it fits");
    push_on(&mut outbox, &mut unrelated, "w3");
    push_on(&mut outbox, &mut order, "w4");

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
    push_on(&mut outbox, &mut order, "w1");
    outbox.piggyback(&mut order, "r1").unwrap();
    push_on(&mut outbox, &mut order, "w2");
    outbox.piggyback(&mut order, "r2").unwrap();
    push_on(&mut outbox, &mut order, "w3");
    outbox.piggyback(&mut order, "r3").unwrap();
    assert_eq!(outbox.skipped(BatchNumber::new(2)), ["r1", "r2"]);
    assert_eq!(outbox.skipped(BatchNumber::new(2)), [] as [&str; 0]);
    assert_eq!(outbox.applied(BatchNumber::new(3)), ["r3"]);
}

#[test]
fn numbers_taken_back_are_forgotten_by_their_connection() {
    let (mut outbox, mut order) = (outbox(), ConnectionOrder::default());
    push_on(&mut outbox, &mut order, "w1");
    outbox.piggyback(&mut order, "r1").unwrap();
    push_on(&mut outbox, &mut order, "w2");
    outbox.piggyback(&mut order, "r2").unwrap();
    push_on(&mut outbox, &mut order, "w3");
    outbox.refuse_unsent(WriteRefusal::NoLeader);

    assert_eq!(
        outbox.piggyback(&mut order, "r3"),
        Err("r3"),
        "w3 was refused: the read must not wait for a number that others will get"
    );
    push_on(&mut outbox, &mut order, "w4");
    push_on(&mut outbox, &mut order, "w5");
    let attempt = outbox.next_to_send().expect("waits");
    assert_eq!(attempt.sub_batch.id.batch, BatchNumber::new(1));
    assert_eq!(
        attempt.sub_batch.command_count, 2,
        "no earlier piggyback cuts"
    );
}
