use bytes::Bytes;
use kelp_seams::Monotonic;
use kelp_state::{NodeId, Revision};
use proptest::prelude::*;

use super::*;
use crate::{Change, Condition, Mark, Operation, Page, ProcessId, Record, Reply, Seen, Step};

const GOLDEN: &str = r#"{"history":1}
{"i":0,"t":5,"type":"invoke","p":3,"node":2,"f":"write","k":"a","v":"\\x00b"}
{"i":1,"t":6,"type":"invoke","p":4,"f":"scan","from":"","to":null,"limit":2,"reverse":false}
{"i":2,"t":7,"type":"ok","call":0,"rev":65536,"done":true}
{"i":3,"t":8,"type":"nemesis","mark":"begun","text":"cut n1 n2"}
{"i":4,"t":9,"type":"ok","call":1,"records":{"list":[{"k":"a","v":"\\x00b","rev":65536}],"more":false}}
{"i":5,"t":10,"type":"invoke","p":3,"f":"cas","k":"a","if":"absent","v":null}
{"i":6,"t":11,"type":"info","call":2,"why":"no reply"}
{"i":7,"t":12,"type":"invoke","p":5,"f":"read","k":"a"}
{"i":8,"t":13,"type":"fail","call":3,"why":"no leader"}
"#;

fn bytes() -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..6).prop_map(Bytes::from)
}

fn maybe() -> impl Strategy<Value = Option<Bytes>> {
    proptest::option::of(bytes())
}

fn revision() -> impl Strategy<Value = Option<Revision>> {
    proptest::option::of(any::<u64>().prop_map(Revision::new))
}

fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        Just(Condition::Exists),
        Just(Condition::Absent),
        bytes().prop_map(Condition::Value),
        any::<u64>().prop_map(|number| Condition::Revision(Revision::new(number))),
    ]
}

fn change() -> impl Strategy<Value = Change> {
    (bytes(), maybe()).prop_map(|(key, value)| match value {
        Some(value) => Change::Put { key, value },
        None => Change::Delete { key },
    })
}

/// A request and a reply of the matching type.
fn exchange() -> impl Strategy<Value = (Operation, Seen)> {
    let record = (bytes(), bytes(), revision()).prop_map(|(key, value, revision)| Record {
        key,
        value,
        revision,
    });
    let page = (bytes(), maybe(), any::<Option<u32>>(), any::<bool>()).prop_map(
        |(start, end, limit, reverse)| Page {
            start,
            end,
            limit,
            reverse,
        },
    );
    prop_oneof![
        (bytes(), maybe()).prop_map(|(key, value)| (Operation::Read { key }, Seen::Value(value))),
        (bytes(), any::<u64>(), maybe()).prop_map(|(key, age_millis, value)| {
            (Operation::StaleRead { key, age_millis }, Seen::Value(value))
        }),
        proptest::collection::vec((bytes(), maybe()), 0..3).prop_map(|found| {
            let (keys, values) = found.into_iter().unzip();
            (Operation::ReadMany { keys }, Seen::Values(values))
        }),
        (page, proptest::collection::vec(record, 0..3), any::<bool>()).prop_map(
            |(page, records, more)| (Operation::Scan(page), Seen::Records { records, more })
        ),
        (bytes(), bytes()).prop_map(|(key, value)| (Operation::Write { key, value }, Seen::Done)),
        (bytes(), bytes(), any::<u64>()).prop_map(|(key, value, millis)| {
            (Operation::Lease { key, value, millis }, Seen::Done)
        }),
        (bytes(), any::<Option<u64>>(), any::<bool>()).prop_map(|(key, millis, existed)| {
            (Operation::Expire { key, millis }, Seen::Applied(existed))
        }),
        (bytes(), any::<u64>())
            .prop_map(|(key, count)| (Operation::Delete { key }, Seen::Deleted(count))),
        (bytes(), condition(), maybe(), any::<bool>()).prop_map(
            |(key, condition, value, applied)| {
                let operation = Operation::CompareAndSwap {
                    key,
                    condition,
                    value,
                };
                (operation, Seen::Applied(applied))
            }
        ),
        (bytes(), any::<i64>(), any::<i64>()).prop_map(|(key, delta, sum)| {
            (Operation::Increment { key, delta }, Seen::Number(sum))
        }),
        (bytes(), bytes(), any::<i64>()).prop_map(|(key, value, length)| {
            (Operation::Append { key, value }, Seen::Number(length))
        }),
        proptest::collection::vec(change(), 0..3)
            .prop_map(|changes| (Operation::Batch(changes), Seen::Done)),
        (
            proptest::collection::vec((bytes(), condition()), 0..3),
            proptest::collection::vec(change(), 0..3),
            proptest::collection::vec((bytes(), maybe()), 0..3),
            any::<bool>(),
        )
            .prop_map(|(conditions, changes, reads, held)| {
                let (keys, values): (Vec<_>, Vec<_>) = reads.into_iter().unzip();
                let reads = keys.into_iter().map(|key| Step::Read { key });
                let steps = reads.chain(changes.into_iter().map(Step::Change)).collect();
                let seen = Seen::Transacted(held.then_some(values));
                (Operation::Transact { conditions, steps }, seen)
            }),
    ]
}

proptest! {
    #[test]
    fn what_is_written_is_read_again(
        exchanges in proptest::collection::vec((exchange(), revision(), 0..5_u8), 0..8)
    ) {
        let history = History::new();
        let mut clock = 0;
        let mut now = || {
            clock += 7;
            Monotonic::from_nanos(clock)
        };
        for ((operation, seen), revision, outcome_kind) in exchanges {
            let node = (outcome_kind == 1).then_some(NodeId::new(3));
            let call = history.invoke(now(), ProcessId::new(clock_part(outcome_kind)), node, operation);
            match outcome_kind {
                0 | 1 => history.ok(call, now(), Reply { seen, revision }),
                2 => history.fail(call, now(), "\"refused\"\nü"),
                3 => history.info(call, now(), ""),
                _ => history.nemesis(now(), "cut", Mark::Begun),
            }
        }
        let text = history.to_jsonl();
        let again = History::from_jsonl(&text).unwrap();
        prop_assert_eq!(again.calls(), history.calls());
        prop_assert_eq!(again.marks(), history.marks());
        prop_assert_eq!(again.to_jsonl(), text);
    }

    #[test]
    fn arbitrary_lines_are_refused_without_a_panic(text in ".{0,200}", cut in any::<prop::sample::Index>()) {
        let _ = History::from_jsonl(&text);
        let _ = History::from_jsonl(&format!("{{\"history\":1}}\n{text}"));
        // A valid history with arbitrary text inserted.
        let place = cut.index(GOLDEN.len());
        let mut corrupted = GOLDEN.to_owned();
        if corrupted.is_char_boundary(place) {
            corrupted.insert_str(place, &text);
            let _ = History::from_jsonl(&corrupted);
            corrupted.truncate(place);
            let _ = History::from_jsonl(&corrupted);
        }
    }

    #[test]
    fn lines_with_other_numbers_are_refused_without_a_panic(number in any::<u64>(), line in 1..10_usize) {
        let lines: Vec<String> = GOLDEN
            .lines()
            .enumerate()
            .map(|(place, text)| if place == line {
                text.replace("\"call\":0", &format!("\"call\":{number}"))
                    .replace("\"call\":1", &format!("\"call\":{number}"))
                    .replace("\"rev\":65536", &format!("\"rev\":{number}"))
                    .replace("\"p\":3", &format!("\"p\":{number}"))
            } else {
                text.to_owned()
            })
            .collect();
        let _ = History::from_jsonl(&lines.join("\n"));
    }
}

/// The lines without the first and the last of version 2.
fn events(text: &str) -> Vec<&str> {
    text.lines()
        .filter(|line| line.starts_with("{\"i\""))
        .collect()
}

const RUN: &str = include_str!("../../testdata/v2/run.jsonl");

fn is_whole(text: &str) -> bool {
    History::read(&mut text.as_bytes()).is_ok_and(|saved| saved.is_whole)
}

#[test]
fn version_2_has_redis_calls_notes_and_a_checksum() {
    let history = History::from_jsonl(RUN).unwrap();
    assert_eq!((history.calls().len(), history.notes().len()), (2, 4));
    assert_eq!(history.to_jsonl(), RUN);
    assert!(is_whole(RUN) && !is_whole(GOLDEN));
    assert!(is_whole(&format!(
        "\u{feff}{}\r\n",
        RUN.replace('\n', "\r\n")
    )));
}

#[test]
fn a_history_that_is_cut_or_changed_anywhere_is_not_whole() {
    for place in 0..RUN.trim_end().len() {
        assert!(!is_whole(&RUN[..place]), "cut at {place}");
        let mut changed = RUN.as_bytes().to_vec();
        changed[place] ^= 2;
        assert!(
            !is_whole(&String::from_utf8(changed).unwrap()),
            "changed at {place}"
        );
    }
    assert!(!is_whole(&RUN.repeat(2)));
}

fn clock_part(outcome_kind: u8) -> u32 {
    u32::from(outcome_kind) * 11
}

#[test]
fn the_lines_are_those_of_the_format_page() {
    let history = History::from_jsonl(GOLDEN).unwrap();
    assert_eq!(events(&history.to_jsonl()), events(GOLDEN));
    let calls = history.calls();
    assert_eq!(calls.len(), 4);
    assert!(calls[0].precedes(&calls[2]) && !calls[0].precedes(&calls[1]));
    assert!(calls[2].is_open() && calls[2].ended().is_none());
    assert!(calls[3].has_failed());
    assert_eq!(history.marks().len(), 1);
}

#[test]
fn the_kept_histories_are_read_and_written_as_they_are() {
    for (kept, calls) in [
        (include_str!("../../testdata/v1/all_kinds.jsonl"), 14),
        (include_str!("../../testdata/v1/simulated.jsonl"), 8),
    ] {
        let history = History::from_jsonl(kept).unwrap();
        assert_eq!(events(&history.to_jsonl()), events(kept));
        assert_eq!(history.calls().len(), calls);
    }
}

#[test]
fn what_breaks_the_rules_of_a_history_is_refused() {
    let check = |lines: &[&str], expected: &str| {
        let text = lines.join("\n");
        let error = History::from_jsonl(&text).unwrap_err();
        assert_eq!(error.to_string(), expected, "{text}");
    };
    let head = r#"{"history":1}"#;
    let begin = r#"{"i":0,"t":0,"type":"invoke","p":0,"f":"read","k":"a"}"#;
    let end = r#"{"i":1,"t":0,"type":"ok","call":0,"value":null}"#;
    let no_history = "this is no history: its first line tells no version";
    check(&[], no_history);
    check(&[begin], no_history);
    check(
        &[r#"{"history":3}"#],
        "histories of version 3 are not read, only those up to version 2",
    );
    check(&[head, end], "line 2: its number is not the next");
    check(
        &[head, &end.replace("\"i\":1", "\"i\":0")],
        "line 2: there is no such call",
    );
    check(
        &[head, begin, end, &end.replace("\"i\":1", "\"i\":2")],
        "line 4: the call has ended before",
    );
    check(
        &[head, begin, &end.replace("\"value\":null", "\"done\":true")],
        "line 3: the answer does not fit the question",
    );
    check(
        &[head, &begin.replace("\"a\"", "\"\\\\q\"")],
        "line 2: text with an escape or a character that is not allowed",
    );
    check(&[head, "{}"], "line 2 cannot be read");
}
