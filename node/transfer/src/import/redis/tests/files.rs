//! RDB files, append-only files and manifests.

use std::io::Write;

use kelp_command::files::write_atomically;
use kelp_redis::rdb::{Element, encode_payload, put_string, unseal};
use kelp_redis::{Kind, PendingImage, StreamId};
use kelp_wire::KEY_BYTES_MAX;

use super::*;
use crate::record::collection::ELEMENT_BYTES_MAX;

/// An RDB file without a checksum.
pub(super) fn snapshot(values: &[(&str, Kind, Vec<Element>)]) -> Vec<u8> {
    let mut file = b"REDIS0004\xFE\0".to_vec();
    for (key, kind, elements) in values {
        let payload = encode_payload(*kind, elements);
        let body = unseal(&payload).unwrap().0;
        file.push(body[0]);
        put_string(&mut file, key.as_bytes());
        file.extend_from_slice(&body[1..]);
    }
    file.push(0xFF);
    file
}

#[test]
fn the_snapshot_and_the_log_of_a_server_give_the_same_data() {
    let mut copy = Memory::of(SNAPSHOT);
    assert_eq!(copy.query(0, "get integer; pexpiretime large-hash; hpexpiretime small-ttls fields 2 a b; xpending stream readers"), "-70000 :4000000000001 :-1 :4000000000002 :3 1-5 3-0 alice 1 bob 2");
    assert_eq!(copy.differences_from(&mut Memory::of(LOG)), [""; 0]);
}

#[test]
fn commands_follow_a_preamble() {
    let commands = log("incr integer; select 3; set a b");
    let mut copy = Memory::of(&[SNAPSHOT, b"#TS:1\r\n", &commands].concat());
    let found = copy.query(0, "get integer; pexpiretime compressed");
    assert_eq!(found, "-69999 :4000000000000");
    assert_eq!(copy.query(3, "get a"), "b");
}

#[test]
fn the_end_mark_of_a_streamed_snapshot_is_skipped() {
    let mark = b"0123456789abcdef0123456789abcdef01234567";
    let mut copy = Memory::of(&[SNAPSHOT, mark].concat());
    assert_eq!(copy.query(0, "get integer"), "-70000");
    for rest in [&mark[1..], &[&mark[..], &log("set a b")].concat()] {
        assert_eq!(copy.failure(&[SNAPSHOT, rest].concat()).exit, Exit::Usage);
    }
}

#[test]
fn an_expired_key_of_a_snapshot_replaces_the_old_value_too() {
    let mut copy = Memory::of(&log("mset k old other old"));
    let file = b"REDIS0004\xFE\0\xFC\x05\0\0\0\0\0\0\0\0\x01k\x03new\xFF";
    assert_eq!(copy.import(file).0, Ok(Exit::Done));
    assert_eq!(copy.query(0, "keys *"), "other");
}

#[test]
fn the_pieces_of_a_collection_with_a_long_key_stay_within_the_work_budget() {
    let key = "k".repeat(KEY_BYTES_MAX);
    let items: Vec<_> = (0..4_200).map(|index| index.to_string()).collect();
    let elements = items.iter().map(|item| Element::Plain(item.clone().into()));
    for file in [
        snapshot(&[(&key, Kind::List, elements.collect())]),
        log(&format!("rpush {key} {}", items.join(" "))).to_vec(),
    ] {
        assert_eq!(Memory::of(&file).query(0, &format!("llen {key}")), ":4200");
    }
}

#[test]
fn a_retry_that_the_source_recognised_adds_no_entry() {
    let mut copy = Memory::of(&log(
        "xadd s idmp p 1 5-0 f a; xadd s idmp p 1 * f a; xcfgset s idmp-duration 50; \
         xadd s delref maxlen ~ 0 limit 5 idmp p 1 * f a; xadd s idmpauto p 6-0 f b; \
         xadd s nomkstream idmpauto p * f b; xidmprecord s p 1 5-0; xadd s acked idmp p 2 7-0 idmp x",
    ));
    assert_eq!(copy.query(0, "xrange s - +"), "5-0 f a 6-0 f b 7-0 idmp x");
}

#[test]
fn a_retry_after_the_import_adds_no_entry() {
    let mut copy = Memory::of(&log(
        "xadd s idmp p old 5-0 f a; xadd s idmp p 1 9000000000000-0 f a; \
         xadd s idmpauto p 9000000000000-1 f b; xtrim s maxlen 0",
    ));
    assert_eq!(copy.query(0, "xadd s idmp p 1 * f a"), "9000000000000-0");
    assert_eq!(copy.query(0, "xadd s idmpauto p * f b"), "9000000000000-1");
    assert_eq!(copy.query(0, "xadd s idmp p old * f a"), "9000000000000-2");
}

#[test]
fn the_commands_of_redis_8_8_are_replayed() {
    let mut copy = Memory::of(&log(
        "xadd s 1 f v; xadd s 2 f v; xadd s 3 f v; xadd s 4 f v; xgroup create s g 0; \
         xclaim s g c 0 1 2 3 4 force justid lastid 4; xdelex s delref ids 1 2; \
         xackdel s g acked ids 1 3; xnack s g fatal ids 1 4; xadd s delref maxlen = 2 limit 9 5 f v; \
         set a 7; set b 1; bitop diff c a b",
    ));
    let found = copy.query(0, "xlen s; xpending s g - + 9; get c");
    assert_eq!(found, format!(":2 4-0  :-1 :{} \x06", i64::MAX));
}

#[test]
fn an_array_is_named_once_and_skipped() {
    let file = b"REDIS0004\xFE\0\x1C\x01a\x01\0\0\x03\x01x\0\x01k\x01v\xFF";
    let commands = log("arset a 1 y; arinsert b x; arinsert b y; set l w");
    let mut copy = Memory::default();
    let (result, problems) = copy.import(&[&file[..], &commands].concat());
    assert_eq!(result.unwrap_err().exit, Exit::Negative);
    let problem =
        |key| format!("database 0, key \"{key}\": skipped: the type array is not supported");
    assert_eq!(problems, ["a", "b"].map(problem));
    assert_eq!(copy.query(0, "keys *"), "k l");
}

#[test]
fn function_libraries_are_loaded() {
    let mut file = b"REDIS0011\xF5".to_vec();
    put_string(
        &mut file,
        b"#!lua name=l\nredis.register_function('f', function() return 7 end)",
    );
    file.extend(b"\xFF\0\0\0\0\0\0\0\0");
    assert_eq!(Memory::of(&file).query(0, "fcall f 0"), ":7");
}

#[test]
fn nothing_expires_before_the_last_command() {
    for (script, query, expected) in [
        ("set k 1 pxat 5; incr k", "exists k", ":0"),
        ("set k 1 exat 5; persist k", "pttl k", ":-1"),
        (
            "sadd k a; pexpireat k 5; expireat k 1800000001 gt",
            "pttl k",
            ":1000",
        ),
        ("setex a 2 v; rename a k", "pttl k; exists a", ":2000 :0"),
        ("set k ex px 7; set k w keepttl", "pttl k", ":7"),
        ("msetex 2 a 1 k 2 nx pxat 1800000000009", "pttl k", ":9"),
        (
            "set k v pxat 9000000000000000000",
            "pexpiretime k",
            ":9000000000000000000",
        ),
        (
            "hset k a 1 b 1; hpexpireat k 5 fields 2 a b; hincrby k a 1; hpexpire k 8 fields 1 b",
            "hpttl k fields 2 a b",
            ":-2 :8",
        ),
    ] {
        assert_eq!(
            Memory::of(&log(script)).query(0, query),
            expected,
            "{script}"
        );
    }
}

#[test]
fn a_repeated_import_replaces_its_keys_and_keeps_all_others() {
    let mut copy = Memory::of(&log("set other v px 9999999999; set count 7"));
    for _ in 0..2 {
        let file = log(
            "set gone v; flushall; incr count; rpush list a; move list 1; xadd s maxlen = 5 limit 9 1-1 limit 2",
        );
        assert_eq!(copy.import(&file).0, Ok(Exit::Done));
        let found = copy.query(0, "pttl other; get count; exists gone list; xrange s - +");
        assert_eq!(found, ":9999999999 1 :0 1-1 limit 2");
        assert_eq!(copy.query(1, "llen list"), ":1");
    }
    assert_eq!(copy.failure(&log("swapdb 0 1")).exit, Exit::Usage);
    let mut swapped = Memory::of(&log("set k v px 5; swapdb 0 1"));
    assert_eq!(swapped.query(1, "pttl k"), ":5");
}

#[test]
fn a_cut_off_transaction_is_left_out_completely() {
    let tail = log("multi; incr k; incr k; exec");
    for length in 0..=tail.len() {
        let mut copy = Memory::default();
        let (result, _) = copy.import(&[&log("set k 1"), &tail[..length]].concat());
        assert_eq!(result.is_ok(), length % tail.len() == 0, "{length}");
        let expected = if length == tail.len() { "3" } else { "1" };
        assert_eq!(copy.query(0, "get k"), expected, "{length}");
    }
}

#[test]
fn damage_is_an_error_with_its_position() {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(LOG).unwrap();
    let packed = encoder.finish().unwrap();
    assert_eq!(Memory::of(&packed).query(0, "xlen stream"), ":3");
    for (file, text) in [
        (&SNAPSHOT[..500], "file: byte 500: the data is cut off"),
        (
            b"*1\r\n$4\r\nping\r\njunk",
            "file: byte 14: the data is not in",
        ),
        (
            b"*1\r\n$99999999999\r\n",
            "file: byte 18: the data is not in",
        ),
        (&packed[..packed.len() - 4], "file: byte"),
    ] {
        let failure = Memory::default().failure(file);
        assert_eq!(failure.exit, Exit::Usage, "{failure}");
        assert!(failure.message.starts_with(text), "{failure}");
    }
}

#[test]
fn changed_bytes_of_a_log_never_look_like_a_failure_of_the_cluster() {
    for at in (20..LOG.len()).step_by(13) {
        let mut file = LOG.to_vec();
        file[at] ^= 1 << (at % 8);
        let (result, _) = Memory::default().import(&file);
        let exit = result.unwrap_or_else(|failure| failure.exit);
        assert!(exit <= Exit::Usage, "{at}");
    }
}

#[test]
fn large_values_and_commands_are_written_in_pieces() {
    let text = |index: u64| Bytes::from(index.to_string() + &"x".repeat(100_000));
    let id = |millis| StreamId {
        millis,
        sequence: u64::MAX,
    };
    let rest = [
        Element::Counters {
            last_id: id(200),
            max_deleted_id: id(150),
            entries_added: 120,
        },
        Element::Group {
            name: "g".into(),
            last_id: id(50),
            entries_read: None,
        },
        Element::Consumer {
            name: "c".into(),
            seen_at: 1,
            active_at: None,
        },
    ];
    let entries = (0..100).map(|index| Element::Entry(id(index), vec!["f".into(), text(index)]));
    let pending = (0..50).map(|index| {
        Element::Pending(PendingImage {
            id: id(index),
            delivered_at: NOW - 4,
            delivery_count: 3,
        })
    });
    let fields = (0..12_000).map(|index| {
        let expiry = (index % 999 == 1).then_some(NOW + 9_000);
        Element::Field(index.to_string().into(), "v".into(), expiry)
    });
    let stream = entries.chain(rest).chain(pending).collect();
    let mut copy = Memory::of(&snapshot(&[
        ("s", Kind::Stream, stream),
        ("h", Kind::Hash, fields.collect()),
    ]));
    let found = copy.query(0, "xlen s; hlen h; xpending s g 49 + 9");
    assert_eq!(found, format!(":100 :12000 {} c :4 :3", id(49)));
    let mut push = commands("lpush l");
    push[0].extend((0..100).map(text));
    let found = Memory::of(&encode(&push)).query(0, "llen l; lindex l 0");
    assert!(found.starts_with(":100 99x"));
}

#[test]
fn what_kelp_cannot_hold_is_reported_and_the_rest_is_imported() {
    let plain = |bytes| Element::Plain(vec![b'x'; bytes].into());
    let big = vec![plain(1 << 20), plain(1), plain(ELEMENT_BYTES_MAX + 1)];
    let file = snapshot(&[
        ("", Kind::String, vec![plain(1)]),
        (&"k".repeat(KEY_BYTES_MAX + 1), Kind::String, vec![plain(1)]),
        ("big", Kind::List, big),
        ("good", Kind::String, vec![plain(1)]),
    ]);
    let mut copy = Memory::default();
    let commands = log("rpush big a; json.set j . 1; incr good; select 16; set a b");
    let (result, problems) = copy.import(&[&file[..], &commands].concat());
    assert_eq!(result.unwrap_err().exit, Exit::Negative);
    let expected = [
        "\"\": skipped",
        "k...\": skipped",
        "\"big\": skipped",
        "JSON.SET",
        "database 16",
        "\"good\": incr was refused",
    ];
    assert_eq!(problems.len(), expected.len(), "{problems:?}");
    for (problem, part) in problems.iter().zip(expected) {
        assert!(problem.contains(part), "{problem}");
    }
    assert_eq!(copy.query(0, "keys *"), "good");
}

#[test]
fn a_manifest_orders_its_files_and_only_the_last_may_be_cut_off() {
    let directory = tempfile::tempdir().unwrap();
    let write =
        |name: &str, bytes: &[u8]| write_atomically(&directory.path().join(name), bytes).unwrap();
    write("a.manifest", b"file two seq 10 type i\nfile gone seq 1 type h\nfile \"o ne\" seq 9 type i\nfile base seq 20 type b\n");
    write("base", SNAPSHOT);
    write("o ne", &log("append integer 1; select 2"));
    write("two", &log("append integer 2; multi"));
    let open = || {
        let manifest = Files::manifest_in(directory.path())?.unwrap();
        Files::open(Opened::open(&manifest)?)
    };
    let import = |importer: &mut Importer<'_>| open()?.import(importer, RedisOptions::default());
    let mut copy = Memory::default();
    assert_eq!(copy.with(import).0.unwrap_err().exit, Exit::Negative);
    assert_eq!(copy.query(0, "get integer"), "-7000012");
    write("o ne", b"*2\r\n");
    let failure = copy.with(import).0.unwrap_err();
    assert!(failure.message.contains("not the last"), "{failure}");
    assert_eq!(copy.query(0, "get integer"), "-7000012");
    write(
        "a.manifest",
        b"file base seq 1 type b\nfile ../x seq 1 type i\n",
    );
    assert!(open().err().unwrap().message.ends_with("invalid manifest"));
}

#[test]
fn records_are_not_mistaken_for_redis_files() {
    for head in [
        "",
        "REDIS0011\tv\n",
        "*3\tv\r\n",
        "#TS:1\tv\r\n",
        "file a seq 1 type\tb\n",
    ] {
        assert!(!Files::recognise(head.as_bytes()), "{head}");
    }
}

#[test]
fn a_damaged_file_changes_no_key_and_a_damaged_pipe_says_that_it_has() {
    let directory = tempfile::tempdir().unwrap();
    let mut damaged = SNAPSHOT.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&damaged).unwrap();
    for (bytes, cause) in [
        (damaged.clone(), "checksum"),
        ([&damaged[..], &log("set text new")].concat(), "checksum"),
        (encoder.finish().unwrap(), "checksum"),
        ([SNAPSHOT, b"junk"].concat(), "not in the Redis protocol"),
    ] {
        let (path, mut copy) = (
            directory.path().join("file"),
            Memory::of(&log("set text old")),
        );
        write_atomically(&path, &bytes).unwrap();
        let files = Files::open(Opened::open(&path).unwrap()).unwrap();
        let (result, _) = copy.with(|importer| files.import(importer, RedisOptions::default()));
        let message = result.unwrap_err().message;
        assert!(
            message.contains(cause) && message.ends_with("no key was changed"),
            "{message}"
        );
        assert_eq!(copy.query(0, "keys *; get text"), "text old");
        let message = copy.failure(&bytes).message;
        assert!(
            message.contains("may be wrong; keys were written"),
            "{message}"
        );
    }
}
