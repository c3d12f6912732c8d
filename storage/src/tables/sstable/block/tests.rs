use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::entries::internal_key::Kind;
use crate::entries::sequence_number::SequenceNumber;

type Version = (Vec<u8>, Trailer, Vec<u8>);

/// Versions in order.
fn versions() -> impl Strategy<Value = Vec<Version>> {
    let byte = || select(&[0, 0xFF, b'a']);
    let version = (
        vec(byte(), 0..6),
        1..9_u64,
        any::<bool>(),
        vec(byte(), 0..9),
    );
    vec(version, 1..80).prop_map(|list| {
        let mut sorted = BTreeMap::new();
        for (key, sequence, put, value) in list {
            sorted.insert((key, u64::MAX - sequence), (put, value));
        }
        let version = |((key, sequence), (put, value)): ((Vec<u8>, u64), (bool, Vec<u8>))| {
            let kind = if put { Kind::Put } else { Kind::Delete };
            let sequence = SequenceNumber::new(u64::MAX - sequence);
            (key, Trailer::new(sequence, kind), value)
        };
        sorted.into_iter().map(version).collect()
    })
}

fn block(versions: &[Version]) -> Block {
    built(BlockBuilder::default(), versions)
}

fn built(mut builder: BlockBuilder, versions: &[Version]) -> Block {
    for (key, trailer, value) in versions {
        let before = builder.bytes();
        builder.add(key, *trailer, value);
        assert!(builder.bytes() - before <= BlockBuilder::entry_bytes_max(key, value) + 2);
    }
    let bytes_max = builder.bytes();
    let bytes = builder.finish(Bytes::copy_from_slice);
    assert!(bytes.len() <= bytes_max);
    assert!(builder.is_empty());
    Block::decode(bytes).unwrap()
}

fn current(cursor: &BlockCursor) -> Option<Version> {
    cursor.is_valid().then(|| {
        assert_eq!(cursor.value(), cursor.value_slice());
        let (key, value) = (cursor.user_key().to_vec(), cursor.value().to_vec());
        (key, cursor.trailer(), value)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn a_hash_index_finds_what_a_search_finds(versions in versions(), probes in versions()) {
        let (plain, hashed) = (block(&versions), built(BlockBuilder::hashed(), &versions));
        prop_assert!(hashed.buckets.0 < hashed.buckets.1);
        for (key, trailer, _) in probes.iter().chain(&versions) {
            let expected = plain.find(key, *trailer).unwrap();
            let expected = expected.filter(|entry| entry.is_user_key);
            let found = hashed.find_key(key, super::super::filter::hash(key), *trailer).unwrap();
            let shown = |entry: Option<EntryMatch>| {
                entry.map(|entry| (entry.trailer, entry.offset, entry.value))
            };
            prop_assert_eq!(shown(found), shown(expected));
        }
    }

    #[test]
    fn restart_prefixes_lead_to_what_a_search_finds(
        common in vec(any::<u8>(), 0..3),
        versions in versions(),
        probes in versions(),
    ) {
        let longer = |key: &[u8]| [&common, key].concat();
        let versions: Vec<Version> = versions
            .into_iter()
            .map(|(key, trailer, value)| (longer(&key), trailer, value))
            .collect();
        let block = block(&versions);
        let restart_prefixes = RestartPrefixes::new(&block).unwrap();
        let probes = probes.iter().flat_map(|(key, trailer, _)| [(key.clone(), *trailer), (longer(key), *trailer)]);
        let own = versions.iter().map(|(key, trailer, _)| (key.clone(), *trailer));
        for (key, trailer) in probes.chain(own) {
            let offset = |entry: Option<EntryMatch>| entry.map(|entry| entry.offset);
            let found = block.find_between(&restart_prefixes, &key, trailer).unwrap();
            prop_assert_eq!(offset(found), offset(block.find(&key, trailer).unwrap()));
        }
    }

    #[test]
    fn a_block_of_arbitrary_bytes_never_panics(
        bytes in vec(prop_oneof![any::<u8>(), 0..4_u8], 0..120),
        restarts in 0..4_u8,
        flag in prop_oneof![Just(0_u8), Just(0x10), any::<u8>()],
    ) {
        let mut ended = bytes.clone();
        ended.extend_from_slice(&[restarts, 0, 0, flag]);
        for bytes in [bytes, ended] {
            let Ok(block) = Block::decode(bytes.into()) else { continue };
            for restart in 0..block.restart_count {
                let _ = block.restart(restart);
            }
            if let Ok(restart_prefixes) = RestartPrefixes::new(&block) {
                let _ = block.find_between(&restart_prefixes, b"a", Trailer::BEFORE_ALL);
            }
            let mut cursor = BlockCursor::new(block);
            let _ = cursor.seek(b"a", Trailer::BEFORE_ALL);
            let mut walked = cursor.seek_first();
            while walked.is_ok() && cursor.is_valid() {
                let _ = (cursor.value(), cursor.trailer().sequence());
                walked = cursor.next();
            }
            let mut walked = cursor.seek_last();
            while walked.is_ok() && cursor.is_valid() {
                walked = cursor.prev();
            }
        }
    }
}

#[test]
fn restart_points_are_wide_where_they_must_be() {
    for (value_bytes, wide) in [(1_000, false), (10_000, true)] {
        let trailer = Trailer::new(SequenceNumber::new(1), Kind::Put);
        let version = |number| (vec![number], trailer, vec![number; value_bytes]);
        let versions: Vec<Version> = (0..60_u8).map(version).collect();
        let block = block(&versions);
        assert_eq!((block.wide, block.restart_count), (wide, 4));
        let mut cursor = BlockCursor::new(block);
        for version in &versions {
            cursor.seek(&version.0, Trailer::BEFORE_ALL).unwrap();
            assert_eq!(current(&cursor), Some(version.clone()));
        }
    }
}
