//! What Redis 8.12, Valkey 9.2 and their forks add to their files.

use kelp_redis::rdb::{NO_MEMBER_TTLS, NO_PATH_HASHES, put_string, seal_as};

use super::*;

const REDIS: &[u8] = include_bytes!("../../../../../../raft/redis/testdata/rdb/redis-8.12.rdb");
const VALKEY_LZ4: &[u8] =
    include_bytes!("../../../../../../raft/redis/testdata/rdb/valkey-9.2-lz4.vcs");

/// A payload of Redis 8.12.
pub(super) fn payload(body: &[u8]) -> Bytes {
    seal_as(body.to_vec(), 17)
}

fn skipped(key: &str, cause: &str) -> String {
    format!("database 0, key \"{key}\": skipped: {cause}")
}

#[test]
fn a_file_of_redis_8_12_loses_only_its_sets_with_ttls() {
    let mut copy = Memory::default();
    let (_, mut problems) = copy.import(REDIS);
    problems.sort();
    assert_eq!(
        problems,
        ["large-expiring", "small-expiring"].map(|key| skipped(key, NO_MEMBER_TTLS))
    );
    let found = copy.query(
        0,
        "hget packed name; bitcount dense; strlen sparse; scard persisted; get protected",
    );
    assert_eq!(found, "ann :5001 :11251 :2 v");
}

#[test]
fn a_compressed_file_of_valkey_is_read_and_checked() {
    let mut copy = Memory::default();
    assert_eq!(
        copy.import(VALKEY_LZ4).1,
        [skipped("paths", NO_PATH_HASHES)]
    );
    assert_eq!(
        copy.query(0, "get text; hpexpiretime ttls fields 1 f"),
        "value :4000000000000"
    );
    let mut damaged = VALKEY_LZ4.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let read = Unpacked::open(Box::new(Cursor::new(damaged)))
        .and_then(|mut contents| std::io::copy(&mut contents.input, &mut std::io::sink()));
    assert!(read.unwrap_err().to_string().contains("Checksum"));
}

#[test]
fn writes_within_a_snapshot_of_valkey_are_replayed() {
    let (one, other) = (log("incr k"), log("set k v px 5"));
    let parts = [
        &b"VALKEY081\xFE\0\0\x01k\x011\xF2"[..],
        &one,
        b"\xFE\x01\xF2",
        &other,
        b"\xFF",
        &[0; 8],
    ];
    let mut copy = Memory::of(&parts.concat());
    assert_eq!(
        [copy.query(0, "get k"), copy.query(1, "pttl k")],
        ["2", ":5"]
    );
}

#[test]
fn commands_for_new_types_are_translated_or_skip_their_key() {
    let mut copy = Memory::default();
    let (_, problems) = copy.import(&log(
        "bitconvert a; setbit a 1 1; bitroarop or b a; bless set b no-evict; saddex s mnx members 2 x y; \
         spersist s members 1 x; sadd t x; spexpireat t 4000000000000 members 1 x; \
         saddex u pxat 4000000000000 members 1 x; phset p a fields 1 f v; phdel p a fields 1 f",
    ));
    assert_eq!(
        problems,
        [
            skipped("t", NO_MEMBER_TTLS),
            skipped("u", NO_MEMBER_TTLS),
            skipped("p", NO_PATH_HASHES)
        ]
    );
    assert_eq!(copy.query(0, "keys *; get b; scard s"), "a b s @ :2");
}

#[test]
fn keydb_gives_ttls_to_the_members_of_the_key_before() {
    let mut ttl = Vec::new();
    for (name, value) in [
        ("keydb-subexpire-key", "a"),
        ("keydb-subexpire-when", "4000000000000"),
    ] {
        ttl.push(0xFA);
        put_string(&mut ttl, name.as_bytes());
        put_string(&mut ttl, value.as_bytes());
    }
    let (hash, set) = (b"\x04\x01h\x02\x01a\x011\x01b\x012", b"\x02\x01s\x01\x01a");
    let mut copy = Memory::default();
    let (_, problems) = copy.import(
        &[
            &b"REDIS0009\xFE\0"[..],
            hash,
            &ttl,
            set,
            &ttl,
            b"\xFF",
            &[0; 8],
        ]
        .concat(),
    );
    assert_eq!(problems, [skipped("s", NO_MEMBER_TTLS)]);
    assert_eq!(
        copy.query(0, "keys *; hpexpiretime h fields 2 a b"),
        "h :4000000000000 :-1"
    );
}
