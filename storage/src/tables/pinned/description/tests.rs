//! Descriptions round-trip, and invalid ones are refused.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::disk::file_number::FileNumber;
use crate::golden;
use crate::tables::catalog::KeyspaceOptions;
use crate::tables::manifest::tests::table;
use crate::tables::stores::Root;
use crate::tables::stores::expiry::ExpirySummary;

fn description() -> Description {
    Description {
        options: StoredOptions::unlogged(),
        last_sequence: SequenceNumber::new(50),
        tables: vec![
            (0, table(9, b"a", b"z")),
            (0, table(8, b"b", b"y")),
            (3, table(4, b"c", b"d")),
            (3, table(5, b"e", b"e")),
            (6, table(2, b"", b"zz")),
        ],
        store: None,
    }
}

fn refused(change: impl FnOnce(&mut Description)) -> &'static str {
    let mut description = description();
    change(&mut description);
    Description::decode(&description.encode()).unwrap_err()
}

#[test]
fn the_golden_description_is_written_and_read() {
    golden::check("description.bin", &description().encode());
    let bytes = golden::load("description.bin");
    assert_eq!(Description::decode(&bytes), Ok(description()));
}

#[test]
fn the_golden_description_of_a_store_is_written_and_read_only_for_its_kind() {
    let root = Root {
        edition: 3,
        entries: 5,
        detail: "detail".into(),
        ..Root::EMPTY
    };
    let meta = StoreMeta {
        kind: StoreKind::Tree,
        birth: table(9, b"a", b"z").birth,
        root,
        expiry: ExpirySummary::default(),
    };
    let mut described = Description {
        options: KeyspaceOptions::tree().stored(),
        tables: Vec::new(),
        store: Some(DescribedStore { meta, hash: 77 }),
        ..description()
    };
    golden::check("description_store.bin", &described.encode());
    let bytes = golden::load("description_store.bin");
    assert_eq!(Description::decode(&bytes).as_ref(), Ok(&described));
    for other in [KeyspaceOptions::hash(), KeyspaceOptions::default()] {
        described.options = other.stored();
        Description::decode(&described.encode()).unwrap_err();
    }
    refused(|described| described.options = KeyspaceOptions::tree().stored());
    // Release 0.2.0 describes any tree as version 1 without files. It must not restore as empty.
    (described.options, described.store) = (KeyspaceOptions::tree().stored(), None);
    let mut bytes = described.encode();
    bytes[4] = 1;
    bytes.truncate(bytes.len() - 4);
    Description::decode(&with_checksum(bytes)).unwrap_err();
}

#[test]
fn every_cut_and_every_flipped_bit_is_found() {
    let bytes = description().encode();
    for place in 0..bytes.len() {
        assert!(Description::decode(&bytes[..place]).is_err());
        for bit in 0..8 {
            let mut flipped = bytes.clone();
            flipped[place] ^= 1 << bit;
            assert!(Description::decode(&flipped).is_err());
        }
    }
}

#[test]
fn what_cannot_be_a_version_is_refused() {
    let faults = [
        refused(|described| described.tables[1].1.epoch = 9),
        refused(|described| described.tables[3].1.smallest = Bytes::from_static(b"d")),
        refused(|described| described.tables[2].1.birth.number = FileNumber::new(5)),
        refused(|described| described.tables[2].1.bytes = 63),
        refused(|described| described.tables[2].1.bytes = u64::MAX),
        refused(|described| described.last_sequence = SequenceNumber::new(9)),
        refused(|described| described.last_sequence = SequenceNumber::new((1 << 55) + 1)),
        refused(|described| described.tables[4].1.epoch = (1 << 61) + 1),
        refused(|described| described.tables[2].0 = 7),
        refused(|described| described.tables[2].1.entries = 0),
        refused(|described| described.tables[2].1.tombstones = 6),
        refused(|described| described.tables[2].1.largest = Bytes::from_static(b"b")),
        refused(|described| described.tables[2].1.smallest = Bytes::from(vec![0; 131_074])),
    ];
    assert!(faults.iter().all(|fault| !fault.is_empty()));
}

#[test]
fn a_count_of_files_is_bounded_before_any_is_read() {
    let mut bytes = description().encode();
    let options = StoredOptions::unlogged().encode().len();
    let count = 4 + 2 + 4 + options + 8;
    bytes[count..count + 4].copy_from_slice(&u32::MAX.to_le_bytes());
    bytes.truncate(bytes.len() - 4);
    assert!(Description::decode(&with_checksum(bytes)).is_err());
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..300)) {
        prop_assert!(Description::decode(&bytes).is_err());
        let mut spliced = description().encode();
        spliced.truncate(30);
        spliced.extend_from_slice(&bytes);
        let _ = Description::decode(&with_checksum(spliced));
    }
}
