//! Large values are not read for their keys, and the largest are not copied.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::{AtomicUsize, Ordering};

use super::golden::golden_table;
use super::*;
use crate::base::direction::Direction::{Forward, Reverse};
use crate::disk::vfs::{Hook, HookedFs, VfsFile};

/// Key, kind, and the length of the stored value: in full, and for a read that may omit it.
const ENTRIES: [(&[u8], Kind, usize, usize); 7] = [
    (b"", Kind::Put, 5_000, 0),
    (b"a", Kind::Put, 10, 10),
    (b"b", Kind::PutUntil, 5_000, 8),
    // Its separator would be above the next key.
    (b"c", Kind::PutUntil, 5_000, 5_000),
    (b"c\0", Kind::Put, 5_000, 0),
    (b"c\0\0", Kind::Delete, 0, 0),
    (b"d", Kind::PutUntil, 5_000, 8),
];

#[test]
fn the_golden_indexes_answer_for_large_values() {
    for (number, index_bytes_max) in [(10, 10_000), (11, 120)] {
        let (disk, now) = (disk(), SequenceNumber::new(5));
        let options = SstableOptions {
            index_bytes_max,
            ..SstableOptions::default()
        };
        let mut writer = SstableWriter::create(&disk, directory(), birth(number), options).unwrap();
        for (key, kind, bytes, _) in ENTRIES {
            writer
                .add(key, Trailer::new(now, kind), &vec![7; bytes])
                .unwrap();
        }
        writer.finish(RangeSet::default()).unwrap();
        let reader = golden_table(&disk, number);
        let omitted = ENTRIES.map(|(key, kind, _, bytes)| {
            (
                Bytes::from(key),
                Change::from_stored(kind, vec![7; bytes].into()),
            )
        });
        let scan = |bounds, direction| {
            let mut cursor = SstableCursor::new(Arc::clone(&reader), now, direction);
            cursor.cut_values(0);
            std::iter::from_fn(move || cursor.advance(&bounds).unwrap().then(|| cursor.entry()))
        };
        for (at, (key, change)) in omitted.iter().enumerate() {
            assert_eq!(
                reader.get(key, now).unwrap().unwrap().value.len(),
                ENTRIES[at].2
            );
            let get = |key: &[u8], sequence| reader.get_omitting_value(key, sequence).unwrap();
            assert_eq!(get(key, now).unwrap().into_change(), *change);
            assert_eq!(get(key, SequenceNumber::ZERO), None);
            assert_eq!(get(&[key, &b"\0\x01"[..]].concat(), now), None);
            let (through, after) = omitted.split_at(at + 1);
            assert!(scan((Excluded(key.clone()), Unbounded), Forward).eq(after.iter().cloned()));
            assert!(
                scan((Unbounded, Included(key.clone())), Reverse).eq(through.iter().rev().cloned())
            );
        }
    }
}

#[test]
fn the_golden_indexes_have_the_heads_of_large_values() {
    let value = |bytes| (1..=u8::MAX).cycle().take(bytes).collect::<Vec<_>>();
    for (number, index_bytes_max) in [(12, 10_000), (13, 120)] {
        let (disk, now) = (disk(), SequenceNumber::new(5));
        let options = SstableOptions {
            index_bytes_max,
            head_bytes: 18,
            ..SstableOptions::default()
        };
        let mut writer = SstableWriter::create(&disk, directory(), birth(number), options).unwrap();
        for (key, kind, bytes, _) in ENTRIES {
            writer
                .add(key, Trailer::new(now, kind), &value(bytes))
                .unwrap();
        }
        writer
            .add(b"e", Trailer::new(now, Kind::Put), &value(2_048))
            .unwrap();
        writer.finish(RangeSet::default()).unwrap();
        let reader = golden_table(&disk, number);
        let keys = ENTRIES.iter().map(|entry| entry.0).chain([&b"e"[..]]);
        // With a head, the separator of the fifth key would also be above the next key.
        let complete = [5_000, 10, 5_000, 5_000, 5_000, 0, 5_000, 2_048];
        for (head_bytes, lengths) in [
            (0, [0, 10, 8, 5_000, 5_000, 0, 8, 0]),
            (3, [3, 10, 5_000, 5_000, 5_000, 0, 5_000, 3]),
            (18, [18, 10, 5_000, 5_000, 5_000, 0, 5_000, 18]),
            (19, complete),
        ] {
            let mut expected: Vec<_> = keys.clone().zip(lengths.map(value)).collect();
            for direction in [Forward, Reverse] {
                let mut cursor = SstableCursor::new(Arc::clone(&reader), now, direction);
                cursor.cut_values(head_bytes);
                for (key, value) in &expected {
                    assert!(cursor.advance(&(Unbounded, Unbounded)).unwrap());
                    assert_eq!((cursor.key(), cursor.value_slice()), (*key, &value[..]));
                }
                assert!(!cursor.advance(&(Unbounded, Unbounded)).unwrap());
                expected.reverse();
            }
        }
        for (key, bytes) in keys.zip(complete) {
            assert_eq!(reader.get(key, now).unwrap().unwrap().value, value(bytes));
        }
        let get = |key: &[u8]| reader.get_omitting_value(key, now).unwrap();
        assert_eq!(get(b"e").unwrap().value, "");
        assert_eq!(get(b"\0"), None, "between a key and its separator");
    }
}

#[test]
fn a_table_with_several_versions_of_a_key_omits_nothing() {
    let versions =
        [1, 0].map(|sequence| (b"key\0 and time".to_vec(), sequence, Some(vec![7; 20_000])));
    let reader = build(SstableOptions::default(), &versions);
    for (key, sequence, value) in versions {
        let found = reader.get_omitting_value(&key, SequenceNumber::new(sequence));
        assert_eq!(value_of(found.unwrap().unwrap()), value);
    }
}

/// The length of the longest write, and the address of the buffer of the last read.
#[derive(Default)]
struct Buffers(AtomicUsize, AtomicUsize);

impl Hook for Buffers {
    fn write_at(&self, file: &dyn VfsFile, data: &[u8], offset: u64) -> std::io::Result<()> {
        self.0.fetch_max(data.len(), Ordering::Relaxed);
        file.write_at(data, offset)
    }

    fn read_at(&self, file: &dyn VfsFile, out: &mut [u8], offset: u64) -> std::io::Result<usize> {
        self.1.store(out.as_ptr().addr(), Ordering::Relaxed);
        file.read_at(out, offset)
    }
}

#[test]
fn a_huge_value_is_written_in_pieces_and_returned_in_the_buffer_of_its_read() {
    let disk = HookedFs::new(disk(), Buffers::default());
    let versions = [("a", 10), ("b", 17 << 20), ("c", 10)];
    let versions = versions.map(|(key, bytes)| (key.into(), 1, Some(vec![7; bytes])));
    let summary = write(&disk, 3, SstableOptions::default(), &versions).unwrap();
    assert!(disk.hook().0.load(Ordering::Relaxed) < 1 << 20);
    let reader = open(&disk, &summary).unwrap();
    assert!(all(&reader, 3).unwrap() == versions);
    let value = reader
        .get(b"b", SequenceNumber::MAX)
        .unwrap()
        .unwrap()
        .value;
    let buffer = disk.hook().1.load(Ordering::Relaxed);
    assert!((buffer..buffer + 20).contains(&value.as_ptr().addr()));
}
