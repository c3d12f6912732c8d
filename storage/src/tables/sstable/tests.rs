//! Whole tables, on disks in memory.

mod cache;
mod corruption;
mod fault;
mod golden;
mod large_values;
mod limits;
mod model;
mod passes;

use std::path::PathBuf;
use std::sync::Arc;

use super::*;
use crate::base::metrics::StorageMetrics;
use crate::disk::file_number::FileNumber;
use crate::disk::testing::{DATABASE, directory, disk, path_of, put_file};
use crate::disk::vfs::{MemFs, Vfs};
use crate::entries::internal_key::Trailer;
use crate::entries::range_tombstone::RangeSet;

/// User key, sequence number, and a value or none for a tombstone.
type Version = (Vec<u8>, u64, Option<Vec<u8>>);

fn birth(number: u64) -> Birth {
    Birth {
        origin: DATABASE,
        number: FileNumber::new(number),
    }
}

fn path(number: u64) -> PathBuf {
    path_of(&FileNumber::new(number).sstable_name())
}

fn trailer(sequence: u64, is_put: bool) -> Trailer {
    let kind = if is_put { Kind::Put } else { Kind::Delete };
    Trailer::new(SequenceNumber::new(sequence), kind)
}

/// Writes `versions`, which are in order.
fn write(
    vfs: &dyn Vfs,
    number: u64,
    options: SstableOptions,
    versions: &[Version],
) -> Result<SstableSummary, SstableError> {
    let mut writer = SstableWriter::create(vfs, directory(), birth(number), options)?;
    for (key, sequence, value) in versions {
        let trailer = trailer(*sequence, value.is_some());
        writer.add(key, trailer, value.as_deref().unwrap_or_default())?;
    }
    writer.finish(RangeSet::default())
}

fn open(vfs: &dyn Vfs, summary: &SstableSummary) -> Result<Arc<SstableReader>, SstableError> {
    let cache = Arc::new(BlockCache::new(64 << 20));
    SstableReader::open(vfs, directory(), summary.into(), cache).map(Arc::new)
}

/// Writes and opens a table on a disk of its own.
fn build(options: SstableOptions, versions: &[Version]) -> Arc<SstableReader> {
    let disk = disk();
    let summary = write(&disk, 3, options, versions).unwrap();
    assert_eq!(summary.properties.entry_count, versions.len() as u64);
    open(&disk, &summary).unwrap()
}

/// Every version that the table gives, forward; at most `count_max`.
fn all(reader: &Arc<SstableReader>, count_max: usize) -> Result<Vec<Version>, SstableError> {
    let mut cursor = EntryCursor::once(Arc::clone(reader));
    let mut versions = Vec::new();
    cursor.seek_first()?;
    while let Some(version) = current(&cursor) {
        versions.push(version);
        assert!(
            versions.len() <= count_max,
            "more versions than were written"
        );
        cursor.next()?;
    }
    Ok(versions)
}

fn current(cursor: &EntryCursor) -> Option<Version> {
    let (key, trailer) = cursor.entry()?;
    let value = cursor.value()?.to_vec();
    let value = match trailer.kind() {
        Kind::PutUntil => unreachable!("nothing expires here"),
        Kind::Put => Some(value),
        Kind::Delete => None,
    };
    Some((key.to_vec(), trailer.sequence().get(), value))
}

/// None for a tombstone.
fn value_of(found: KeyVersion) -> Option<Vec<u8>> {
    let now = kelp_seams::WallMillis::default();
    found.into_change().into_value(now).map(Vec::from)
}

/// A small table of several blocks: versions, tombstones, empty keys and values.
fn small() -> Vec<Version> {
    let mut versions = vec![(Vec::new(), 9, Some(b"the empty key".to_vec()))];
    for number in 0..30_u8 {
        let key = [b"key ".as_slice(), &[number]].concat();
        if number % 3 == 0 {
            versions.push((key.clone(), 200 + u64::from(number), None));
        }
        let value = vec![number; usize::from(number % 4) * 12];
        versions.push((key, 100 + u64::from(number), Some(value)));
    }
    versions
}

/// Blocks of a few entries.
fn small_options() -> SstableOptions {
    SstableOptions {
        block_bytes_target: 200,
        hash_index: false,
        ..SstableOptions::default()
    }
}
