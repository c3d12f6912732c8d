use proptest::prelude::*;

use super::*;
use crate::entries::batch::WriteBatch;

fn bytes(length_max: usize) -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..length_max).prop_map(Bytes::from)
}

fn batch() -> impl Strategy<Value = WriteBatch> {
    let operation = (
        bytes(200),
        prop::option::of(bytes(300)),
        prop::bool::weighted(0.7),
    );
    prop::collection::vec(operation, 1..12).prop_map(|operations| {
        let mut batch = WriteBatch::new();
        for (key, value, is_copied) in operations {
            match value {
                Some(value) if is_copied => batch.insert(key, value),
                None if is_copied => batch.remove(key),
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        batch
    })
}

fn place() -> impl Strategy<Value = BatchPlace> {
    (1..u32::MAX, 1..=SequenceNumber::MAX.get()).prop_map(|(keyspace, first)| BatchPlace {
        keyspace: KeyspaceId::from_encoded(keyspace).unwrap(),
        first: SequenceNumber::new(first),
    })
}

proptest! {
    #[test]
    fn batches_survive_encoding(parts in prop::collection::vec((place(), batch()), 1..5)) {
        let placed = parts.iter().map(|(place, operations)| BatchPart { place: *place, operations });
        let (placed, mut bytes) = (placed.collect::<Vec<_>>(), Vec::new());
        encode(&placed, &mut bytes);
        prop_assert_eq!(bytes.len(), encoded_bytes(&placed));
        prop_assert_eq!(&bytes, &encode_large(&placed).concat());
        let expected = parts.into_iter().map(|(place, batch)| (place, batch.into_operations()));
        let expected = DecodedBatch { parts: expected.collect() };
        prop_assert_eq!(DecodedBatch::decode(&bytes), Some(expected));
        for length in 0..bytes.len() {
            prop_assert_eq!(DecodedBatch::decode(&bytes[..length]), None);
        }
    }

    #[test]
    fn marks_survive_encoding(places in prop::collection::vec(place(), 0..5)) {
        let marks: Vec<_> = places.iter().map(|place| (place.keyspace, place.first)).collect();
        let bytes = encode_keyspaces(marks.iter().copied());
        prop_assert_eq!(decode_keyspaces(&bytes), Some(marks));
    }

    #[test]
    fn arbitrary_bytes_never_panic(kind in 7..9_u8, bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let mut typed = vec![kind, 0, 0, 0];
        typed.extend_from_slice(&bytes);
        let _ = DecodedBatch::decode(&typed);
        let _ = decode_keyspaces(&typed);
    }
}

#[test]
fn pieces_are_put_together_again() {
    let batch: Vec<u8> = (0..40_u32 << 20)
        .map(|number| number.to_le_bytes()[1])
        .collect();
    let segments = batch.chunks(7 << 20).map(Bytes::copy_from_slice).collect();
    let records: Vec<_> = records(segments)
        .iter()
        .map(|piece| piece.concat())
        .collect();
    assert_eq!(records.len(), 3);
    assert!(
        records
            .iter()
            .all(|record| record.len() <= RECORD_BYTES_MAX)
    );
    assert_eq!(records[0][..8], [9, 0, 0, 0, 2, 0, 0, 0]);
    let mut found = Pieces::default();
    // A batch that was never finished is followed by another one.
    let all = records[..2].iter().chain(&records);
    let whole: Vec<_> = (10..)
        .zip(all)
        .filter_map(|(offset, record)| {
            let (start, payload) = found.add(offset, record)?;
            Some((start, payload == batch))
        })
        .collect();
    assert_eq!(whole, [(12, true)]);
    assert_eq!(found.add(20, b"other"), Some((20, &b"other"[..])));
}
