//! Edge cases of transactions. General behaviour is tested in `against_model`.

use super::operations::{run, set};
use super::*;
use crate::state::ScanRange;

fn transaction(
    comparisons: &[(&[u8], ConditionRef<'_>)],
    then: &[OperationRef<'_>],
    otherwise: &[OperationRef<'_>],
) -> Operation {
    let mut transaction = TransactionBuilder::new();
    for (key, condition) in comparisons {
        transaction.compare(key, condition).unwrap();
    }
    for operation in then {
        transaction.then(operation).unwrap();
    }
    for operation in otherwise {
        transaction.otherwise(operation).unwrap();
    }
    Operation::Transaction(transaction.finish())
}

fn range(first: &'static [u8], end: &'static [u8]) -> OperationRef<'static> {
    OperationRef::DeleteRange {
        count_max: u32::MAX,
        first,
        end,
    }
}

fn count(replica: &Replica) -> usize {
    let all = ScanRange::all(0);
    replica.view().count(all, usize::MAX).unwrap()
}

#[test]
fn a_range_over_the_limit_rolls_the_transaction_back() {
    let mut replica = Replica::new();
    let keys = TRANSACTION_RANGE_KEYS_MAX + 1;
    let puts: Vec<_> = (0..keys)
        .map(|number| put(&number.to_be_bytes(), b""))
        .collect();
    replica.send(sub_batch(id(1, 1, 1), 0, &puts));
    let new = OperationRef::put(b"new", b"");
    let everything = transaction(&[], &[new, range(b"", b"")], &[]);
    let after = set("after", "");
    let replies = run(&mut replica, 2, &[everything, after]);
    assert_eq!(replies[0], status(ReplyStatus::TransactionTooLarge));
    assert_eq!(replica.value(b"new"), None);
    assert_eq!(count(&replica), puts.len() + 1);

    let all_but_two = transaction(&[], &[range(b"\x00\x00\x00\x01", b"after")], &[]);
    let replies = run(&mut replica, 3, &[all_but_two]);
    assert_eq!(replies[0].status, ReplyStatus::Ok);
    assert_eq!(count(&replica), 2);
}

#[test]
fn replies_over_the_limit_roll_the_transaction_back() {
    let mut replica = Replica::new();
    let large = Operation::put(
        Bytes::from_static(b"large"),
        vec![1; VALUE_BYTES_MAX].into(),
    );
    run(&mut replica, 1, &[large]);
    let get = OperationRef::Get { key: b"large" };
    let delete = OperationRef::Delete { key: b"large" };
    let once = transaction(&[], &[get], &[]);
    let twice = transaction(&[], &[get, get, delete], &[]);
    let replies = run(&mut replica, 2, &[once, twice]);
    assert_eq!(replies[0].status, ReplyStatus::Ok);
    assert!(replies[0].value.len() > VALUE_BYTES_MAX);
    assert_eq!(replies[1], status(ReplyStatus::TransactionTooLarge));
    assert!(replica.value(b"large").is_some());
}

#[test]
fn a_range_that_ends_before_it_begins_holds_nothing() {
    let mut replica = Replica::new();
    let crossed = transaction(&[], &[range(b"z", b"a")], &[]);
    let replies = run(&mut replica, 1, &[set("k", ""), crossed]);
    assert_eq!(replies[1].status, ReplyStatus::Ok);
    assert_eq!(count(&replica), 1);
}

#[test]
fn a_transaction_that_only_reads_is_answered_by_a_view_as_by_the_log() {
    let mut replica = Replica::new();
    run(&mut replica, 1, &[set("a", "1"), set("b", "2")]);
    let gets = [b"a", b"b", b"c"].map(|key| OperationRef::Get { key });
    for condition in [ConditionRef::Exists, ConditionRef::Absent] {
        let operation = transaction(&[(b"a", condition)], &gets[..2], &gets[1..]);
        let OperationRef::Transaction(only_reads) = operation.borrow() else {
            panic!("it is one");
        };
        let read = replica.view().transaction(0, only_reads).unwrap().unwrap();
        let batch = if condition == ConditionRef::Exists {
            2
        } else {
            3
        };
        let replies = run(&mut replica, batch, std::slice::from_ref(&operation));
        assert_eq!(replies[0].value, read);
    }
}

#[test]
fn lists_within_lists_and_too_long_ones_are_malformed() {
    let get = OperationRef::Get { key: b"k" };
    let most = transaction(&[], &vec![get; 1_024], &[]).command(0);
    assert!(Operation::decode(&most).is_ok());
    let body = |list: &[u8]| Bytes::from([&[0, 0][..], list, &[0, 0]].concat());
    let nested = body(&[
        0,
        1,
        CommandOpcode::TRANSACTION.get(),
        0,
        0,
        0,
        0,
        6,
        0,
        0,
        0,
        0,
        0,
        0,
    ]);
    let mut long = body(&[4, 1]).to_vec();
    let one = [CommandOpcode::GET.get(), 0, 0, 0, 0, 1, b'k'];
    long.splice(4..4, one.repeat(1_025));
    for body in [nested, long.into()] {
        let head = CommandHead::new(CommandOpcode::TRANSACTION, 0);
        let command = Command::new(head, body);
        assert_eq!(Operation::decode(&command), Err(OperationError::Body));
    }
}
