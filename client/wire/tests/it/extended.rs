//! The forms that the option `redis` adds: exact bytes, round trips and malformed input.

use std::fmt::Write;

use bytes::{Bytes, BytesMut};
use kelp_wire::{
    CollectionType, Decode, FrameLimits, REDIS_COMMANDS_BYTES_MAX, RedisCommands, Request,
    RequestId, Revision, Scan, ScanEntries, ScanEntry, Status, Watch, WatchChange, WatchChanges,
    WithoutValue, WriteOptions, decode_request, encode_request,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

#[test]
fn forms_with_the_redis_option_keep_their_bytes() {
    let encoded = RedisCommands::encode(&[vec!["LLEN".into(), "k".into()]]);
    let redis = Request::Redis {
        database: 3,
        commands: RedisCommands::new(&encoded).unwrap(),
        options: WriteOptions::default(),
    };
    let watch = Watch {
        key: b"k",
        with_types: true,
        ..Watch::default()
    };
    let scan = Scan {
        with_types: true,
        ..Scan::default()
    };
    let mut text = String::new();
    for (name, sent) in [
        ("redis", redis),
        ("typed_scan", Request::Scan(scan)),
        ("typed_watch", Request::Watch(watch)),
    ] {
        let mut frame = BytesMut::new();
        encode_request(&mut frame, RequestId::new(1), &sent).unwrap();
        writeln!(text, "request_{name} {frame:x}").unwrap();
        let limits = &FrameLimits::FULL;
        let Ok(Decode::Frame { request, .. }) = decode_request(&frame, limits) else {
            panic!("{name} is not a frame")
        };
        assert_eq!(request, Ok(sent));
    }
    let entry = ScanEntry {
        key: b"k",
        value: b"",
        revision: Revision::new(7),
    };
    let change = WatchChange {
        is_gone: true,
        entry,
    };
    for kind in [
        WithoutValue::Collection(CollectionType::Hash),
        WithoutValue::String,
    ] {
        let mut bytes = BytesMut::new();
        change.encode_typed(Some(kind), &mut bytes);
        writeln!(text, "change_of_{} {bytes:x}", kind.name()).unwrap();
        assert!(
            WatchChanges::new(&bytes)
                .typed()
                .eq([Ok((change, Some(kind)))])
        );
        assert!(WatchChanges::new(&bytes).next().unwrap().is_err());
        assert!(ScanEntries::new(&bytes[1..]).next().unwrap().is_err());
    }
    assert_eq!(text, include_str!("../../testdata/v1/extended.txt"));
}

#[test]
fn empty_and_oversized_commands_are_refused() {
    let status = |commands: &[Vec<Bytes>]| {
        RedisCommands::new(&RedisCommands::encode(commands))
            .unwrap_err()
            .status()
    };
    assert_eq!(status(&[]), Status::BadRequest);
    assert_eq!(status(&[vec![]]), Status::BadRequest);
    assert_eq!(
        status(&[vec![vec![0; REDIS_COMMANDS_BYTES_MAX].into()]]),
        Status::TooLarge
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn commands_round_trip_and_damage_is_refused_or_read_exactly(
        commands in vec(vec(vec(any::<u8>(), 0..5).prop_map(Bytes::from), 1..4), 1..4),
        (at, byte) in any::<(prop::sample::Index, u8)>(),
    ) {
        let mut bytes = RedisCommands::encode(&commands).to_vec();
        prop_assert_eq!(RedisCommands::new(&bytes)?.to_vec(), commands);
        *at.get_mut(&mut bytes) = byte;
        if let Ok(damaged) = RedisCommands::new(&bytes) {
            prop_assert_eq!(&RedisCommands::encode(&damaged.to_vec()), &bytes);
        }
    }
}
