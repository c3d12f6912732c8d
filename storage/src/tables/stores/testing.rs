//! A store file for the tests of each kind.

use std::path::Path;
use std::sync::Arc;

use super::{FileParts, StoreFile, StoreKind};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::vfs::Vfs;
use crate::tables::sstable::{Birth, BlockCache, OpenFiles};

/// Names the same file on each call, with an empty cache of `cache_bytes` and no pins.
pub(crate) fn store_file(vfs: &Arc<dyn Vfs>, kind: StoreKind, cache_bytes: u64) -> Arc<StoreFile> {
    let directory = Path::new("/store");
    vfs.create_dir_all(directory).unwrap();
    let files = OpenFiles::new(Arc::clone(vfs), 4);
    let parts = FileParts {
        vfs: Arc::clone(vfs),
        directory: directory.to_owned(),
        cache: Arc::new(BlockCache::with_files(cache_bytes, files)),
        damage: Some(Arc::default()),
        dead_files: Arc::default(),
    };
    let birth = Birth {
        origin: DatabaseId::from_bytes([7; 16]),
        number: FileNumber::new(5),
    };
    Arc::new(StoreFile::new(parts, kind, birth))
}
