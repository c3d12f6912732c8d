//! Values that no single command can write or read.

use kelp_redis::rdb::Element;
use kelp_redis::segments::SHORT_KEY_BYTES_MAX;
use kelp_redis::{Kind, PendingImage, StreamId};
use kelp_wire::{LARGE_VALUE_BYTES_MAX, VALUE_BYTES_MAX};

use super::files::snapshot;
use super::*;
use crate::import::redis::sizes::element_excess;

/// Zeros, but for `ab` across the end of the first piece.
fn bitmap(bytes: usize) -> Bytes {
    let mut bitmap = vec![0; bytes];
    bitmap[(1 << 20) - 1..][..2].copy_from_slice(b"ab");
    bitmap.into()
}

#[test]
fn a_string_over_the_limit_of_a_value_is_imported_and_compared() {
    let text = Element::Plain(bitmap(25_000_001));
    let mut source = Memory::of(&snapshot(&[("k", Kind::String, vec![text])]));
    let found = source.query(0, "strlen k; getrange k 1048575 1048576");
    assert_eq!(found, ":25000001 ab");
    let mut copy = source.clone();
    copy.query(0, "setbit k 199999999 1");
    let problems = copy.differences_from(&mut source);
    assert_eq!(problems, ["database 0, key \"k\": the value differs"]);
}

#[test]
fn a_replayed_command_with_a_long_string_keeps_its_meaning() {
    let mut script =
        commands("setbit k 40000000 1; set k _ px 9000; setbit r 40000000 1; setrange r 1 _");
    for (line, at) in [(1, 2), (3, 3)] {
        script[line][at] = bitmap(LARGE_VALUE_BYTES_MAX + 1);
    }
    let found = Memory::of(&encode(&script)).query(
        0,
        "strlen k; pttl k; getbit k 40000000; strlen r; getbit r 40000000; getrange r 1048576 1048577",
    );
    assert_eq!(found, ":16777217 :9000 :0 :16777218 :0 ab");
}

#[test]
fn a_long_string_under_a_key_too_long_for_segments_is_skipped() {
    let key = "k".repeat(SHORT_KEY_BYTES_MAX + 1);
    let text = Element::Plain(bitmap(LARGE_VALUE_BYTES_MAX + 1));
    let mut copy = Memory::default();
    let (_, problems) = copy.import(&snapshot(&[(&key, Kind::String, vec![text])]));
    assert!(matches!(&problems[..], [only] if only.contains("skipped")));
    assert_eq!(copy.query(0, "keys *"), "");
}

#[test]
fn an_element_is_limited_by_its_bytes_and_not_by_its_strings() {
    let entry = |count, bytes| {
        let fields = vec![Bytes::from(vec![b'x'; bytes]); count];
        element_excess(&Element::Entry(StreamId::default(), fields))
    };
    let item = Element::Plain(bitmap(LARGE_VALUE_BYTES_MAX + 1));
    assert_eq!(element_excess(&item), None);
    assert_eq!(entry(1_000_000, 1), None);
    assert_eq!(entry(2, VALUE_BYTES_MAX + (400 << 10)), None);
    assert!(entry(2, VALUE_BYTES_MAX + (600 << 10)).is_some());
}

#[test]
fn a_stream_of_several_pieces_keeps_the_pending_ids_of_deleted_entries() {
    let id = |millis| StreamId {
        millis,
        sequence: 0,
    };
    let entry = |millis| Element::Entry(id(millis), vec!["f".into(), bitmap(5 << 20)]);
    let mut stream = vec![
        entry(2),
        entry(4),
        Element::Counters {
            last_id: id(5),
            max_deleted_id: id(5),
            entries_added: 5,
        },
        Element::Group {
            name: "g".into(),
            last_id: id(5),
            entries_read: None,
        },
        Element::Consumer {
            name: "c".into(),
            seen_at: 1,
            active_at: None,
        },
    ];
    stream.extend([1, 2, 3, 5].map(|millis| {
        Element::Pending(PendingImage {
            id: id(millis),
            delivered_at: NOW - 4,
            delivery_count: millis,
        })
    }));
    let mut copy = Memory::of(&snapshot(&[("s", Kind::Stream, stream)]));
    assert_eq!(
        copy.query(0, "xlen s; xpending s g - + 9"),
        ":2 1-0 c :4 :1 2-0 c :4 :2 3-0 c :4 :3 5-0 c :4 :5"
    );
}
