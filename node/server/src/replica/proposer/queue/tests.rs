//! Copies of sub-batches, withdrawn ones, and those of earlier processes.

use bytes::Bytes;
use kelp_state::{LogIndex, NodeId, SubBatchOutcome, Term};
use tokio::sync::oneshot::error::TryRecvError;

use super::*;

type Answer = oneshot::Receiver<SubmitResult>;

fn sub_batch(node: u16, boot: u64, batch: u64) -> SubBatch {
    SubBatch {
        id: SubBatchId {
            node: NodeId::new(node),
            boot: Boot::new(boot),
            batch: BatchNumber::new(batch),
        },
        floor: BatchNumber::new(1),
        command_count: 1,
        commands: Bytes::from_static(b"command"),
    }
}

fn push(queue: &mut Queue, sub_batch: SubBatch) -> Answer {
    push_permitted(queue, sub_batch, SendPermit::default())
}

fn push_permitted(queue: &mut Queue, sub_batch: SubBatch, permit: SendPermit) -> Answer {
    let (answer, receiver) = oneshot::channel();
    queue.push(Submission {
        sub_batch,
        permit,
        answer,
    });
    receiver
}

/// The batches of the next entry, which is then applied at `index`.
fn commit(queue: &mut Queue, index: u64) -> Vec<u64> {
    let contents = queue.pack().contents;
    let batches = contents.sub_batches.iter().map(|copy| copy.id.batch.get());
    let batches: Vec<u64> = batches.collect();
    settle(queue, contents, index);
    batches
}

fn settle(queue: &mut Queue, contents: Contents, index: u64) {
    let outcome = EntryOutcome {
        index: LogIndex::new(index),
        term: Term::new(1),
        sub_batches: vec![SubBatchOutcome::ExecutedForgotten; contents.sub_batches.len()],
    };
    queue.settle(contents, Ok(outcome));
}

fn executed(index: u64) -> (SubBatchOutcome, LogIndex) {
    (SubBatchOutcome::ExecutedForgotten, LogIndex::new(index))
}

#[test]
fn a_copy_gets_the_outcome_of_the_one_that_waits_or_is_in_the_log() {
    let mut queue = Queue::default();
    let mut first = push(&mut queue, sub_batch(2, 1, 1));
    let mut second = push(&mut queue, sub_batch(2, 1, 1));
    assert_eq!(first.try_recv(), Ok(Err(SubmitError::Unknown)));
    let entry = queue.pack().contents;
    assert_eq!((entry.sub_batches.len(), queue.len()), (1, 0));

    let mut third = push(&mut queue, sub_batch(2, 1, 1));
    assert_eq!(second.try_recv(), Ok(Err(SubmitError::Unknown)));
    assert!(queue.is_empty(), "it is in the log");
    settle(&mut queue, entry, 7);
    assert_eq!(third.try_recv(), Ok(Ok(executed(7))));

    // A copy that arrives after its original was applied gets its outcome through the log.
    let mut late = push(&mut queue, sub_batch(2, 1, 1));
    assert_eq!(commit(&mut queue, 8), [1]);
    assert_eq!(late.try_recv(), Ok(Ok(executed(8))));
}

#[test]
fn a_withdrawn_sub_batch_is_refused_and_its_next_version_is_not() {
    let mut queue = Queue::default();
    let permit = SendPermit::default();
    let mut withdrawn = push_permitted(&mut queue, sub_batch(1, 1, 1), permit.clone());
    assert!(permit.withdraw());
    let mut next = push(&mut queue, sub_batch(1, 1, 1));
    assert_eq!(withdrawn.try_recv(), Ok(Err(SubmitError::Overloaded)));
    assert_eq!(commit(&mut queue, 7), [1]);
    assert_eq!(next.try_recv(), Ok(Ok(executed(7))));

    let permit = SendPermit::default();
    let mut withdrawn = push_permitted(&mut queue, sub_batch(1, 1, 2), permit.clone());
    assert!(permit.withdraw());
    assert_eq!(commit(&mut queue, 8), [] as [u64; 0]);
    assert_eq!(withdrawn.try_recv(), Ok(Err(SubmitError::Overloaded)));
}

#[test]
fn what_an_earlier_process_left_is_dropped_when_the_next_one_writes() {
    let mut queue = Queue::default();
    let mut left = push(&mut queue, sub_batch(2, 1, 8));
    let _other = push(&mut queue, sub_batch(3, 1, 9));
    let _next = push(&mut queue, sub_batch(2, 2, 1));
    assert_eq!(left.try_recv(), Err(TryRecvError::Closed));
    assert_eq!(queue.command_count(), 2);
    assert_eq!(commit(&mut queue, 7), [9, 1]);
    assert_eq!(queue.command_count(), 0);
}
