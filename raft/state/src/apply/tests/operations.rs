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
fn numbers_are_added_up_within_the_range_and_refused_beyond() {
    let mut replica = Replica::new();
    let cases = [
        (add("n", 5), ReplyStatus::Ok),
        (add("n", -7), ReplyStatus::Ok),
        (set("max", "9223372036854775807"), ReplyStatus::Ok),
        (add("max", 1), ReplyStatus::OutOfRange),
        (add("max", 0), ReplyStatus::Ok),
        (set("word", "1x"), ReplyStatus::Ok),
        (add("word", 1), ReplyStatus::NotANumber),
    ];
    let (operations, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let replies = replica.run(&operations);
    assert_eq!(statuses(&replies), expected);
    assert_eq!(replies[1].value, "-2");
    assert_eq!(replica.value(b"n").unwrap(), "-2");
    assert_eq!(replica.value(b"max").unwrap(), "9223372036854775807");
    assert_eq!(replica.value(b"word").unwrap(), "1x");
}

#[test]
fn deadline_stays_with_a_number_and_with_appended_bytes_and_goes_with_a_put() {
    let mut replica = Replica::new();
    for key in ["n", "a", "p"] {
        replica.write_expiring(key, "1", 100);
    }
    let operations = [add("n", 1), append("a", "2"), set("p", "2")];
    replica.run(&operations);
    let deadline = |key: &[u8]| replica.record(key).expire_at;
    let expected = Some(clock(100));
    assert_eq!((deadline(b"n"), deadline(b"a")), (expected, expected));
    assert_eq!(deadline(b"p"), None);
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
fn a_batch_is_atomic_and_has_one_revision() {
    let mut replica = Replica::new();
    let sound = batch(&[("a", Some("1")), ("b", Some("2")), ("c", None)]);
    let replies = replica.run(&[set("c", "0"), sound]);
    assert_eq!(replies[1], done(0, 1));
    let revision = |key: &[u8]| replica.record(key).revision;
    assert_eq!(revision(b"a"), revision(b"b"));
    assert_eq!(replica.value(b"c"), None);

    let broken = batch(&[("d", Some("1")), ("", None)]);
    let replies = replica.run(&[broken]);
    assert_eq!(replies, [status(ReplyStatus::KeyEmpty)]);
    assert_eq!(replica.value(b"d"), None);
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
fn the_work_limit_applies_per_entry() {
    let mut replica = Replica::new();
    let large = Bytes::from(vec![1; VALUE_BYTES_MAX - 100]);
    replica.run(&[append("a", large.clone())]);
    let replies = replica.run(&vec![append("a", "x"); 20]);
    let done = replies
        .iter()
        .filter(|reply| reply.status == ReplyStatus::Ok);
    let done = done.count();
    assert_eq!(done, ENTRY_WORK_MAX / large.len() + 1);
    assert_eq!(replies[done], status(ReplyStatus::TryAgain));
    let replies = replica.run(&[append("a", "x")]);
    assert_eq!(replies[0].value, (large.len() + done + 1).to_string());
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
