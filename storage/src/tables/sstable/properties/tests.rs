use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn properties() -> Properties {
    Properties {
        entry_count: 9,
        tombstone_count: 2,
        user_key_count: 5,
        raw_key_bytes: 300,
        raw_value_bytes: 4_000,
        data_block_count: 1,
        sequence_min: SequenceNumber::new(3),
        sequence_max: SequenceNumber::MAX,
        smallest: Bytes::new(),
        largest: Bytes::from_static(b"\xFF"),
        birth: Birth {
            origin: DatabaseId::from_bytes([7; 16]),
            number: FileNumber::new(12),
        },
        deleted: RangeSet::default(),
        expires: false,
        half_expired: None,
    }
}

#[test]
fn properties_give_their_fields_back() {
    assert_eq!(Properties::decode(&properties().encode()), Ok(properties()));
    let with_range = Properties {
        deleted: RangeSet::new([(Bytes::from("a"), Bytes::from("b"))]),
        expires: true,
        half_expired: Some(WallMillis::new(1_700_000_000_000)),
        ..properties()
    };
    assert_eq!(Properties::decode(&with_range.encode()), Ok(with_range));
}

#[test]
fn unknown_fields_are_skipped() {
    let mut bytes = properties().encode();
    bytes.extend_from_slice(&[13, 3, 1, 2, 3, 200, 1, 0]);
    assert_eq!(Properties::decode(&bytes), Ok(properties()));
    bytes.push(14);
    assert!(Properties::decode(&bytes).is_err());
}

#[test]
fn unknown_required_features_are_refused() {
    // Bits 0 and 1 are known. Bit 0 still fails, as the ranges field is missing.
    for bit in (0..32).filter(|bit| *bit != 1) {
        let mut bytes = properties().encode();
        bytes[bit / 8] |= 1 << (bit % 8);
        assert!(Properties::decode(&bytes).is_err());
    }
}

#[test]
fn a_missing_field_is_a_fault() {
    let bytes = properties().encode();
    for length in 0..bytes.len() {
        assert!(Properties::decode(&bytes[..length]).is_err(), "{length}");
    }
}

#[test]
fn counts_that_cannot_be_are_a_fault() {
    let changes: [fn(&mut Properties); 3] = [
        |table| table.tombstone_count = 10,
        |table| {
            table.entry_count = 0;
            table.tombstone_count = 0;
            table.user_key_count = 0;
        },
        |table| table.smallest = Bytes::from_static(b"\xFF\0"),
    ];
    for change in changes {
        let mut properties = properties();
        change(&mut properties);
        assert!(Properties::decode(&properties.encode()).is_err());
    }
}

proptest! {
    #[test]
    fn properties_of_arbitrary_bytes_never_panic(
        bytes in vec(any::<u8>(), 0..100),
        changes in vec((0..200_usize, any::<u8>()), 1..8),
    ) {
        let _ = Properties::decode(&bytes);
        let mut changed = properties().encode();
        for (at, byte) in changes {
            let at = at % changed.len();
            changed[at] = byte;
        }
        let _ = Properties::decode(&changed);
    }
}
