//! A damaged table returns the right data or an error that names the file, and never panics.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::base::error::Corruption;
use crate::fuzzing;

fn table() -> (MemFs, SstableSummary) {
    let disk = disk();
    // Two levels of index, so that every kind of block is there.
    let options = SstableOptions {
        index_bytes_max: 150,
        ..small_options()
    };
    let summary = write(&disk, 3, options, &small()).unwrap();
    (disk, summary)
}

fn content(disk: &MemFs) -> Vec<u8> {
    disk.read_whole(&path(3))
}

fn put(disk: &MemFs, bytes: &[u8]) {
    put_file(disk, &path(3), bytes);
}

#[track_caller]
fn check_names_the_place(error: &SstableError, bytes: usize) {
    match error {
        SstableError::Corruption(found) => {
            assert_eq!(found.path, path(3));
            assert!(found.offset <= bytes as u64);
        }
        SstableError::Newer { path: named, .. } => assert_eq!(*named, path(3)),
        SstableError::Io { .. } => panic!("{error} is no fault of the system"),
    }
}

/// Reads the whole table in every way. Returns true if there was no error.
fn reads_right(disk: &MemFs, summary: &SstableSummary) -> bool {
    let bytes = content(disk).len();
    let check = |error: &SstableError| check_names_the_place(error, bytes);
    let Ok(reader) = open(disk, summary).inspect_err(check) else {
        return false;
    };
    let versions = small();
    let scanned = all(&reader, versions.len()).inspect_err(check);
    let mut right = scanned.inspect(|read| assert_eq!(*read, versions)).is_ok();
    for (key, sequence, value) in versions {
        let found = reader.get(&key, SequenceNumber::new(sequence));
        let Ok(found) = found.inspect_err(check) else {
            right = false;
            continue;
        };
        let found = found.expect("a damaged table never hides a key");
        assert_eq!(value_of(found), value);
    }
    right
}

#[test]
fn every_changed_byte_is_found() {
    let (disk, summary) = table();
    assert!(reads_right(&disk, &summary));
    let bytes = content(&disk);
    for at in 0..bytes.len() {
        for flip in [1 << (at % 8), 0xFF] {
            let mut damaged = bytes.clone();
            damaged[at] ^= flip;
            put(&disk, &damaged);
            assert!(!reads_right(&disk, &summary), "byte {at}");
        }
    }
}

#[test]
fn every_zeroed_range_is_found() {
    let (disk, summary) = table();
    let bytes = content(&disk);
    for start in (0..bytes.len()).step_by(7) {
        let mut damaged = bytes.clone();
        let end = bytes.len().min(start + 64);
        damaged[start..end].fill(0);
        put(&disk, &damaged);
        assert!(!reads_right(&disk, &summary), "from {start}");
    }
}

#[test]
fn a_file_of_another_length_is_refused() {
    let (disk, summary) = table();
    let bytes = content(&disk);
    for length in 0..bytes.len() {
        put(&disk, &bytes[..length]);
        let error = open(&disk, &summary).err().unwrap();
        check_names_the_place(&error, bytes.len());
        // Also when the length is the one that is expected.
        let shorter = SstableSummary {
            bytes: length as u64,
            ..summary.clone()
        };
        let error = open(&disk, &shorter).err().unwrap();
        check_names_the_place(&error, bytes.len());
    }
    put(&disk, &[bytes.as_slice(), &[0]].concat());
    let error = open(&disk, &summary).err().unwrap();
    check_names_the_place(&error, bytes.len());
}

#[test]
fn a_missing_file_is_corruption() {
    let (disk, summary) = table();
    disk.remove(&path(3)).unwrap();
    let error = open(&disk, &summary).err().unwrap();
    let expected = Corruption::new(path(3), 0, "the file is missing");
    assert!(matches!(error, SstableError::Corruption(found) if found == expected));
}

#[test]
fn a_file_that_shrinks_while_it_is_open_is_corruption() {
    let (disk, summary) = table();
    let reader = open(&disk, &summary).unwrap();
    put(&disk, &content(&disk)[..20]);
    let error = reader.get(b"", SequenceNumber::MAX).err().unwrap();
    check_names_the_place(&error, content(&disk).len().max(2_000));
    assert!(error.to_string().contains("ends within a block"), "{error}");
}

#[test]
fn a_block_in_the_place_of_another_is_found() {
    let disk = disk();
    let versions: Vec<Version> = (0..20_u8)
        .map(|number| (vec![number], 1, Some(vec![7; 80])))
        .collect();
    let options = SstableOptions {
        compression: Compression::None,
        ..small_options()
    };
    let summary = write(&disk, 3, options, &versions).unwrap();
    let blocks = summary.properties.data_block_count;
    assert_eq!(blocks, 20);
    // Lengths, kind and sequence; key; value; restart point and tail; trailer of the block.
    let length = (5 + 1 + 80) + (2 + 4) + 5;
    disk.corrupt(&path(3), |bytes| {
        let (first, rest) = bytes.split_at_mut(length);
        first.swap_with_slice(&mut rest[..length]);
    })
    .unwrap();
    let reader = open(&disk, &summary).unwrap();
    for key in [[0], [1]] {
        let error = reader.get(&key, SequenceNumber::MAX).err().unwrap();
        check_names_the_place(&error, content(&disk).len());
    }
}

#[test]
fn another_table_under_the_same_name_is_refused() {
    let (disk, summary) = table();
    let mut other = summary.clone();
    other.properties.birth = birth(4);
    let error = open(&disk, &other).err().unwrap();
    assert!(error.to_string().contains("another table"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_table_of_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..400)) {
        fuzzing::sstable(&bytes);
    }
}
