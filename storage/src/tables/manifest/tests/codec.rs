//! Edits survive encoding; arbitrary bytes never panic.

use proptest::collection::vec;
use proptest::prelude::*;

use super::super::{current, edit};
use super::*;
use crate::base::codec::{push_field, push_varint};
use crate::disk::identity::DatabaseId;
use crate::tables::catalog::{CompactionStyle, StoredOptions};
use crate::tables::stores::expiry::ExpirySummary;
use crate::tables::stores::{Root, StoreKind, StoreMeta};
use crate::tables::version::LEVELS;

fn any_id() -> impl Strategy<Value = KeyspaceId> {
    (1..u32::MAX).prop_map(id)
}

fn any_number() -> impl Strategy<Value = FileNumber> {
    (1..=1_u64 << 62).prop_map(FileNumber::new)
}

fn any_sequence() -> impl Strategy<Value = SequenceNumber> {
    (0..=SequenceNumber::MAX.get()).prop_map(SequenceNumber::new)
}

prop_compose! {
    fn any_birth()(origin in any::<[u8; 16]>(), number in any_number()) -> Birth {
        let origin = DatabaseId::from_bytes(origin);
        Birth { origin, number }
    }
}

prop_compose! {
    fn any_table()(
        number in any_number(),
        (bytes, hash) in any::<(u64, u64)>(),
        birth in any_birth(),
        keys in (vec(any::<u8>(), 0..40), vec(any::<u8>(), 0..40)),
        sequences in (any_sequence(), any_sequence()),
        (entries, tombstones) in (1..u64::MAX, any::<u64>()),
        epoch in 0..1_u64 << 62,
    ) -> TableMeta {
        TableMeta {
            number,
            bytes,
            hash,
            birth,
            smallest: keys.0.clone().min(keys.1.clone()).into(),
            largest: keys.0.max(keys.1).into(),
            sequence_min: sequences.0.min(sequences.1),
            sequence_max: sequences.0.max(sequences.1),
            entries,
            tombstones: tombstones % entries,
            epoch,
        }
    }
}

prop_compose! {
    fn any_store()(
        kind in prop_oneof![Just(StoreKind::Tree), Just(StoreKind::Hash)],
        birth in any_birth(),
        numbers in proptest::array::uniform4(4096..=1_u64 << 60),
        detail in vec(any::<u8>(), 0..=256).prop_map(Bytes::from),
        expiring in vec(any::<(u64, u64)>(), 0..20),
    ) -> StoreMeta {
        let [edition, file_bytes, used_bytes, entries] = numbers;
        let root = Root { edition, file_bytes, used_bytes, entries, detail };
        let mut expiry = ExpirySummary::default();
        for (time, bytes) in expiring {
            expiry.add(time, bytes);
        }
        StoreMeta { kind, birth, root, expiry }
    }
}

prop_compose! {
    fn any_options()(
        (is_logged, compressed) in any::<(bool, bool)>(),
        compaction in prop_oneof![
            Just(CompactionStyle::Leveled),
            Just(CompactionStyle::SizeTiered),
        ],
        block_bytes in 1..=262_144_u32,
        filter_bits_per_key in prop_oneof![
            0..=20_u8,
            Just(KeyspaceOptions::tree().filter_bits_per_key),
            Just(KeyspaceOptions::hash().filter_bits_per_key),
        ],
    ) -> StoredOptions {
        let given =
            KeyspaceOptions { is_logged, compaction, block_bytes, compressed, filter_bits_per_key };
        assert_eq!(given.stored().for_caller(), given);
        given.stored()
    }
}

fn any_record() -> impl Strategy<Value = Record> {
    let keyspace = |(id, name, options)| Record::AddKeyspace { id, name, options };
    let removal = |(id, level, number)| Record::RemoveTable { id, level, number };
    let addition = |(id, level, table)| Record::AddTable { id, level, table };
    prop_oneof![
        any_number().prop_map(Record::NextNumber),
        any::<u64>().prop_map(|time| Record::Time(kelp_seams::WallMillis::new(time))),
        any_id().prop_map(Record::NextKeyspace),
        any_id().prop_map(Record::DropKeyspace),
        (any_id(), any_store()).prop_map(|(id, store)| Record::SetStore(id, store)),
        (any_id(), any_sequence()).prop_map(|(id, last)| Record::LastSequence(id, last)),
        (any_id(), ".{0,20}".prop_map(Arc::from), any_options()).prop_map(keyspace),
        (any_id(), 0..LEVELS, any_number()).prop_map(removal),
        (any_id(), 0..LEVELS, any_table()).prop_map(addition),
    ]
}

proptest! {
    #[test]
    fn edits_survive_encoding(edit in vec(any_record(), 0..6)) {
        prop_assert_eq!(edit::decode(&edit::encode(&edit)), Ok(edit));
    }

    #[test]
    fn arbitrary_bytes_are_an_edit_or_a_fault(bytes in vec(any::<u8>(), 0..200)) {
        if let Ok(edit) = edit::decode(&bytes) {
            prop_assert_eq!(edit::decode(&edit::encode(&edit)), Ok(edit));
        }
    }

    #[test]
    fn a_changed_edit_never_panics(
        edit in vec(any_record(), 1..4),
        place: proptest::sample::Index,
        byte: u8,
    ) {
        let mut bytes = edit::encode(&edit);
        let place = place.index(bytes.len());
        bytes[place] = byte;
        let _ = edit::decode(&bytes);
        let _ = edit::decode(&bytes[..place]);
    }

    #[test]
    fn arbitrary_bytes_name_no_manifest(bytes in vec(any::<u8>(), 0..64)) {
        prop_assert_eq!(current::decode(&bytes), None);
    }
}

#[test]
fn records_that_are_not_known_are_skipped_or_refuse_the_edit() {
    let mut bytes = edit::encode(&edits()[0]);
    push_field(&mut bytes, 129, b"later");
    assert_eq!(edit::decode(&bytes), Ok(edits()[0].clone()));
    for tag in [0, 9, 127] {
        let mut bytes = edit::encode(&edits()[0]);
        push_field(&mut bytes, tag, b"later");
        let fault = edit::decode(&bytes).unwrap_err();
        assert!(fault.contains("not known"), "{fault:?}");
    }
}

#[test]
fn the_length_of_a_record_is_bounded_by_what_is_left() {
    let mut bytes = Vec::new();
    push_varint(&mut bytes, 7);
    push_varint(&mut bytes, u64::MAX);
    bytes.extend_from_slice(b"short");
    assert!(edit::decode(&bytes).is_err());
}

#[test]
fn options_of_another_version_are_refused() {
    let options = StoredOptions::unlogged();
    let bytes = options.encode();
    assert_eq!(StoredOptions::decode(&bytes), Some(options));
    let mut newer = bytes.clone();
    newer[0] = 1;
    assert_eq!(StoredOptions::decode(&newer), None);
    let longer = [bytes.as_slice(), &[0]].concat();
    assert_eq!(StoredOptions::decode(&longer), None);
    assert_eq!(StoredOptions::decode(&bytes[1..]), None);
}
