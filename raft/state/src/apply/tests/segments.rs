//! Strings in segments under the opcodes, in views and for watchers.

use std::assert_matches;

use kelp_redis::layout::ELEMENT;
use kelp_redis::{Kind, Rules};
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::changes::{Changes, Trimmed, Watched};
use crate::reference::ReferenceModel;
use crate::state::{CachedRecord, ScanRange, StateError};
use crate::testing::commands;
use crate::testing::redis::entry_of;

const HUGE: &str = "setbit huge 4294967295 1";

fn large() -> Bytes {
    b"0123456789".repeat(10_000).into()
}

fn large_and(tail: &str) -> Bytes {
    [&large()[..], tail.as_bytes()].concat().into()
}

/// The key `k` has `large_and("x")` in segments.
fn replica() -> Replica {
    let mut replica = Replica::new();
    let operations = [
        raise(first_with(Rules::has_segments)),
        set("k", large()),
        append("k", "x"),
    ];
    replica.run_at(NOW, &operations);
    replica
}

fn row_count(replica: &Replica) -> usize {
    replica
        .dump()
        .iter()
        .filter(|row| row.0[0] == ELEMENT)
        .count()
}

#[test]
fn opcodes_on_large_strings_equal_the_model() {
    let mut draws = (0_u64..).map(|count| xxh3_64(&count.to_be_bytes()));
    let mut below = |end: usize| usize::try_from(draws.next().unwrap() % end as u64).unwrap();
    let is = |tail| Condition::Value(large_and(tail));
    let operations = [
        set("k", large()),
        set("k", large()),
        set_expiring("k", Expiry::Keep),
        append("k", "x"),
        append("k", "x"),
        append("k", large()),
        append("k", vec![0; 5_000]),
        expire("k", Expiry::After(5)),
        expire("k", Expiry::After(50)),
        expire("k", Expiry::Never),
        increment("k", 1, Expiry::Never),
        swap("k", is("x"), Some(large())),
        swap("k", is("y"), None),
        transaction(&[(b"k", is("x").borrow())], &[remove("k")], &[get("k")]),
        delete_range(9, "", ""),
        sweep(clock(0), 9),
    ];
    let (mut replica, mut model) = (Replica::new(), ReferenceModel::default());
    for index in 0..400 {
        let chosen: Vec<_> = match index {
            20 => vec![raise(first_with(Rules::has_segments))],
            200 => vec![raise(first_with(Rules::splits_medium_strings))],
            _ if index < 2 => vec![raise(9)],
            _ => (0..3)
                .map(|_| operations[below(operations.len())].clone())
                .collect(),
        };
        let own = sub_batch(id(1, 1, index + 1), index + 1, &commands(&chosen));
        model.tick(index);
        let expected = model.apply(index << 16, &own, |_| ());
        let applied = replica.apply(&entry(index, vec![own]));
        assert!(applied.outcome.sub_batches == [expected], "{index}");
        let expected = model.database(0).pop().map(|(_, _, value)| value);
        let scanned = replica.view().scan(ScanRange::all(0)).next();
        assert!(
            scanned.map(|found| found.unwrap().1.value) == expected,
            "{index}"
        );
        assert!(replica.value(b"k") == expected, "{index}");
    }
    assert!(row_count(&replica) > 0, "puts have left rows");
}

#[test]
fn append_and_expire_write_a_few_bytes() {
    let replica = replica();
    for operation in [append("k", "y"), expire("k", Expiry::After(9))] {
        let (replies, batch, _) = replica.trial(&[operation]);
        assert_eq!(replies[0].status, ReplyStatus::Ok);
        let values = batch.operations().filter_map(|(_, value)| value);
        assert!(values.map(Bytes::len).sum::<usize>() < 5_000);
    }
}

#[test]
fn opcodes_that_remove_a_string_remove_its_segments() {
    for operations in [
        vec![remove("k")],
        vec![delete_range(9, "", "")],
        vec![expire("k", Expiry::After(0))],
        vec![expire("k", Expiry::After(1))],
    ] {
        let mut replica = replica();
        assert_eq!(row_count(&replica), 25);
        replica.run_at(NOW, &operations);
        replica.run_at(NOW + 1, &[sweep(clock(0), 9)]);
        assert_eq!(row_count(&replica), 0, "{operations:?}");
    }
}

#[test]
fn only_readers_of_the_whole_value_refuse_a_string_over_the_limit() {
    let mut replica = replica();
    let other = Condition::Value("x".into());
    let replies = replica.run_at(
        NOW,
        &[
            redis(HUGE),
            transaction(&[], &[remove("k"), get("huge")], &[]),
            append("huge", "x"),
            swap("huge", other.clone(), None),
            transaction(&[(b"huge", ConditionRef::Exists)], &[], &[]),
            transaction(&[(b"huge", other.borrow())], &[], &[]),
        ],
    );
    let too_large = ReplyStatus::ValueTooLarge;
    let expected = [too_large, too_large, ReplyStatus::ConditionFalse];
    assert_eq!(statuses(&replies[1..4]), expected);
    assert_eq!([replies[4].value[0], replies[5].value[0]], [1, 0]);

    let view = replica.view();
    let error = view.get(0, b"huge").unwrap_err();
    assert_matches!(error, StateError::TooLarge { bytes, .. } if bytes == 1 << 29);
    assert!(view.head(0, b"huge").unwrap().is_some());
    assert!(view.redis(0).unwrap().head(0, b"huge").unwrap().is_some());
    assert_eq!(view.get_cached(0, b"k").unwrap(), CachedRecord::NeedsDisk);
    assert_eq!(view.count(ScanRange::all(0), 9).unwrap(), 2);
    let mut scan = view.scan(ScanRange::all(0));
    assert_matches!(scan.next(), Some(Err(StateError::TooLarge { .. })));
    let mut steps = view.scan(ScanRange::all(0)).with_collections().steps(9);
    for expected in [(Bytes::new(), true), (large_and("x"), false)] {
        let Some(Ok(crate::ScanStep::Record(_, record))) = steps.next() else {
            panic!("a key is not listed")
        };
        assert!((record.value, steps.is_too_long()) == expected);
    }
}

#[test]
fn views_read_a_string_up_to_the_limit_of_their_feature_version() {
    let mut replica = replica();
    replica.run_at(NOW, &[redis("setrange k 9999999 x")]);
    assert!(replica.view().get(0, b"k").is_err());
    replica.run_at(NOW, &[raise(first_with(Rules::has_large_values))]);
    assert_eq!(replica.record(b"k").value.len(), 10_000_000);
}

#[test]
fn a_put_within_a_transaction_does_not_bring_back_older_segments() {
    let mut replica = replica();
    let put = |value| Operation::Put {
        key: "k".into(),
        value,
        expiry: Expiry::After(5),
    };
    let (renew, zeros) = (expire("k", Expiry::After(9)), Bytes::from(vec![0; 70_000]));
    let steps = [put(large()), renew.clone(), put(zeros.clone()), renew];
    replica.run_at(NOW, &[transaction(&[], &steps, &[])]);
    assert!(replica.value(b"k") == Some(zeros));
}

#[test]
fn a_long_key_does_not_multiply_the_bytes_of_an_append() {
    let mut replica = replica();
    let (key, value) = (
        Bytes::from(vec![0; KEY_BYTES_MAX]),
        vec![1; VALUE_BYTES_MAX / 2],
    );
    let mut run = |operation| replica.run_at(NOW, &[operation]).remove(0);
    run(set(key.clone(), value.clone()));
    assert_eq!(run(append(key.clone(), value.clone())).value, "8388608");
    let mut rename = request("rename k");
    rename.commands[0].push(key.clone());
    run(operation_of(&rename));
    let refusal = run(append(key.clone(), value));
    assert_eq!(refusal.status, ReplyStatus::ValueTooLarge);
    assert_eq!(run(append(key, "y")).value, "100002");
}

/// Applies one entry, and returns a replica's list of its changes.
fn changes_of(replica: &mut Replica, kept_bytes: usize, operations: &[Operation]) -> Changes {
    let (_, _, effects) = replica.trial(operations);
    let applied = replica.apply(&entry_of(replica.next_index(), NOW, operations));
    let mut typed: Vec<_> = applied.changes.into_iter().map(|it| (it, None)).collect();
    effects.add_types(&mut typed);
    let changes = Changes::new(kept_bytes);
    changes.push(typed, replica.view().revision().unwrap());
    changes
}

const ALL_KEYS: Watched = Watched {
    database: 0,
    key: Bytes::new(),
    is_prefix: true,
};

/// The values that a watcher gets in pages of one byte.
fn watch(operations: &[Operation]) -> Vec<(Option<Bytes>, Option<Kind>)> {
    let mut replica = replica();
    let changes = changes_of(&mut replica, 1 << 20, operations);
    let (mut after, mut values) = (Revision::ABSENT, Vec::new());
    while after < changes.through() {
        let page = changes.read_whole(replica.view(), &ALL_KEYS, after, 1, VALUE_BYTES_MAX);
        let page = page.unwrap();
        let bytes_max = page.bytes_max();
        let (found, through) = page.complete().unwrap();
        assert!(found.len() <= 1 && through > after);
        for (change, kind) in found {
            assert!(change.value.as_ref().map_or(0, Bytes::len) < bytes_max);
            values.push((change.value, kind));
        }
        after = through;
    }
    values
}

#[test]
fn a_watcher_gets_each_change_and_each_value_that_was_not_overwritten() {
    let value = |tail| (Some(large_and(tail)), None);
    let omitted = || (None, Some(Kind::String));
    let grown = [
        append("k", "y"),
        expire("k", Expiry::After(9)),
        redis("append k z"),
    ];
    assert!(watch(&grown) == [value("xy"), value("xy"), value("xyz")]);
    let edited = [
        append("k", "y"),
        redis("setrange k 100000 a"),
        append("k", "z"),
    ];
    assert!(watch(&edited) == [omitted(), value("ay"), value("ayz")]);
    assert!(watch(&[append("k", "y"), remove("k")]) == [omitted(), (None, None)]);
    let replaced = [append("k", "y"), set("k", large()), append("k", "ab")];
    assert!(watch(&replaced) == [omitted(), value(""), value("ab")]);
    let others = [redis(HUGE), redis("set k ''")];
    assert!(watch(&others) == [omitted(), (Some(Bytes::new()), None)]);
}

#[test]
fn a_watcher_must_scan_again_after_a_revision_with_more_bytes_than_are_kept() {
    let mut replica = replica();
    let script = "eval \"for i = 1, 11 do redis.call('setrange', i, 4000000, 'x') end\" 0";
    let changes = changes_of(&mut replica, 1 << 20, &[redis(script)]);
    let (after, bytes_max) = (Revision::ABSENT, VALUE_BYTES_MAX);
    let (found, _) = changes.read(&ALL_KEYS, after, 1).unwrap();
    assert!(found.len() == 11 && found.iter().all(|(change, _)| change.value.is_none()));
    let kept_from = found[0].0.revision;
    let result = changes.read_whole(replica.view(), &ALL_KEYS, after, 1, bytes_max);
    assert_eq!(result.err(), Some(Trimmed { kept_from }));
}

#[test]
fn a_string_that_is_put_and_renewed_again_and_again_has_the_rows_of_one_copy() {
    let mut replica = Replica::new();
    replica.run_at(NOW, &[raise(first_with(Rules::splits_medium_strings))]);
    let saved = |byte, length| {
        let put = Operation::Put {
            key: "k".into(),
            value: vec![byte; length].into(),
            expiry: Expiry::After(5),
        };
        [put, expire("k", Expiry::After(9))]
    };
    // Over 64 rows are deleted as a range.
    for before in [100_000, 300_000] {
        for (byte, length, rows) in [(2, 60_000, 15), (0, 60_000, 0), (3, 9_000, 3)] {
            replica.run_at(NOW, &[saved(1, before), saved(byte, length)].concat());
            assert_eq!(row_count(&replica), rows);
            assert!(replica.record(b"k").value == vec![byte; length]);
        }
    }
}
