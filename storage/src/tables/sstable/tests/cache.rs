//! The block cache and memory-only lookups.

use super::*;
use crate::disk::vfs::{Hook, HookedFs, VfsFile};
use crate::entries::key_hash::HashedKey;
use crate::tables::row_cache::Rows;

fn table(versions: &[Version], cache_bytes: u64) -> (Arc<SstableReader>, Arc<BlockCache>) {
    let disk = disk();
    let summary = write(&disk, 3, small_options(), versions).unwrap();
    let cache = Arc::new(BlockCache::new(cache_bytes));
    let reader = SstableReader::open(&disk, directory(), (&summary).into(), cache.clone());
    (Arc::new(reader.unwrap()), cache)
}

#[test]
fn keys_outside_of_the_table_need_no_disk() {
    let (reader, _) = table(&small()[1..], 1 << 20);
    for key in [b"".as_slice(), b"key", b"key \x1E", b"z"] {
        let found = reader.get_cached(key, SequenceNumber::MAX);
        assert_eq!(found, CachedLookup::Absent);
    }
}

#[test]
fn a_cache_of_no_bytes_keeps_nothing() {
    let (reader, cache) = table(&small(), 0);
    let key = b"key \x01";
    assert!(reader.get(key, SequenceNumber::MAX).unwrap().is_some());
    assert_eq!(cache.bytes(), 0);
    let found = reader.get_cached(key, SequenceNumber::MAX);
    assert_eq!(found, CachedLookup::NeedsDisk);
}

#[test]
fn reading_a_table_once_leaves_the_cache_alone() {
    let (reader, cache) = table(&small(), 1 << 20);
    assert_eq!(all(&reader, 100).unwrap(), small());
    assert_eq!(cache.bytes(), 0);
}

#[test]
fn tables_with_the_same_offsets_do_not_share_blocks() {
    let disk = disk();
    let cache = Arc::new(BlockCache::new(1 << 20));
    let readers = [3, 4].map(|number| {
        let value = number.to_string().into_bytes();
        let versions = [(b"key".to_vec(), number, Some(value))];
        let summary = write(&disk, number, small_options(), &versions).unwrap();
        SstableReader::open(&disk, directory(), (&summary).into(), cache.clone()).unwrap()
    });
    for _ in 0..2 {
        for (reader, expected) in readers.iter().zip(["3", "4"]) {
            let found = reader.get(b"key", SequenceNumber::MAX).unwrap().unwrap();
            assert_eq!(found.value, expected);
        }
    }
}

#[test]
fn lookups_are_counted_by_outcome() {
    let (reader, cache) = table(&small(), 1 << 20);
    let counts = || {
        let mut metrics = StorageMetrics::default();
        cache.counters().fill(&mut metrics);
        metrics
    };
    for _ in 0..3 {
        let found = reader.get(b"key \x01", SequenceNumber::MAX).unwrap();
        assert!(found.is_some());
    }
    let read = counts();
    assert!(read.block_cache_misses > 0 && read.block_cache_hits >= 2 * read.block_cache_misses);
    assert_eq!((read.filter_useful, read.filter_false_positives), (0, 0));
    for number in 0..1_000_u32 {
        let key = [b"key \0".as_slice(), &number.to_be_bytes()].concat();
        assert_eq!(reader.get(&key, SequenceNumber::MAX).unwrap(), None);
    }
    let absent = counts();
    assert_eq!(absent.filter_useful + absent.filter_false_positives, 1_000);
    assert!(absent.filter_useful > 950);
}

/// A value of `bytes` between two small ones. It compresses to a small block.
fn around_a_large_value(bytes: usize) -> Vec<Version> {
    let values = [("a", 10), ("b", bytes), ("c", 10)];
    let version = |(key, bytes): (&str, usize)| (key.into(), 1, Some(vec![7; bytes]));
    values.map(version).into()
}

fn is_in_memory(reader: &SstableReader, key: &[u8]) -> bool {
    let found = reader.get_cached(key, SequenceNumber::MAX);
    matches!(found, CachedLookup::Hit(_))
}

#[test]
fn a_large_value_is_cached_and_its_neighbours_are_read_without_it() {
    let (reader, cache) = table(&around_a_large_value(16 << 20), 28 << 20);
    for key in [b"a", b"c"] {
        reader.get(key, SequenceNumber::MAX).unwrap();
    }
    assert!(cache.bytes() < 1_000 && !is_in_memory(&reader, b"b"));
    reader.get(b"b", SequenceNumber::MAX).unwrap();
    assert!([b"a", b"b", b"c"].map(|key| is_in_memory(&reader, key)) == [true; 3]);
    drop(reader);
    assert!(cache.bytes() < 1_000, "it leaves with its table");
}

#[test]
fn large_blocks_ordinary_blocks_and_rows_share_the_size() {
    let version = |number: u32| {
        let bytes = if number.is_multiple_of(500) {
            300 << 10
        } else {
            500
        };
        (number.to_be_bytes().to_vec(), 1, Some(vec![7; bytes]))
    };
    let versions: Vec<Version> = (0..8_000).map(version).collect();
    let size = 3 << 20;
    let (reader, cache) = table(&versions, size);
    let rows = Rows::new(cache.rows());
    for fills_rows in [false, true] {
        for (key, ..) in &versions {
            let found = reader.get(key, SequenceNumber::MAX).unwrap().unwrap();
            assert!(cache.bytes() <= size, "{}", cache.bytes());
            if fills_rows {
                rows.fill(HashedKey::new(key), SequenceNumber::MAX, &found.value);
            }
        }
        assert!(cache.bytes() > size / 8 * 7, "{}", cache.bytes());
    }
    assert!(cache.rows().peak_bytes() > size / 2);
}

/// A disk whose files are all in the page cache.
struct PageCache;

impl Hook for PageCache {
    fn read_cached(&self, file: &dyn VfsFile, out: &mut [u8], offset: u64) -> bool {
        file.read_at(out, offset).unwrap() == out.len()
    }
}

fn in_page_cache(versions: &[Version]) -> (MemFs, Arc<SstableReader>) {
    let disk = disk();
    let summary = write(&disk, 3, small_options(), versions).unwrap();
    let reader = open(&HookedFs::new(disk.clone(), PageCache), &summary);
    (disk, reader.unwrap())
}

#[test]
fn a_small_block_in_the_page_cache_needs_no_disk_and_is_kept() {
    let (disk, reader) = in_page_cache(&around_a_large_value(40 << 10));
    let found = [b"a", b"b", b"c"].map(|key| is_in_memory(&reader, key));
    assert_eq!(found, [true, false, true]);
    disk.flip(&path(3), 3);
    assert!(is_in_memory(&reader, b"a"), "the file is not read again");
}

#[test]
fn a_scan_that_may_not_wait_reads_the_page_cache_up_to_a_large_block() {
    use std::ops::Bound::Unbounded;

    use crate::base::direction::Direction::Forward;

    let (_disk, reader) = in_page_cache(&around_a_large_value(300 << 10));
    let mut cursor = SstableCursor::new(reader, SequenceNumber::MAX, Forward).cached_only(true);
    let bounds = (Unbounded, Unbounded);
    assert!(cursor.advance(&bounds).unwrap());
    assert_eq!(cursor.key(), b"a");
    let large = cursor.advance(&bounds);
    assert!(matches!(large, Err(SstableError::Io { .. })));
}

#[test]
fn a_damaged_block_in_the_page_cache_is_left_to_the_read_that_reports_it() {
    let (disk, reader) = in_page_cache(&around_a_large_value(1_000));
    disk.flip(&path(3), 3);
    let found = reader.get_cached(b"a", SequenceNumber::MAX);
    assert_eq!(found, CachedLookup::NeedsDisk);
    let read = reader.get(b"a", SequenceNumber::MAX);
    assert!(matches!(read, Err(SstableError::Corruption(_))));
}

#[test]
fn many_lookups_count_for_the_rows_of_later_flushes_but_not_for_their_blocks() {
    let cache = BlockCache::new(1 << 20);
    for _ in 0..1_000_000 {
        cache.note_demand();
    }
    let demands = (0..100).map(|_| cache.take_demand(100 << 10));
    let demands: Vec<_> = demands.collect();
    assert!(demands[0].for_blocks && !demands[1].for_blocks);
    let for_rows = demands.iter().filter(|demand| demand.for_rows).count();
    assert_eq!(for_rows, 10, "about as many flushes as fill the cache");
}

#[test]
fn a_filter_is_kept_from_when_it_fits_and_upper_levels_come_first() {
    let key = |number: u32| number.to_be_bytes().to_vec();
    let versions: Vec<Version> = (0..4_000)
        .map(|at| (key(2 * at), 1, Some(vec![])))
        .collect();
    let (disk, now) = (disk(), SequenceNumber::MAX);
    let cache = Arc::new(BlockCache::new(0).with_table_memory(13_000));
    let tables = [
        (1, FilterKind::Fuse),
        (2, FilterKind::Fuse),
        (3, FilterKind::Bloom(10)),
    ];
    let [first, refused, upper] = tables.map(|(number, filter)| {
        let options = SstableOptions {
            filter,
            ..SstableOptions::default()
        };
        let summary = write(&disk, number, options, &versions).unwrap();
        SstableReader::open(&disk, directory(), (&summary).into(), cache.clone()).unwrap()
    });
    let has_filter = |table: &SstableReader| {
        assert!(table.get(&key(2), now).unwrap().is_some());
        assert!(table.get(&key(3), now).unwrap().is_none());
        table.get_cached(&key(3), now) == CachedLookup::Absent
    };
    assert_eq!(
        [&first, &refused, &upper].map(has_filter),
        [true, false, true]
    );
    drop((first, upper));
    assert!(has_filter(&refused));
    assert_eq!(cache.table_memory().bytes(), refused.pinned_bytes());
    drop(refused);
    assert_eq!(cache.table_memory().bytes(), 0);
}
