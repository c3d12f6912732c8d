//! Edge cases of transactions. General behaviour is tested in `against_model`.

use super::*;
use crate::state::ScanRange;

fn range(first: &'static str, end: &'static str) -> Operation {
    delete_range(u32::MAX, first, end)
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
    replica.execute(&puts);
    let new = set("new", "");
    let everything = transaction(&[], &[new, range("", "")], &[]);
    let after = set("after", "");
    let replies = replica.run(&[everything, after]);
    assert_eq!(replies[0], status(ReplyStatus::TransactionTooLarge));
    assert_eq!(replica.value(b"new"), None);
    assert_eq!(count(&replica), puts.len() + 1);

    let all_but_two = transaction(&[], &[range("\x00\x00\x00\x01", "after")], &[]);
    let replies = replica.run(&[all_but_two]);
    assert_eq!(replies[0].status, ReplyStatus::Ok);
    assert_eq!(count(&replica), 2);
}

#[test]
fn replies_over_the_limit_roll_the_transaction_back() {
    let mut replica = Replica::new();
    replica.run(&[set("large", vec![1; VALUE_BYTES_MAX])]);
    let once = transaction(&[], &[get("large")], &[]);
    let twice = transaction(&[], &[get("large"), get("large"), remove("large")], &[]);
    let replies = replica.run(&[once, twice]);
    assert_eq!(replies[0].status, ReplyStatus::Ok);
    assert!(replies[0].value.len() > VALUE_BYTES_MAX);
    assert_eq!(replies[1], status(ReplyStatus::TransactionTooLarge));
    assert!(replica.value(b"large").is_some());
}

#[test]
fn a_range_that_ends_before_it_begins_holds_nothing() {
    let mut replica = Replica::new();
    let crossed = transaction(&[], &[range("z", "a")], &[]);
    let replies = replica.run(&[set("k", ""), crossed]);
    assert_eq!(replies[1].status, ReplyStatus::Ok);
    assert_eq!(count(&replica), 1);
}

#[test]
fn a_transaction_that_only_reads_is_answered_by_a_view_as_by_the_log() {
    let mut replica = Replica::new();
    replica.run(&[set("a", "1"), set("b", "2")]);
    let gets = ["a", "b", "c"].map(get);
    for condition in [ConditionRef::Exists, ConditionRef::Absent] {
        let operation = transaction(&[(b"a", condition)], &gets[..2], &gets[1..]);
        let OperationRef::Transaction(only_reads) = operation.borrow() else {
            panic!("it is one");
        };
        let read = replica.view().transaction(0, only_reads).unwrap().unwrap();

        let replies = replica.run(std::slice::from_ref(&operation));
        assert_eq!(replies[0].value, read);
    }
}

#[test]
fn lists_within_lists_and_too_long_ones_are_malformed() {
    let most = transaction(&[], &vec![get("k"); 1_024], &[]).command(0);
    assert!(Operation::decode(&most).is_ok());
    let body = |list: &[u8]| Bytes::from([&[0, 0][..], list, &[0, 0]].concat());
    let head = [0, 1, CommandOpcode::TRANSACTION.get(), 0, 0, 0, 0, 6];
    let nested = body(&[&head[..], &[0; 6]].concat());
    let mut long = body(&[4, 1]).to_vec();
    let one = [CommandOpcode::GET.get(), 0, 0, 0, 0, 1, b'k'];
    long.splice(4..4, one.repeat(1_025));
    for body in [nested, long.into()] {
        let head = CommandHead::new(CommandOpcode::TRANSACTION, 0);
        let command = Command::new(head, body);
        assert_eq!(Operation::decode(&command), Err(OperationError::Body));
    }
}
