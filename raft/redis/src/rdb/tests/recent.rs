//! What Redis 8.10, Redis 8.12, Valkey 9.2 and the forks have added to the format.

use std::assert_matches;

use super::*;
use crate::MIGRATION_FEATURES;

const REDIS: &[u8] = include_bytes!("../../../testdata/rdb/redis-8.12.rdb");
const VALKEY: &[u8] = include_bytes!("../../../testdata/rdb/valkey-9.2.rdb");

/// Bodies of payloads of version 17, each with commands that make the same value.
const BODIES: [(&[u8], &str); 9] = [
    (
        b"\x1D\0\x12\x12\0\0\0\x02\0\x83age\x04\x84name\x05\xFF\x10\x10\0\0\0\x03\0\0\x01\x1E\x01\x83ann\x04\xFF",
        "hset e age 30 name ann",
    ),
    (b"\x1D\x01\x01\x01a\x0B\x0B\0\0\0\x02\0\x07\x01\x01\x01\xFF", "hset e a 1"),
    (b"\x1F\x01\x02\x01a\x01b\x01x\xC0\xF9", "hset e a x b -7"),
    (b"\x21\x02\x08\0\0\0\0\0\0\0\0", "setbit e 15 0"),
    (
        b"\x21\x03\x20\x01\0\0\0\0\0\0\0\0\0\0\0\x3A\x30\0\0\x01\0\0\0\0\0\x01\0\x10\0\0\0\x03\0\x11\0",
        "bitfield e set u1 3 1 set u1 17 1",
    ),
    (
        b"\x21\x04\x1F\x01\0\0\0\0\0\0\0\0\0\0\0\x3B\x30\0\0\x01\0\0\x15\0\x02\0\x01\0\x01\0\x06\0\x13\0",
        "bitfield e set u2 1 3 set i20 6 -1",
    ),
    (b"\x22\0\0\0\0\0\0\0\0\x0C\x0C\0\0\0\x02\0\x81a\x02\0\x01\xFF", "sadd e a"),
    (b"\x23\0\0\0\0\0\0\0\0\x02\0\x01a\0\x01b", "sadd e a b"),
    (b"\xF3\x01\x01\0\0\0\x05\x01m\0\0\x01v", "set e v"),
];

fn sealed(body: &[u8], version: u16) -> Bytes {
    seal_as(body.to_vec(), version)
}

/// A key with its elements, or with the reason why Kelp cannot hold it.
type Outcome = (Bytes, Result<Vec<Element>, String>);

fn outcomes(bytes: &[u8]) -> Result<Vec<Outcome>, RdbError> {
    let (mut file, mut all) = (RdbFile::open(bytes)?, Vec::new());
    while let Some(section) = file.next_section()? {
        match section {
            Section::Key { key, format, .. } => match elements(file.decoder(), format) {
                Err(RdbError::Unfit(cause)) => all.push((key, Err(cause.to_owned()))),
                read => all.push((key, Ok(sorted(format.kind, read?)))),
            },
            Section::Skipped { key, cause } => all.push((key.unwrap_or_default(), Err(cause))),
            _ => {}
        }
    }
    Ok(all)
}

#[test]
fn saved_files_hold_what_their_commands_wrote() {
    let (mut server, long) = (Server::new(), "long".repeat(18));
    for line in [
        "hset packed name ann age 30",
        &format!("hset unpacked name {long} age -7"),
        &format!("hset long-name a 1 {long} 2"),
        "sadd persisted a 7",
        "set protected v",
        "bitfield sparse set u1 3 1 set u1 70000 1 set u1 90000 0",
        "bitop not inverse sparse",
        "set text value",
        "hsetex ttls pxat 4000000000000 fields 1 f v",
    ] {
        assert!(!server.run(line).starts_with('-'), "{line}");
    }
    server.run_each("setbit dense # 1", (0..=5_000).map(|index| 3 * index));
    let all = [outcomes(REDIS).unwrap(), outcomes(VALKEY).unwrap()].concat();
    assert_eq!(all.len(), 13);
    for (key, found) in all {
        let expected = match &key[..] {
            b"small-expiring" | b"large-expiring" => Err(NO_MEMBER_TTLS.to_owned()),
            b"paths" => Err(NO_PATH_HASHES.to_owned()),
            _ => Ok(dumped(&mut server, key.clone())),
        };
        assert!(found == expected, "{key:?}");
    }
}

#[test]
fn every_cut_and_every_changed_byte_is_detected() {
    let mut random = Random::new(4);
    for bytes in [REDIS, VALKEY] {
        for at in 0..bytes.len() {
            assert_matches!(outcomes(&bytes[..at]), Err(RdbError::Truncated), "{at}");
            let mut file = bytes.to_vec();
            file[at] ^= 1 << random.below(8);
            assert!(outcomes(&file).is_err(), "{at}");
        }
    }
}

#[test]
fn new_encodings_are_restored_from_their_feature_version_on() {
    for (body, line) in BODIES {
        let mut server = Server::new();
        server.run(line);
        assert_eq!(
            restore(&mut server, sealed(body, 17)),
            Reply::ok(),
            "{line}"
        );
        let [restored, made] = ["k", "e"].map(|key| dumped(&mut server, key.into()));
        assert_eq!(restored, made, "{line}");
        let refused = restore(&mut server, sealed(body, 14));
        assert_eq!(
            refused,
            Reply::Error("ERR Bad data format".into()),
            "{line}"
        );
    }
    let too_new = Reply::Error("ERR DUMP payload version or checksum are wrong".into());
    for version in [14, 15, 17, 79, 80, 81, u16::MAX] {
        for features in [MIGRATION_FEATURES - 1, MIGRATION_FEATURES] {
            let mut server = Server::at(features);
            let is_read = features == MIGRATION_FEATURES || [14, 80].contains(&version);
            let expected = if is_read {
                Reply::ok()
            } else {
                too_new.clone()
            };
            assert_eq!(restore(&mut server, sealed(b"\0\x01v", version)), expected);
            let functions = server.call_with("function restore", sealed(b"", version));
            assert_eq!(functions.reply, expected, "{version}");
        }
    }
}

#[test]
fn a_checksum_of_zero_is_not_checked_from_that_version_on() {
    let (mut server, payload) = (
        Server::new(),
        Bytes::from_static(b"\0\x01v\x0B\0\0\0\0\0\0\0\0\0"),
    );
    assert_eq!(restore(&mut server, payload.clone()), Reply::ok());
    server.features = MIGRATION_FEATURES - 1;
    assert_matches!(restore(&mut server, payload), Reply::Error(_));
}

#[test]
fn restore_says_what_it_cannot_hold() {
    for (body, cause) in [
        (&b"\x63"[..], ": RDB type 99 is not supported"),
        (b"\x23\0\0\0\0\0\0\0\0\x01\x01\x01a", "not members"),
        (b"\x21\x80\x40\0\0\0\0", "longer than a string can be"),
        (b"\xF3\x01\0\0\0\0\0\0\x01v", "a module is not supported"),
        (b"\x20\0\x01v", "Bad data format"),
    ] {
        let reply = restore(&mut Server::new(), sealed(body, 18));
        let is_named = matches!(&reply, Reply::Error(text) if text.ends_with(cause.as_bytes()));
        assert!(is_named, "{reply:?}");
    }
}

#[test]
fn damaged_new_encodings_are_refused_or_usable() {
    let (mut random, mut server) = (Random::new(5), Server::new());
    for _ in 0..4_000 {
        let mut body = random.pick(&BODIES).0.to_vec();
        let at = random.below(body.len());
        body[at] ^= 1 << random.below(8);
        if restore(&mut server, sealed(&body, 17)) == Reply::ok() {
            assert_ne!(dumped(&mut server, "k".into()), []);
        } else {
            assert_eq!(server.cost.1, 0);
        }
    }
    server.assert_no_orphans();
}

#[test]
fn any_version_is_tried_and_only_an_unknown_number_stops_it() {
    let read = |head: &str, sections: &[u8]| {
        let bytes = [head.as_bytes(), sections, b"\0\x01k\x01v\xFF", &[0; 8]].concat();
        let keys = outcomes(&bytes).map(|all| all.len());
        keys.map_err(|error| error.to_string())
    };
    for head in ["REDIS0018", "REDIS0099", "VALKEY099"] {
        assert_eq!(read(head, b""), Ok(1), "{head}");
    }
    assert_eq!(read("REDIS0011", b"\x79\x3F\x6B\x7F\xFF"), Ok(1));
    let job = [&b"\x40\x01j\x01s"[..], &[0; 16], b"\x01\x01k\0"].concat();
    assert_eq!(read("REDIS0009", &job), Ok(2));
    assert_eq!(read("VALKEY080", b"\xF3\x01m\x01\x05\x09"), Ok(2));
    assert_eq!(read("REDIS0013", b"\xF3\x01\0\0\0\0\0"), Ok(2));
    for (sections, what) in [
        (&b"\x65\x7F\xFF"[..], "RDB opcode 101"),
        (b"\xF0", "RDB opcode 240"),
        (b"\x24\x7F\xFF", "RDB type 36"),
        (b"\x24\x01g", "key \"g\": RDB type 36"),
    ] {
        assert_eq!(
            read("REDIS0018", sections),
            Err(format!("{what} is not supported"))
        );
    }
}
