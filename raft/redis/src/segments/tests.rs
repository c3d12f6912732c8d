//! Strings in segments against whole ones, their costs, and their limits.

use bytes::Bytes;

use super::*;
use crate::layout::{ELEMENT, record_key};
use crate::stored::{Body, Stored};
use crate::testing::{self, Random, Server, first_with, last_without, numbered, split};
use crate::{Reply, Rules, Value, find_orphans};

fn segments_of(server: &Server, database: u8, key: &str) -> Option<Segments> {
    let record = server
        .store
        .rows
        .get(&record_key(database, key.as_bytes()))?;
    match Stored::decode(record.clone()).unwrap().body {
        Body::Segments(segments) => Some(segments),
        Body::Whole(_) => None,
    }
}

/// Asserts the invariant of [`Segments`], and returns whether the key has any.
fn check_rows(server: &Server, key: &str) -> bool {
    let Some(segments) = segments_of(server, 0, key) else {
        return false;
    };
    let span = prefix_span(segments.prefix(0, key.as_bytes()));
    let rows: Vec<_> = server.store.scan(span, Direction::Forward).collect();
    assert_eq!(rows.len() as u64, segments.count);
    for row in rows {
        let (offset, bytes) = part_of(row.unwrap()).unwrap();
        assert!(offset + bytes.len() <= segments.length);
        assert!(bytes.last().is_some_and(|byte| *byte != 0));
    }
    true
}

/// Whole strings are compared with Redis by the tests of their commands.
#[test]
fn replies_and_notifications_equal_those_for_whole_strings() {
    let templates = [
        "setbit K BIT 0|1|1",
        "setrange K BYTE V",
        "setrange K BYTE V",
        "append K V",
        "bitfield K STEP STEP STEP|",
        "getbit K BIT",
        "getrange K BYTE|-1|-5000 BYTE|-1|-4097",
        "bitcount K RANGE",
        "bitpos K 0|1 RANGE",
        "bitpos K 0|1 BYTE",
        "bitop and|or|xor|one|diff|diff1|andor|not|x K K K| K|",
        "get|strlen|digest|dump|type|exists|pttl|persist|incr|pfcount|llen|sort K",
        "pexpire K 40|90000",
        "RARE",
    ];
    let rare = [
        "del|getdel K",
        "set K V|LARGE get|keepttl|xx|",
        "set K LARGE",
        "set K V ifeq|ifne LARGE",
        "delifeq K LARGE",
        "getex K px 50",
        "mget K K",
        "rename|renamenx K K",
        "copy K K replace",
        "move K 1",
        "swapdb 0 1",
        "object encoding K",
        "incrbyfloat K 1",
        "sort list by nosort get *",
        "sort list alpha store K",
        "sunion K",
        "rpush list a b",
    ];
    let (large, ones) = ("0123456789".repeat(7_000), r"\xff".repeat(9_000));
    let ones = format!("\"{ones}\"");
    let words: &[(&str, &[&str])] = &[
        ("K", &["a|b|c"]),
        ("RARE", &rare),
        ("LARGE", &[&large]),
        ("V", &["x|''|some-text", r#""\x00\x00"|"\xff\xff""#, &ones]),
        (
            "BYTE",
            &["0|1|4095|4096|8190|12288|65535|65536|69999|90000"],
        ),
        (
            "BIT",
            &["0|7|32767|32768|32760|524287|524288|560000|720007"],
        ),
        ("RANGE", &["", "BYTE BYTE|-1", "BIT BIT|-1 bit"]),
        ("STEP", &["get i64|u9 BIT", "set|incrby i64|u9 BIT 0|-1|5"]),
    ];
    let [mut whole, mut server] = [
        last_without(Rules::has_segments),
        first_with(Rules::has_segments),
    ]
    .map(|features| {
        let mut server = Server::at(features);
        server.notify(b"KEAn");
        server
    });
    let mut segmented_count = 0;
    for (count, line) in (0..).zip(Random::new(1).lines(2_000, &templates, words)) {
        if count == 1_000 {
            server.features = first_with(Rules::splits_medium_strings);
        }
        let command = split(&line);
        let [expected, found] = [&mut whole, &mut server].map(|server| {
            server.pass_millis(1);
            let mut outcome = server.call(command.clone());
            outcome.events.retain(|event| event.message_bytes() > 0);
            (outcome.reply, outcome.events)
        });
        assert!(
            expected == found,
            "{line:.80}: {:.200}",
            format!("{found:?}")
        );
        segmented_count += ["a", "b", "c"]
            .iter()
            .filter(|key| check_rows(&server, key))
            .count();
        server.assert_no_orphans();
    }
    assert!(segmented_count > 3_000, "{segmented_count}");
}

#[test]
fn small_commands_on_a_large_string_read_and_write_few_rows() {
    let mut server = Server::new();
    server.call_with("set k", vec![b'x'; 2_000_000]);
    server.run("expire k 100");
    assert_eq!(segments_of(&server, 0, "k"), None, "the first deadline");
    server.run("expire k 200");
    for (line, cost) in [
        ("strlen k", (1, 0)),
        ("exists k", (1, 0)),
        ("getbit k 99999", (2, 0)),
        ("getrange k 4090 4100", (3, 0)),
        ("setbit k 8000 1", (2, 2)),
        ("setbit k 8000 1", (2, 0)),
        ("bitfield k set u8 0 1 set u8 8 2 get u8 16", (2, 2)),
        ("append k x", (2, 2)),
        ("setrange k 70000 y", (2, 2)),
        ("expire k 300", (1, 1)),
        ("set k v ifeq short", (1, 0)),
    ] {
        let work = server.outcome(line).work;
        assert_eq!(server.cost, cost, "{line}");
        assert!(work < 30_000, "{line}: {work}");
    }
    let record = server.store.rows[&record_key(0, b"k")].clone();
    assert_eq!(Value::decode(record), Err(Error::Corrupt("record kind")));
}

#[test]
fn a_bitmap_reaches_all_bits_at_the_cost_of_its_used_segments() {
    let mut server = Server::new();
    for line in "
        setbit a 4294967295 1 => :0
        setbit a 100000000 1 => :0
        setbit b 100000000 1 => :0
        strlen a => :536870912
        bitcount a => :2
        bitpos a 1 => :100000000
        bitpos a 1 20000000 => :4294967295
        bitpos a 0 100000000 -1 bit => :100000001
        bitfield_ro a get u8 4294967295 => *1 :128
        getrange a -1 -1 => $1 \x01
        bitop xor c a b => :536870912
        bitcount c => :1
        bitop and c a b => :536870912
        bitpos c 1 => :100000000
        rename c d => +OK
        getbit d 100000000 => :1
        setbit d 100000000 0 => :1
        del a b => :2"
        .trim()
        .lines()
    {
        server.check_lines(line);
        assert!(
            server.cost.0 + server.cost.1 <= 16,
            "{line}: {:?}",
            server.cost
        );
    }
    assert_eq!(server.store.rows.len(), 1, "zeros have no rows");
}

#[test]
fn commands_that_need_a_whole_string_name_the_limit_and_change_nothing() {
    let mut server = Server::new();
    server.run("setbit k 4294967295 1");
    let bytes_max = kelp_wire::LARGE_VALUE_BYTES_MAX;
    let error = format!("-ERR string exceeds maximum allowed size ({bytes_max} bytes)");
    for line in [
        "get k",
        "mget k",
        "getdel k",
        "getex k ex 1",
        "getset k v",
        "getrange k 0 -1",
        "dump k",
        "append k x",
        "pfadd k x",
    ] {
        server.check_start(line, &error);
        assert_eq!(server.cost.1, 0, "{line}");
    }
    server.check_start("bitop not n k", "-ERR BITOP needs over 67108864 bytes");
    server.check_start("lpush k x", "-WRONGTYPE");
    server.check("set k v", "+OK");
    server.assert_no_orphans();
}

#[test]
fn a_string_under_a_long_key_stays_whole() {
    let mut server = Server::new();
    for (bytes, is_split) in [(1_024, true), (1_025, false)] {
        let key = "k".repeat(bytes);
        server.check(&format!("setrange {key} 99999 x"), ":100000");
        assert_eq!(check_rows(&server, &key), is_split);
    }
}

#[test]
fn zeros_count_towards_the_bytes_that_a_request_holds() {
    let mut server = Server::new();
    server.run("setrange k 999999 x");
    let request = testing::transaction(vec![split("mget k k k lacking")]);
    let outcome = server.with(|context| context.with_held_bytes_max(1_500_000).execute(&request));
    assert!(outcome.is_over_budget);
    assert_eq!(server.cost, (4, 0), "it ends at the second key");
}

#[test]
fn thousands_of_bits_fit_one_transaction() {
    let mut server = Server::new();
    server.run("setbit k 9600000 0");
    let lines = numbered("setbit k # 1", (0..7_000).map(|bit| bit * 1_370));
    server.execute(&testing::transaction(
        lines.iter().map(|line| split(line)).collect(),
    ));
    server.check("bitcount k", ":7000");
}

#[test]
fn a_staged_copy_has_the_same_bytes() {
    let mut server = Server::new();
    server.call_with("setrange k 1", vec![b'x'; 5 << 20]);
    let mut state = Bytes::new();
    let replies = [(); 2].map(|()| server.stage(&mut state, "copy k c"));
    assert_eq!(replies, [None, Some(Reply::Integer(1))]);
    assert!(server.bulk("get c") == server.bulk("get k"));
    assert!(check_rows(&server, "c"));
    server.assert_no_orphans();
}

#[test]
fn segments_count_as_the_bytes_of_their_key_and_are_orphans_once_it_is_replaced() {
    let mut server = Server::new();
    server.call_with("setrange k 100000000", vec![b'x'; 100_000]);
    let mut walk = crate::eviction::Walk::default();
    let keys = walk
        .step(|span| server.store.scan(span, Direction::Forward))
        .unwrap();
    assert!((100_000..105_000).contains(&keys[0].bytes), "{keys:?}");
    server.check("memory usage k samples 0", &format!(":{}", keys[0].bytes));

    let orphans = |server: &Server| find_orphans(&server.store, Bytes::new(), 0, 9).unwrap().0;
    assert_eq!(orphans(&server), [] as [Bytes; 0]);
    let blind = crate::layout::encode_record(crate::Kind::String, 9, None, b"blind");
    server.store.rows.insert(record_key(0, b"k"), blind);
    let prefix = orphans(&server).remove(0);
    server.check("setrange k 100000000 y", ":100000001");
    server.check("getrange k 100000000 100000001", "$1 y");
    server.call_with("kelp.reclaim", prefix);
    assert_eq!(
        server
            .store
            .rows
            .keys()
            .filter(|key| key[0] == ELEMENT)
            .count(),
        2
    );
}

#[test]
fn a_damaged_record_is_an_error_and_no_panic() {
    let mut intact = Server::new();
    intact.run("setrange k 70000 text");
    let (key, mut random) = (record_key(0, b"k"), Random::new(2));
    for _ in 0..300 {
        let (mut store, mut record) = (intact.store.clone(), intact.store.rows[&key].to_vec());
        let at = random.below(record.len());
        record[at] = random.pick(&[0, 1, 0x7F, 0x80, 0xFF]);
        record.truncate(record.len() - random.below(2));
        store.rows.insert(key.clone(), record.into());
        for line in ["get k", "bitpos k 0", "setbit k 560001 0", "bitop not n k"] {
            let request = testing::transaction(vec![split(line)]);
            let mut overlay = crate::Overlay::default();
            let result =
                Context::new(&store, &mut overlay, intact.environment, 0).execute(&request);
            assert!(matches!(result, Ok(_) | Err(Error::Corrupt(_))), "{line}");
        }
    }
}

#[test]
fn a_string_over_8_kib_goes_into_segments_from_version_19() {
    for line in [
        "setrange k 9 y",
        "setbit k 0 1",
        "append k ''",
        "expire k 200",
        "getex k ex 200",
    ] {
        for (features, length, is_split) in
            [(19, 8_192, false), (19, 8_193, true), (18, 65_536, false)]
        {
            let mut server = Server::at(features);
            server.call_with("setex k 100", vec![b'x'; length]);
            server.run(line);
            assert_eq!(check_rows(&server, "k"), is_split, "{line} {length}");
        }
    }
}

#[test]
fn a_hyperloglog_whose_deadline_is_renewed_stays_in_segments() {
    let mut whole = Server::filled("pfadd k", "#", 3_000);
    whole.run("expire k 100");
    let mut server = whole.clone();
    server.run("expire k 200");
    for line in numbered("pfadd k new#", 0..20) {
        server.check(&line, &whole.run(&line));
        assert!(check_rows(&server, "k"));
        assert!(server.cost.1 <= 3, "{:?}", server.cost);
    }
    assert!(server.bulk("get k") == whole.bulk("get k"));
    server.check("ttl k", ":200");
}

#[test]
fn reclaiming_a_few_segments_leaves_no_range_tombstone_from_version_19() {
    for (features, length, write_count) in [(18, 70_000, 1), (19, 70_000, 18), (19, 300_000, 1)] {
        let mut server = Server::at(features);
        server.call_with("setrange k 0", vec![b'x'; length]);
        let prefix = segments_of(&server, 0, "k").unwrap().prefix(0, b"k");
        server.store.rows.remove(&record_key(0, b"k"));
        server.call_with("kelp.reclaim", prefix);
        assert_eq!((server.cost.1, server.store.rows.len()), (write_count, 0));
    }
}
