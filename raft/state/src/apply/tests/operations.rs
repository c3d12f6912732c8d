//! Edge cases of conditional writes, increments, appends, batches and range deletes.

use super::*;

/// Deletes the first keys of the database from `first` on.
fn flush(count_max: u32, first: &'static str) -> Operation {
    delete_range(count_max, first, "")
}

fn add(key: &'static str, delta: i64) -> Operation {
    increment(key, delta, Expiry::Never)
}

/// Count and next key of a removed range.
fn removed(reply: &CommandReply) -> (u32, Bytes) {
    assert_eq!(reply.status, ReplyStatus::Ok);
    let count = u32::from_be_bytes(*reply.value.first_chunk().unwrap());
    (count, reply.value.slice(4..))
}

#[test]
fn a_key_whose_deadline_has_passed_counts_as_absent() {
    let mut replica = Replica::new();
    for key in ["n", "a", "x", "y"] {
        replica.write_expiring(key, "7", 1);
    }

    let operations = [
        add("n", 1),
        append("a", "2"),
        swap("x", Condition::Absent, Some("new".into())),
        swap("y", Condition::Exists, Some("new".into())),
    ];
    let replies = replica.run(&operations);
    assert_eq!(replica.value(b"n").unwrap(), "1");
    assert_eq!(replica.value(b"a").unwrap(), "2");
    assert_eq!(replica.value(b"x").unwrap(), "new");
    assert_eq!(replies[3], status(ReplyStatus::ConditionFalse));
}

#[test]
fn parts_of_a_batch_see_those_before_them() {
    let mut replica = Replica::new();
    let parts = [None, Some("1"), None, None].map(|value| ("a", value));
    let replies = replica.run(&[batch(&parts)]);
    let [ok, absent] = [ReplyStatus::Ok, ReplyStatus::NotFound].map(ReplyStatus::get);
    assert_eq!(replies[0].value[..], [absent, ok, ok, absent]);
}

#[test]
fn a_range_is_removed_piece_by_piece_with_what_the_same_entry_wrote_in_it() {
    let mut replica = Replica::new();
    replica.run(&[set("a", ""), set("c", ""), set("e", "")]);

    let replies = replica.run(&[
        set("b", ""),
        set("d", ""),
        remove("d"),
        remove("a"),
        flush(2, ""),
    ]);
    assert_eq!(removed(&replies[4]), (2, Bytes::from_static(b"e")));
    let replies = replica.run(&[flush(2, "e")]);
    assert_eq!(removed(&replies[0]), (1, Bytes::new()));
    let replies = replica.run(&[flush(2, "")]);
    assert_eq!(removed(&replies[0]), (0, Bytes::new()));
}

#[test]
fn a_range_ends_with_its_database() {
    let mut replica = Replica::new();
    let mut commands: Vec<_> = [0, 1, 2]
        .map(|database| set("k", "").command(database))
        .into();
    commands.push(flush(9, "").command(1));
    replica.execute(&commands);
    let held = [0, 1, 2].map(|database| replica.view().get(database, b"k").unwrap().is_some());
    assert_eq!(held, [true, false, true]);
}

#[test]
fn one_command_removes_a_bounded_number_of_keys() {
    let mut replica = Replica::new();
    let total = u32::try_from(DELETE_RANGE_KEYS_MAX).unwrap() + 1;
    let puts: Vec<_> = (0..total)
        .map(|number| put(&number.to_be_bytes(), b""))
        .collect();
    replica.execute(&puts);
    let replies = replica.run(&[flush(u32::MAX, "")]);
    let last = Bytes::copy_from_slice(&(total - 1).to_be_bytes());
    assert_eq!(removed(&replies[0]), (total - 1, last));
}

#[test]
fn a_value_is_not_appended_to_beyond_its_limit() {
    let mut replica = Replica::new();
    let longest = Bytes::from(vec![1; VALUE_BYTES_MAX]);
    replica.run(&[append("a", longest)]);
    let operations = [append("a", "x"), append("a", "")];
    let replies = replica.run(&operations);
    assert_eq!(replies[0], status(ReplyStatus::ValueTooLarge));
    assert_eq!(replies[1].value, VALUE_BYTES_MAX.to_string());
}

#[test]
fn resume_keys_of_ranges_count_as_work() {
    const COUNT: usize = 3_000;
    let mut replica = Replica::new();
    let long = set(vec![b'k'; KEY_BYTES_MAX], "");
    replica.run(&[long]);
    let replies = replica.run(&vec![flush(0, ""); COUNT]);
    assert_eq!(removed(&replies[0]), (0, vec![b'k'; KEY_BYTES_MAX].into()));
    assert_eq!(replies[COUNT - 1].status, ReplyStatus::TryAgain);
    let bytes: usize = replies.iter().map(|reply| reply.value.len()).sum();
    assert!(
        bytes < ENTRY_WORK_MAX + (1 << 20),
        "{bytes} bytes of replies"
    );
}
