//! The bytes of keys and records, and the inputs that they refuse.

use kelp_seams::MachineBoot;
use kelp_storage::raft::LogPosition;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::testing::golden::{self, join};

fn sample_keys() -> Vec<StateKey> {
    let key = Bytes::from_static(b"\x00user\xFF");
    let session = SessionId::new(65_537);
    let id = crate::testing::id(2, 3, 4);
    vec![
        StateKey::Meta(MetaKey::Applied),
        StateKey::Meta(MetaKey::FeatureVersion),
        StateKey::NodeDirectory { node: id.node },
        StateKey::Record {
            database: 9,
            key: key.clone(),
        },
        StateKey::Expiry {
            at: clock(1_700_000_000_000),
            database: 9,
            key,
        },
        StateKey::NodeProgress { node: id.node },
        StateKey::SubBatchResult(id),
        StateKey::Session { session },
        StateKey::SessionReply {
            session,
            sequence: 5,
        },
        StateKey::History {
            revision: Revision::new(65_536),
        },
        StateKey::Element {
            rest: Bytes::from_static(b"rest"),
        },
    ]
}

fn sample_position() -> LogPosition {
    crate::testing::position(3, 2, 7)
}

fn sample_record(expire_at: Option<Deadline>, value: &'static str) -> Record {
    Record {
        revision: Revision::new(65_537),
        expire_at,
        value: value.into(),
    }
}

fn sample_applied(unix_offset: i64) -> AppliedRecord {
    let (position, clock) = (sample_position(), StampMillis::new(11));
    let time = ReplicatedTime { clock, unix_offset };
    AppliedRecord { position, time }
}

#[test]
fn keys_have_their_golden_bytes_in_ascending_order_and_read_back() {
    let keys = sample_keys();
    let encoded: Vec<_> = keys.iter().map(StateKey::encode).collect();
    assert!(
        encoded.is_sorted(),
        "the kinds are in the order of their prefixes"
    );
    golden::check("state_keys.bin", &join(encoded.iter().cloned()));
    for (key, bytes) in keys.iter().zip(encoded) {
        assert_eq!(StateKey::decode(&bytes).as_ref(), Ok(key));
    }
}

#[test]
fn records_have_their_golden_bytes_and_read_back() {
    let record = sample_record(Some(clock(1_700_000_000_000)), "value");
    let plain = sample_record(None, "");
    let applied = sample_applied(0);
    let chain = ChainRecord {
        index: LogIndex::new(7),
        hash: ChainHash::new(1 << 100),
    };
    let payload = Bytes::from_static(b"\x41payload");
    let membership = MembershipRecord {
        position: sample_position(),
        payload,
    };
    let limits = Limits {
        key_bytes_max: 10,
        value_bytes_max: 20,
    };
    let base = Revision::new(1 << 40);
    let progress = NodeProgress {
        boot: Boot::new(3),
        last: BatchNumber::new(9),
        floor: BatchNumber::new(4),
    };
    let session = SessionRecord {
        floor: 4,
        highest: 9,
        long_bytes: 100,
        used: LogIndex::new(7),
    };
    let directory = DatabaseId::from_bytes(*b"fedcba9876543210");
    let encoded = [
        record.encode(),
        plain.encode(),
        applied.encode(),
        chain.encode(),
        membership.encode(),
        limits.encode(),
        encode_revision_base(base),
        progress.encode(),
        encode_directory(directory),
        session.encode(),
    ];
    golden::check("state_records.bin", &join(encoded.iter().cloned()));
    assert_eq!(Record::decode(&encoded[0]), Ok(record));
    assert_eq!(Record::decode(&encoded[1]), Ok(plain));
    assert_eq!(AppliedRecord::decode(&encoded[2]), Ok(applied));
    assert_eq!(ChainRecord::decode(&encoded[3]), Ok(chain));
    assert_eq!(MembershipRecord::decode(&encoded[4]), Ok(membership));
    assert_eq!(Limits::decode(&encoded[5]), Ok(limits));
    assert_eq!(decode_revision_base(&encoded[6]), Ok(base));
    assert_eq!(NodeProgress::decode(&encoded[7]), Ok(progress));
    assert_eq!(decode_directory(&encoded[8]), Ok(directory));
    assert_eq!(SessionRecord::decode(&encoded[9]), Ok(session));
}

#[test]
fn what_dates_need_has_its_golden_bytes_and_reads_back() {
    let keys = [
        StateKey::MachineClock {
            node: NodeId::new(2),
        },
        StateKey::Expiry {
            at: Deadline::Date(1_700_000_000_000),
            database: 9,
            key: Bytes::from_static(b"user"),
        },
    ];
    let record = sample_record(Some(Deadline::Date(1_700_000_000_000)), "value");
    let applied = sample_applied(-2);
    let machine = MachineClock {
        boot: MachineBoot::new(*b"0123456789abcdef"),
        ahead_millis: -3,
    };
    let encoded = [record.encode(), applied.encode(), encode_machine(machine)];
    let all = keys.iter().map(StateKey::encode).chain(encoded.clone());
    golden::check("state_dates.bin", &join(all));
    for key in &keys {
        assert_eq!(StateKey::decode(&key.encode()).as_ref(), Ok(key));
    }
    assert_eq!(Record::decode(&encoded[0]), Ok(record));
    assert_eq!(AppliedRecord::decode(&encoded[1]), Ok(applied));
    assert_eq!(decode_machine(&encoded[2]), Ok(machine));
}

#[test]
fn record_of_an_unknown_kind_or_with_unknown_flags_is_refused() {
    let record = sample_record(None, "");
    for position in [0, 1] {
        let mut bytes = record.encode().to_vec();
        bytes[position] = 9;
        assert!(Record::decode(&Bytes::from(bytes)).is_err());
    }
}

#[test]
fn progress_whose_floor_is_outside_its_batches_is_refused() {
    let progress = |last, floor| NodeProgress {
        boot: Boot::new(1),
        last: BatchNumber::new(last),
        floor: BatchNumber::new(floor),
    };
    for wrong in [progress(3, 0), progress(3, 4), progress(0, 0)] {
        assert!(NodeProgress::decode(&wrong.encode()).is_err());
    }
}

#[test]
fn session_that_keeps_more_replies_than_one_may_is_refused() {
    let session = |floor, highest| SessionRecord {
        floor,
        highest,
        ..SessionRecord::new(LogIndex::new(1))
    };
    for right in [session(1, 0), session(5, 1_028), session(u64::MAX, 0)] {
        assert_eq!(SessionRecord::decode(&right.encode()), Ok(right));
    }
    for wrong in [session(0, 0), session(5, 1_029)] {
        assert!(SessionRecord::decode(&wrong.encode()).is_err());
    }
}

proptest! {
    #[test]
    fn record_keys_order_as_database_and_user_key(
        keys in vec((any::<u8>(), vec(any::<u8>(), 0..4)), 2)
    ) {
        let encoded: Vec<_> = keys
            .iter()
            .map(|(database, key)| StateKey::Record {
                database: *database,
                key: Bytes::copy_from_slice(key),
            }.encode())
            .collect();
        prop_assert_eq!(encoded[0].cmp(&encoded[1]), keys[0].cmp(&keys[1]));
    }

    #[test]
    fn arbitrary_key_that_is_read_is_the_key_that_is_written(
        bytes in vec(prop_oneof![0..6_u8, any::<u8>()], 0..24)
    ) {
        if let Ok(key) = StateKey::decode(&bytes) {
            prop_assert_eq!(key.encode(), bytes);
        }
    }

    #[test]
    fn arbitrary_bytes_are_no_record_that_panics(
        bytes in vec(prop_oneof![0..3_u8, any::<u8>()], 0..60)
    ) {
        let bytes = Bytes::from(bytes);
        let _ = Record::decode(&bytes);
        let _ = AppliedRecord::decode(&bytes);
        let _ = ChainRecord::decode(&bytes);
        let _ = MembershipRecord::decode(&bytes);
        let _ = Limits::decode(&bytes);
        let _ = decode_revision_base(&bytes);
        let _ = NodeProgress::decode(&bytes);
        let _ = decode_directory(&bytes);
        let _ = decode_machine(&bytes);
    }
}
