//! A written file must give the same values as DUMP.

use bytes::Bytes;

use super::*;
use crate::rdb::tests::{FIELD_TTLS, VALUES, dumped, elements, sorted};
use crate::rdb::{Element, RdbFile, Section};
use crate::testing::{Server, split};
use crate::{Kind, Reply};

/// The file, its totals and the size of its largest piece.
fn written(server: &Server, dialect: Dialect) -> (Vec<u8>, RdbTotals, usize) {
    written_by(server, &mut RdbWriter::new(dialect))
}

fn written_by(server: &Server, writer: &mut RdbWriter) -> (Vec<u8>, RdbTotals, usize) {
    let (mut file, mut largest) = (Vec::new(), 0);
    let environment = Environment {
        is_replicated: false,
        ..server.environment
    };
    while let Some(piece) = writer.next_piece(&server.store, environment).unwrap() {
        largest = largest.max(piece.len());
        file.extend(piece);
    }
    (file, writer.totals(), largest)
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
            [Section::Property(..), Section::Function(_)]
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
    let mut writer = RdbWriter::new(Dialect::Common);
    written_by(&server, &mut writer);
    assert!(!writer.has_version_specific_stream());
    server.call_with("xadd s 2 f", vec![b'x'; 16_378]);
    for (mut writer, header, end) in [
        (RdbWriter::new(Dialect::Common), b"REDIS0011", padded),
        (RdbWriter::new(Dialect::Redis), b"REDIS0012", padded),
        (RdbWriter::for_redis_8_8(), b"REDIS0012", shortest),
        (RdbWriter::new(Dialect::Valkey), b"VALKEY080", shortest),
    ] {
        let (file, ..) = written_by(&server, &mut writer);
        assert!(file.starts_with(header) && has(&file, end), "{header:?}");
        assert!(writer.has_version_specific_stream());
    }
    check(&mut server, Dialect::Common);
    check(&mut server, Dialect::Valkey);
    server.database = 0;
    assert!(has(&server.bulk("dump s"), padded));
}
