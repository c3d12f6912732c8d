//! A written file must give the same values as DUMP.

use bytes::Bytes;

use super::*;
use crate::rdb::tests::{FIELD_TTLS, VALUES, dumped, elements, sorted};
use crate::rdb::{Element, RdbFile, Section};
use crate::testing::{Server, split};
use crate::{Kind, Reply};

const ALL_KINDS: DataKinds = DataKinds {
    key_ttls: true,
    field_ttls: true,
    collections: true,
    long_strings: true,
    functions: true,
};

/// The file, its totals and the size of its largest piece.
fn written(server: &Server, dialect: Dialect) -> (Vec<u8>, RdbTotals, usize) {
    let options = RdbOptions {
        dialect,
        ..RdbOptions::default()
    };
    written_with(server, options)
}

fn written_with(server: &Server, options: RdbOptions) -> (Vec<u8>, RdbTotals, usize) {
    let (mut writer, mut file, mut largest) = (RdbWriter::new(options), Vec::new(), 0);
    let environment = Environment {
        is_replicated: false,
        ..server.environment
    };
    loop {
        match writer.next_piece(&server.store, environment).unwrap() {
            RdbPiece::Bytes(piece) => {
                largest = largest.max(piece.len());
                file.extend(piece);
            }
            RdbPiece::End(totals) => return (file, totals, largest),
        }
    }
}

/// The functions as `f`, and each key behind its database, with a `!` if it expires.
fn listed(bytes: &[u8]) -> String {
    let (mut file, mut names) = (RdbFile::open(bytes).unwrap(), Vec::new());
    while let Some(section) = file.next_section().unwrap() {
        match section {
            Section::Function(_) => names.push("f".to_owned()),
            Section::Key {
                key,
                expires_at,
                format,
            } => {
                elements(file.decoder(), format).unwrap();
                let (key, mark) = (key.escape_ascii(), expires_at.map_or("", |_| "!"));
                names.push(format!("{}{key}{mark}", file.database()));
            }
            _ => {}
        }
    }
    names.join(" ")
}

/// Compares each key of the file with the server, and returns the other sections.
fn check(server: &mut Server, dialect: Dialect) -> Vec<Section> {
    let (bytes, totals, _) = written(server, dialect);
    let (mut file, mut others, mut keys) = (RdbFile::open(&bytes[..]).unwrap(), Vec::new(), 0);
    while let Some(section) = file.next_section().unwrap() {
        let Section::Key {
            key,
            expires_at,
            format,
        } = section
        else {
            others.push(section);
            continue;
        };
        server.database = file.database().try_into().unwrap();
        let found = sorted(format.kind, elements(file.decoder(), format).unwrap());
        assert!(found == dumped(server, key.clone()), "{key:?}");
        let expected = expires_at.map_or(-1, u64::cast_signed);
        let time = server.call_with("pexpiretime", key).reply;
        assert_eq!(time, Reply::Integer(expected));
        keys += 1;
    }
    assert_eq!(keys, totals.keys);
    for database in 0..DATABASE_COUNT {
        server.database = database;
        let Reply::Array(names) = server.outcome("keys *").reply else {
            panic!("KEYS returns an array");
        };
        let mut has_value = |name: &Reply| matches!(name, Reply::Bulk(name) if !dumped(server, name.clone()).is_empty());
        keys -= names.iter().filter(|name| has_value(name)).count() as u64;
    }
    assert_eq!(keys, 0);
    others
}

fn run_all(server: &mut Server, lines: &str) {
    for line in lines
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let reply = server.call(split(line)).reply;
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    }
}

#[test]
fn every_type_is_written_in_each_layout_and_dialect() {
    for mut server in [
        Server::new(),
        Server::with_inline_count_max(0),
        Server::without_pages(),
    ] {
        run_all(&mut server, VALUES);
        server.database = 15;
        run_all(&mut server, "set other value px 9000\nset gone value px 5");
        server.call_with(
            "function load",
            "#!lua name=l\nredis.register_function('f', function() end)",
        );
        server.pass_millis(10);
        let others = check(&mut server, Dialect::Common);
        assert!(matches!(
            others[..],
            [
                Section::Property(..),
                Section::Property(..),
                Section::Function(_)
            ]
        ));
        run_all(&mut server, FIELD_TTLS);
        check(&mut server, Dialect::Redis);
        check(&mut server, Dialect::Valkey);
    }
}

#[test]
fn values_of_many_pages_are_whole() {
    let mut server = Server::new();
    for line in [
        "hset h f# #",
        "sadd s m#",
        "zadd z # m#",
        "rpush l #",
        "xadd x 1-# a #",
        "set k# #",
    ] {
        server.run_each(line, 1..=2_500);
    }
    run_all(
        &mut server,
        "xgroup create x g 0\nxgroup create x idle $\nxreadgroup group g a count 1200 streams x >\n\
         xreadgroup group g b count 1100 streams x >\nxgroup createconsumer x g c\nxdel x 1-5\n\
         xnack x g fail ids 2 1-7 1-2000\nsetbit bits 9000000 1\nxgroup create empty g 0 mkstream\n\
         hpexpire h 5 fields 2 f1 f2\nhpexpire h 9000 fields 1 f3\nhset gone f v\nhpexpire gone 5 fields 1 f",
    );
    server.pass_millis(10);
    check(&mut server, Dialect::Redis);
    assert!(written(&server, Dialect::Redis).2 < 2 * PIECE_BYTES);
    let lost = |dialect| written(&server, dialect).1.lost_releases;
    let dialects = [Dialect::Redis, Dialect::Redis8_8, Dialect::Records];
    assert_eq!(dialects.map(lost), [2, 0, 0]);
}

#[test]
fn redis_8_8_gets_released_entries_without_an_owner() {
    let mut server = Server::new();
    server.run_each("xadd x # a #", 1..=3);
    run_all(
        &mut server,
        "xgroup create x g 0\nxgroup create x h 0\nxreadgroup group g a streams x >",
    );
    let has_type = |file: &[u8], number| file.windows(3).any(|part| part == [number, 1, b'x']);
    assert!(has_type(&written(&server, Dialect::Redis8_8).0, 21));
    run_all(&mut server, "xnack x g fail ids 2 1 3");
    let (bytes, ..) = written(&server, Dialect::Redis8_8);
    assert!(has_type(&bytes, 27));
    let mut file = RdbFile::open(&bytes[..]).unwrap();
    let third = std::iter::from_fn(|| file.next_section().unwrap()).nth(2);
    let Some(Section::Key { format, .. }) = third else {
        panic!("the stream follows the header");
    };
    // DUMP has these entries before the consumers.
    let found = sorted(Kind::Set, elements(file.decoder(), format).unwrap());
    assert_eq!(found, sorted(Kind::Set, dumped(&mut server, "x".into())));
    assert_eq!(file.next_section().unwrap(), None);
}

#[test]
fn a_list_of_large_elements_is_read_in_small_pages() {
    let mut server = Server::new();
    for _ in 0..40 {
        server.call_with("rpush l", vec![b'x'; 1 << 20]);
    }
    let (file, _, largest) = written(&server, Dialect::Common);
    assert!(file.len() > 40 << 20 && largest < 17 << 20, "{largest}");
}

#[test]
fn the_common_dialect_counts_the_field_ttls_that_it_drops() {
    let mut server = Server::new();
    run_all(&mut server, "hset h a 1\nhexpire h 100 fields 1 a");
    let (bytes, totals, _) = written(&server, Dialect::Common);
    assert_eq!(totals.lost_field_ttls, 1);
    let mut file = RdbFile::open(&bytes[..]).unwrap();
    file.next_section().unwrap();
    file.next_section().unwrap();
    let Some(Section::Key { format, .. }) = file.next_section().unwrap() else {
        panic!("the hash follows the header");
    };
    let field = Element::Field(Bytes::from("a"), Bytes::from("1"), None);
    assert_eq!(format.kind, Kind::Hash);
    assert_eq!(elements(file.decoder(), format).unwrap(), [field]);
}

#[test]
fn a_stream_has_the_sizes_of_its_dialect_and_dump_keeps_the_padded_ones() {
    let (padded, shortest) = (&b"x\x00\xFF\xFF"[..], &b"x\x7F\xFF"[..]);
    let has = |bytes: &[u8], end: &[u8]| bytes.windows(end.len()).any(|part| part == end);
    let mut server = Server::new();
    server.call_with("xadd s 1 f", vec![b'x'; 16_379]);
    assert!(
        !written(&server, Dialect::Common)
            .1
            .has_version_specific_stream
    );
    server.call_with("xadd s 2 f", vec![b'x'; 16_378]);
    for (dialect, header, end) in [
        (Dialect::Common, b"REDIS0011", padded),
        (Dialect::Redis, b"REDIS0012", padded),
        (Dialect::Redis8_8, b"REDIS0014", shortest),
        (Dialect::Valkey, b"VALKEY080", shortest),
    ] {
        let (file, totals, _) = written(&server, dialect);
        assert!(file.starts_with(header) && has(&file, end), "{header:?}");
        assert!(totals.has_version_specific_stream);
    }
    check(&mut server, Dialect::Common);
    check(&mut server, Dialect::Valkey);
    server.database = 0;
    assert!(has(&server.bulk("dump s"), padded));
}

#[test]
fn a_file_has_its_selection_and_counts_what_it_lacks_of_that() {
    let mut server = Server::new();
    run_all(&mut server, "set a 1 ex 9\nsadd ab 1\nsetbit b 200000000 1");
    server.call_with(
        "function load",
        "#!lua name=l\nredis.register_function('f', function() end)",
    );
    for database in [3, 255] {
        server.database = database;
        run_all(&mut server, "set a 1");
    }
    let check = |change: fn(&mut RdbOptions), expected: &str| {
        let mut options = RdbOptions {
            dialect: Dialect::Records,
            ..RdbOptions::default()
        };
        change(&mut options);
        let (file, totals, _) = written_with(&server, options);
        assert_eq!(listed(&file), expected);
        let functions = u64::from(totals.has_withheld_functions);
        [totals.lost_keys, totals.withheld_keys, functions]
    };
    assert_eq!(check(|_| {}, "f 0a! 0ab 0b 3a 255a"), [0; 3]);
    check(|own| own.selection.prefix = b"a".into(), "0a! 0ab 3a 255a");
    check(|own| own.selection.databases = Some([3].into()), "3a");
    check(
        |own| own.selection.after = Some((0, b"ab".into())),
        "f 0b 3a 255a",
    );
    check(|own| own.selection.after = Some((3, b"a".into())), "f 255a");
    assert_eq!(
        check(|own| own.selection.without = ALL_KINDS, "0a 3a 255a"),
        [0; 3]
    );
    assert_eq!(
        check(|own| own.withheld = ALL_KINDS, "0a! 3a 255a"),
        [0, 2, 1]
    );
    let survey = |own: &mut RdbOptions| (own.dialect, own.is_survey) = (Dialect::Common, true);
    assert_eq!(check(survey, "f"), [1, 0, 0]);
}

#[test]
fn records_have_a_long_string_without_its_zeros() {
    let mut server = Server::new();
    run_all(&mut server, "setrange s 5000 ab\nsetbit s 4000000007 0");
    let (bytes, ..) = written(&server, Dialect::Records);
    let mut file = RdbFile::open(&bytes[..]).unwrap();
    let mut sections = std::iter::from_fn(|| file.next_section().unwrap()).skip(2);
    let mark = Section::Property(crate::rdb::LONG_STRING_PROPERTY.into(), "500000001".into());
    assert_eq!(sections.next(), Some(mark));
    let Some(Section::Key { format, .. }) = sections.next() else {
        panic!("the string follows its property");
    };
    let parts = [("5000", "ab"), ("500000000", "\0")];
    let parts = parts.map(|(offset, bytes)| Element::Field(offset.into(), bytes.into(), None));
    assert_eq!(elements(file.decoder(), format).unwrap(), parts);
}
