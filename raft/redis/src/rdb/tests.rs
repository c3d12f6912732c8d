//! Files that real servers saved, old encodings, and damaged input.

use bytes::Bytes;

use super::*;
use crate::testing::{Random, Server, assert_as_recorded, split};
use crate::{Kind, PendingImage, Reply};

mod recent;

pub(super) const VALUES: &str = include_str!("../../testdata/rdb/values.txt");
pub(super) const FIELD_TTLS: &str = include_str!("../../testdata/rdb/field_ttls.txt");
const REDIS_7: &[u8] = include_bytes!("../../testdata/rdb/redis-7.2.rdb");
const REDIS_8: &[u8] = include_bytes!("../../testdata/rdb/redis-8.8.rdb");
const VALKEY_9: &[u8] = include_bytes!("../../testdata/rdb/valkey-9.1.rdb");

/// The items `a`, `-2`, `b` and `12`.
const ZIPLIST: &[u8] = b"\x16\x16\0\0\0\x13\0\0\0\x04\0\0\x01a\x03\xFE\xFE\x03\x01b\x03\xFD\xFF";

pub(super) fn elements(
    decoder: &mut Decoder<&[u8]>,
    format: Format,
) -> Result<Vec<Element>, RdbError> {
    let mut all = Vec::new();
    let read = decoder.value(format, &mut |element| {
        all.push(element);
        Ok(())
    });
    read.map(|()| all)
}

fn read_file(bytes: &[u8]) -> Result<Vec<(Bytes, Kind, Vec<Element>)>, RdbError> {
    let (mut file, mut values) = (RdbFile::open(bytes)?, Vec::new());
    while let Some(section) = file.next_section()? {
        if let Section::Key { key, format, .. } = section {
            values.push((key, format.kind, elements(file.decoder(), format)?));
        }
    }
    Ok(values)
}

/// The values of a file as DUMP payloads.
fn payloads_of(file: &[u8]) -> impl Iterator<Item = Bytes> {
    let values = read_file(file).unwrap().into_iter();
    values.map(|(_, kind, elements)| encode_payload(kind, &elements))
}

pub(super) fn dumped(server: &mut Server, key: Bytes) -> Vec<Element> {
    let Reply::Bulk(payload) = server.call_with("dump", key).reply else {
        return Vec::new();
    };
    let (body, version) = unseal(&payload).unwrap();
    let mut decoder = Decoder::new(body, u64::MAX);
    let format = decoder.format(version).unwrap();
    sorted(format.kind, elements(&mut decoder, format).unwrap())
}

pub(super) fn sorted(kind: Kind, mut elements: Vec<Element>) -> Vec<Element> {
    if !matches!(kind, Kind::List | Kind::Stream) {
        elements.sort_by_cached_key(|element| format!("{element:?}"));
    }
    elements
}

fn without_times(mut elements: Vec<Element>) -> Vec<Element> {
    for element in &mut elements {
        match element {
            Element::Consumer {
                seen_at, active_at, ..
            } => (*seen_at, *active_at) = (0, active_at.and(Some(0))),
            Element::Pending(PendingImage { delivered_at, .. }) => *delivered_at = 0,
            _ => {}
        }
    }
    elements
}

fn restore(server: &mut Server, payload: Bytes) -> Reply {
    server
        .call([split("restore k 0"), vec![payload, "replace".into()]].concat())
        .reply
}

/// Payloads that current servers no longer write, each with a command that makes the same value.
fn old_encodings() -> Vec<(Vec<u8>, &'static str)> {
    vec![
        ([b"\x0A", ZIPLIST].concat(), "rpush e a -2 b 12"),
        (
            [b"\x0E\x02", ZIPLIST, ZIPLIST].concat(),
            "rpush e a -2 b 12 a -2 b 12",
        ),
        ([b"\x0C", ZIPLIST].concat(), "zadd e -2 a 12 b"),
        ([b"\x0D", ZIPLIST].concat(), "hset e a -2 b 12"),
        (b"\x09\x09\x01\x01a\x01\x02b??\xFF".into(), "hset e a b"),
        (
            b"\x03\x03\x01a\xFE\x01b\xFF\x01c\x031.5".into(),
            "zadd e inf a -inf b 1.5 c",
        ),
        (
            b"\x0F\0\0\0\0\x01\x01g\0\0\0\0".into(),
            "xgroup create e g 0 mkstream entriesread 0",
        ),
    ]
}

#[test]
fn saved_files_hold_what_their_commands_wrote() {
    for (file, more) in [(REDIS_7, ""), (REDIS_8, FIELD_TTLS), (VALKEY_9, FIELD_TTLS)] {
        let mut server = Server::new();
        for line in VALUES.lines().chain(more.lines()) {
            assert!(!server.run(line).starts_with('-'), "{line}");
        }
        let values = read_file(file).unwrap();
        assert_eq!(values.len(), if more.is_empty() { 16 } else { 18 });
        for (key, kind, elements) in values {
            let expected = without_times(sorted(kind, elements));
            assert_eq!(without_times(dumped(&mut server, key)), expected);
        }
    }
}

#[test]
fn dump_returns_what_was_restored_in_both_layouts() {
    for inline_count_max in [1, 128] {
        let mut server = Server::with_inline_count_max(inline_count_max);
        for (_, kind, elements) in read_file(REDIS_8).unwrap() {
            let payload = encode_payload(kind, &elements);
            assert_eq!(restore(&mut server, payload), Reply::ok());
            assert_eq!(dumped(&mut server, "k".into()), sorted(kind, elements));
            server.assert_no_orphans();
        }
    }
}

#[test]
fn old_encodings_are_restored() {
    for (body, line) in old_encodings() {
        let mut server = Server::new();
        server.run(line);
        assert_eq!(restore(&mut server, seal(body)), Reply::ok(), "{line}");
        let [restored, made] = ["k", "e"].map(|key| dumped(&mut server, key.into()));
        assert_eq!(restored, made);
    }
}

#[test]
fn redis_answers_restore_of_the_same_payloads_alike() {
    let quoted = |payload: &[u8]| {
        format!("\"{}\"", payload.escape_ascii())
            .replace(' ', "\\x20")
            .replace('|', "\\x7c")
    };
    let old = old_encodings().into_iter().map(|(body, _)| seal(body));
    let payloads: Vec<_> = payloads_of(REDIS_7)
        .chain(old)
        .chain([seal(vec![1, 0]), seal(vec![99]), "short".into()])
        .map(|payload| quoted(&payload))
        .collect();
    let payloads: Vec<_> = payloads.iter().map(String::as_str).collect();
    let templates = [
        "restore k 0|0|0|100000000|-1|x PAYLOAD replace| OPTION OPTION",
        "restore k 0 PAYLOAD replace",
        "type|get|persist|hlen|scard|del k",
        "lrange k 0 -1",
        "zrange k 0 -1 withscores",
        "xrange k - +",
        "xpending k readers",
        "xinfo groups k",
    ];
    let options = ["", "", "absttl|other", "idletime|freq 5|5|256|-1|x|"];
    let words = [("PAYLOAD", &payloads[..]), ("OPTION", &options[..])];
    let lines = Random::new(1).lines(3_000, &templates, &words);
    assert_as_recorded("restore", &lines, |_, _| {});
}

#[test]
fn inconsistent_payloads_change_nothing() {
    let mut server = Server::new();
    server.run("set k old");
    let stream = |groups: &[u8]| [b"\x0F\0\0\0\0", groups].concat();
    for (body, fault) in [
        (b"\x02\x02\x011\xC0\x01".into(), "duplicate member"),
        (b"\x04\x02\x01a\0\x01a\0".into(), "duplicate field"),
        (b"\x03\x01\x01a\xFD".into(), "NaN"),
        (
            b"\x0B\x0C\x02\0\0\0\x02\0\0\0\x02\0\x01\0".into(),
            "unsorted intset",
        ),
        (
            b"\x14\x09\x09\0\0\0\x02\0\x05\x01\xFF".into(),
            "listpack count",
        ),
        (
            b"\x14\x09\x09\0\0\0\x01\0\x05\x02\xFF".into(),
            "size of an item",
        ),
        (
            b"\x10\x09\x09\0\0\0\x01\0\x05\x01\xFF".into(),
            "field without value",
        ),
        ([&b"\x01\x81"[..], &[0xFF; 8]].concat(), "huge count"),
        (b"\0\xC3\x02\x80\x3F\0\0\0\0a".into(), "huge string"),
        (b"\x0F\0\x01\0\0\0".into(), "stream length"),
        (stream(b"\x02\x01g\0\0\0\0\x01g\0\0\0\0"), "duplicate group"),
        (
            stream(&[&b"\x01\x01g\0\0\x01"[..], &[0; 26]].concat()),
            "pending entry without consumer",
        ),
    ] {
        let reply = restore(&mut server, seal(body));
        assert_eq!(reply, Reply::Error("ERR Bad data format".into()), "{fault}");
        assert_eq!(server.cost.1, 0, "{fault}");
    }
}

#[test]
fn decompressed_bytes_count_towards_the_budget() {
    let packed = [&b"\0a"[..], &b"\xE0\xFF\0".repeat(1_000)].concat();
    let mut body = vec![0, 0xC3];
    put_length(&mut body, packed.len() as u64);
    put_length(&mut body, 264_002);
    let outcome = Server::new().call_with("restore k 0", seal([body, packed].concat()));
    assert_eq!(outcome.reply, Reply::Error("ERR Bad data format".into()));
    assert!(outcome.work > 264_000, "{}", outcome.work);
}

#[test]
fn decoding_stops_at_more_elements_than_a_request_can_write() {
    // The error at the end shows whether the decoder got there.
    let mut body = vec![1];
    put_length(&mut body, 2_001);
    body.extend([0; 2_000]);
    let mut server = Server::new();
    server.environment.work_max = 1 << 20;
    let outcome = server.call_with("restore k 0", seal(body));
    assert!(outcome.is_over_budget, "{:?}", outcome.reply);
}

#[test]
fn dump_reads_no_elements_if_it_cannot_encode_all() {
    let mut server = Server::filled("rpush k", "a", 1_000);
    server.environment.work_max = 150_000;
    assert!(server.outcome("dump k").is_over_budget);
    assert_eq!(server.cost, (1, 0));
}

#[test]
fn the_strings_of_stream_entries_count_before_they_are_unpacked() {
    const COUNT: u64 = 100;
    // Entries that are live or deleted, with the names of their node or their own.
    for (flags, name_count, value_count) in [(2, 9, 9), (3, 9, 9), (3, 0, 0), (1, 0, 18)] {
        let (mut items, is_deleted) = (listpack::Listpack::default(), flags % 2);
        let live = COUNT * (1 - is_deleted);
        let mut numbers = vec![live, COUNT - live, name_count];
        numbers.extend((0..=name_count).map(|_| 0));
        for millis in 1..=COUNT {
            let has_own_names = flags == 1;
            numbers.extend([flags, millis, 0]);
            numbers.extend(has_own_names.then_some(value_count / 2));
            numbers.extend(0..value_count);
            numbers.push(value_count + 3 + u64::from(has_own_names));
        }
        for number in numbers {
            items.push_integer(number);
        }
        let mut body = [&b"\x0F\x01\x10"[..], &[0; 16]].concat();
        items.finish(&mut body);
        for number in [live, COUNT, 0, 0] {
            put_length(&mut body, number);
        }
        let read = |bytes_max| {
            let mut decoder = Decoder::new(&body[..], bytes_max);
            let format = decoder.format(11).unwrap();
            elements(&mut decoder, format)
        };
        assert_eq!(read(u64::MAX).unwrap().len() as u64, live + 1);
        let result = read(body.len() as u64 + 16 * COUNT * (value_count + 1));
        assert!(matches!(result, Err(RdbError::TooLarge)), "{flags}");
    }
}

#[test]
fn damaged_payloads_are_refused_or_usable() {
    let own = payloads_of(REDIS_8).map(|payload| unseal(&payload).unwrap().0.to_vec());
    let bodies: Vec<_> = own
        .chain(old_encodings().into_iter().map(|(body, _)| body))
        .collect();
    let (mut random, mut server) = (Random::new(2), Server::new());
    for _ in 0..6_000 {
        let mut body = random.pick(&bodies);
        let at = random.below(body.len());
        body[at] ^= random.pick(&[1, 2, 4, 0x10, 0x40, 0x80, 0xFF]);
        if restore(&mut server, seal(body)) == Reply::ok() {
            dumped(&mut server, "k".into());
            for line in [
                "xinfo stream k full",
                "xautoclaim k readers c 0 0",
                "xreadgroup group readers c streams k >",
                "xadd k * a b",
            ] {
                server.run(line);
            }
        } else {
            assert_eq!(server.cost.1, 0);
        }
    }
    server.assert_no_orphans();
}

#[test]
fn every_cut_and_every_changed_byte_of_a_file_is_detected() {
    let mut random = Random::new(3);
    for at in 0..REDIS_8.len() {
        let cut = read_file(&REDIS_8[..at]);
        assert!(matches!(cut, Err(RdbError::Truncated)), "{at}");
        let mut file = REDIS_8.to_vec();
        file[at] ^= 1 << random.below(8);
        assert!(read_file(&file).is_err(), "{at}");
    }
}

#[test]
fn a_module_is_skipped_and_named() {
    let bytes = b"REDIS0004\x07\x01k\x81\x45\xE2\x52\x38\xDF\x91\x2C\x03\x05\x02{}\x02\x07\0\xFF";
    let mut file = RdbFile::open(&bytes[..]).unwrap();
    let module = Section::Skipped {
        cause: "the module type ReJSON-RL is not supported".into(),
        key: Some("k".into()),
    };
    assert_eq!(file.next_section().unwrap(), Some(module));
    assert_eq!(file.next_section().unwrap(), None);
}

#[test]
fn an_array_is_skipped_and_a_key_of_an_unknown_type_is_named() {
    // As Redis 8.8 saves an insert position, a short and a long string, an integer and a double.
    let array = b"\x1C\x01a\x04\x01\x01\x00\x03\x01x\x01\x00\x08abcdefgh\
        \x02\x01\x05\0\0\0\0\0\0\0\x81\0\0\0\x01\x2A\x05\xF2\0\x02\0\0\0\0\0\0\xF8\x3F";
    let bytes = [&b"REDIS0014"[..], array, b"\x63\x01k"].concat();
    let mut file = RdbFile::open(&bytes[..]).unwrap();
    let skipped = Section::Skipped {
        cause: NO_ARRAYS.into(),
        key: Some("a".into()),
    };
    assert_eq!(file.next_section().unwrap(), Some(skipped));
    let error = file.next_section().unwrap_err().to_string();
    assert_eq!(error, "key \"k\": RDB type 99 is not supported");
}
