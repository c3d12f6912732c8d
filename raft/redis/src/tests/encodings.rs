//! Requests, replies and row keys survive their encoding, and damaged ones never panic.

use bytes::Bytes;
use kelp_wire::RespVersion::{V2, V3};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use crate::layout::{
    StackKey, element_prefix, join, owner_of, put_varint, take_varint, varint_bytes,
};
use crate::{Reply, Request, Watch};

/// Mostly bytes that have a meaning in one of the encodings.
fn bytes() -> impl Strategy<Value = Bytes> {
    vec(
        prop_oneof![3 => select(&b"\0\x01\xFF\r\n*$-9"[..]), 1 => any::<u8>()],
        0..12,
    )
    .prop_map(Bytes::from)
}

fn requests() -> impl Strategy<Value = Request> {
    let watch = (any::<u8>(), bytes(), prop_oneof![Just(0), any::<u64>()]).prop_map(
        |(database, key, revision)| Watch {
            database,
            key,
            revision,
        },
    );
    (
        any::<[bool; 6]>(),
        vec(watch, 0..3),
        vec(vec(bytes(), 1..4), 0..3),
    )
        .prop_map(|(flags, watches, commands)| Request {
            version: if flags[0] { V2 } else { V3 },
            is_transaction: flags[1] || commands.len() != 1,
            is_disk_full: flags[2],
            reports_revision: flags[3],
            reports_calls: flags[4],
            listed_slots: flags[5].then_some(300..16_384),
            absent_through: 7 * u64::from(watches.iter().any(Watch::is_absent)),
            watches,
            commands,
        })
}

fn replies() -> impl Strategy<Value = Reply> {
    let line = || vec(b' '..=b'~', 0..9).prop_map(Bytes::from);
    let leaf = prop_oneof![
        line().prop_map(Reply::Simple),
        line().prop_map(Reply::Error),
        line().prop_map(Reply::BigNumber),
        bytes().prop_map(Reply::Bulk),
        bytes().prop_map(Reply::text),
        any::<i64>().prop_map(Reply::Integer),
        any::<f64>().prop_map(Reply::Double),
        any::<bool>().prop_map(Reply::Boolean),
        Just(Reply::Null),
    ];
    leaf.prop_recursive(3, 20, 4, |item| {
        (0..4, vec(item, 0..5)).prop_map(|(shape, items)| match shape {
            0 => Reply::Set(items),
            1 => Reply::Push(items),
            2 if items.len().is_multiple_of(2) => Reply::Map(items),
            _ => Reply::Array(items),
        })
    })
}

fn damaged(encoded: &[u8], at: Index, noise: &[u8]) -> Bytes {
    let at = at.index(encoded.len());
    join(&[&encoded[..at], noise, &encoded[at + 1..]])
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn request_survives_its_encoding(request in requests(), at: Index, noise in bytes()) {
        let encoded = request.encode();
        prop_assert_eq!(Request::decode(encoded.clone()), Ok(request));
        if let Ok(other) = Request::decode(damaged(&encoded, at, &noise)) {
            prop_assert!(other.is_transaction || other.commands.len() == 1);
            prop_assert_eq!(Request::decode(other.encode()), Ok(other));
        }
    }

    #[test]
    fn request_that_is_decoded_in_place_keeps_nothing_of_the_old_one(
        mut old in requests(),
        new in requests(),
    ) {
        prop_assert_eq!(old.decode_in_place(new.encode()), Ok(()));
        prop_assert_eq!(old, new);
    }

    #[test]
    fn number_survives_its_encoding(bits: u64, shift in 0..64_u32, rest in bytes()) {
        let (number, mut out) = (bits >> shift, Vec::new());
        put_varint(&mut out, number);
        prop_assert_eq!(out.len(), varint_bytes(number));
        prop_assert!(take_varint(&mut &out[..out.len() - 1]).is_err());
        let mut input = join(&[&out, &rest]);
        prop_assert_eq!((take_varint(&mut input), input), (Ok(number), rest));
    }

    #[test]
    fn borrowed_command_is_encoded_as_an_owned_one(words in vec(bytes(), 1..4), flags: [bool; 2]) {
        let (version, is_disk_full) = (if flags[0] { V2 } else { V3 }, flags[1]);
        let mut out = Vec::new();
        let borrowed = words.iter().map(|word| &word[..]);
        Request::encode_command(borrowed, version, is_disk_full, &mut out);
        prop_assert_eq!(Request { is_disk_full, ..Request::command(words, version) }.encode(), out);
    }

    #[test]
    fn reply_survives_its_encoding(reply in replies(), at: Index, noise in bytes()) {
        for version in [V2, V3] {
            let encoded = reply.encode(version).freeze();
            let mut input = join(&[&encoded, &noise]);
            let decoded = Reply::decode(&mut input).unwrap();
            prop_assert_eq!(&input, &noise);
            prop_assert_eq!(decoded.encode(version), &encoded);
            prop_assert!(version == V2 || decoded == reply);
            prop_assert_eq!(Reply::decode(&mut encoded.slice(..at.index(encoded.len()))), None);
            Reply::decode(&mut damaged(&encoded, at, &noise));
        }
    }

    #[test]
    fn row_key_names_its_owner_and_sorts_like_it(
        owners in [(0..2_u8, bytes(), any::<u64>()), (0..2_u8, bytes(), any::<u64>())],
        at: Index,
        rest in bytes(),
    ) {
        let [one, other] = owners.each_ref().map(|it| element_prefix(it.0, &it.1, it.2));
        prop_assert_eq!(one.cmp(&other), owners[0].cmp(&owners[1]));
        prop_assert_eq!(owner_of(&join(&[&one, &rest])), Some(owners[0].clone()));
        prop_assert_eq!(owner_of(&one[..at.index(one.len())]), None);
        let row = damaged(&one, at, &rest);
        if let Some((database, key, id)) = owner_of(&row) {
            prop_assert!(row.starts_with(&element_prefix(database, &key, id)));
        }
    }
}

#[test]
fn deep_or_oversized_reply_is_refused() {
    for text in [
        "*1\r\n".repeat(100_000) + ":1\r\n",
        format!("%{}\r\n", i64::MAX),
        format!("${}\r\n", i64::MAX),
    ] {
        assert_eq!(Reply::decode(&mut text.into()), None);
    }
}

#[test]
fn key_on_the_stack_equals_the_joined_one_at_any_length() {
    let long: Vec<u8> = (0..=255).collect();
    for length in 0..long.len() {
        let parts = [b"ab", &long[..length], b"c"];
        assert_eq!(StackKey::join(&parts)[..], parts.concat());
    }
}
