//! The image of a state: its file with zeros in place of the free pages.
//!
//! Updates write only to pages that are free in a state which is still held. So the image never
//! changes, and a backup can copy it like a table. It opens as a store.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::store::open_state;
use super::{FileParts, Store, StoreFile, StoreMeta};
use crate::base::codec::{index, long};
use crate::base::damage::ReadError;
use crate::base::error::{OpenError, StorageError};
use crate::disk::vfs::Vfs;
use crate::tables::sstable::{BlockCache, OpenFiles};

/// Longer reads are no faster.
const PIECE_BYTES: usize = 1 << 20;

/// What the image of one state consists of.
#[derive(Debug)]
pub(crate) struct Image {
    /// The bytes that are not free, ascending.
    used: Vec<Range<u64>>,
    /// The XXH3-64 of the image.
    pub(crate) hash: u64,
}

impl Image {
    /// Hashes and verifies all that `store` needs.
    pub(crate) fn of(store: &Store) -> Result<Self, StorageError> {
        let (mut free, end) = (store.state.free_ranges()?, store.meta.root.file_bytes);
        free.sort_unstable_by_key(|range| range.start);
        let starts = [0].into_iter().chain(free.iter().map(|range| range.end));
        let ends = free.iter().map(|range| range.start).chain([end]);
        let used = starts.zip(ends).map(|(start, end)| start..end);
        let mut image = Self {
            used: used.filter(|range| !range.is_empty()).collect(),
            hash: 0,
        };
        let mut hasher = Xxh3::new();
        for offset in (0..end).step_by(PIECE_BYTES) {
            hasher.update(&image.read(store, offset, PIECE_BYTES)?);
        }
        image.hash = hasher.digest();
        // After the hash, so that it cannot vouch for bytes that were damaged in between.
        store.file.check_header(0).map_err(as_read_error)?;
        store.verify()?;
        Ok(image)
    }

    /// Reads `bytes_max` bytes at `offset`; fewer only at the end.
    pub(crate) fn read(
        &self,
        store: &Store,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Bytes, ReadError> {
        let left = store.meta.root.file_bytes.saturating_sub(offset);
        let end = offset + left.min(long(bytes_max));
        let mut piece = vec![0; index(end - offset)];
        let later = &self.used[self.used.partition_point(|used| used.end <= offset)..];
        for used in later.iter().take_while(|used| used.start < end) {
            let start = used.start.max(offset);
            let part = &mut piece[index(start - offset)..index(used.end.min(end) - offset)];
            part.copy_from_slice(&store.file.read_once(start, part.len())?);
        }
        Ok(piece.into())
    }
}

impl Store {
    /// Opens the image at `path`, which belongs to no database, with a cache of its own.
    pub(crate) fn open_image(
        vfs: &Arc<dyn Vfs>,
        path: &Path,
        meta: StoreMeta,
        cache_bytes: u64,
    ) -> Result<Self, StorageError> {
        let files = OpenFiles::new(Arc::clone(vfs), 1);
        let parts = FileParts {
            vfs: Arc::clone(vfs),
            directory: path.parent().unwrap_or(path).to_owned(),
            cache: Arc::new(BlockCache::with_files(cache_bytes, files)),
            damage: None,
            dead_files: Arc::default(),
        };
        let file = Arc::new(StoreFile::new(parts, meta.kind, meta.birth).at(path));
        file.check_header(meta.root.file_bytes)
            .map_err(as_read_error)?;
        let state = open_state(&file, meta.root.clone())?;
        Ok(Self::new(meta, file, state))
    }

    /// Runs a complete [`check`](Self::check).
    pub(crate) fn verify(&self) -> Result<(), ReadError> {
        let mut check = self.check();
        while !check.step(PIECE_BYTES)?.is_done {}
        Ok(())
    }
}

fn as_read_error(error: OpenError) -> StorageError {
    match error {
        OpenError::Corruption(corruption) => corruption.into(),
        other => other.into(),
    }
}
