//! Keeps the filter of a table in memory, from when the limit for all tables allows it.

use std::path::Path;

use super::SstableReader;
use super::file::read_block;
use crate::base::error::Corruption;
use crate::disk::salt::Salt;
use crate::disk::vfs::VfsFile;
use crate::tables::sstable::SstableError;
use crate::tables::sstable::filter::Filter;
use crate::tables::sstable::format::Handle;

/// A filter that did not fit when its table was opened.
#[derive(Clone, Copy)]
pub(super) struct RefusedFilter {
    handle: Handle,
    bytes: usize,
    is_deep: bool,
}

impl SstableReader {
    /// Keeps `filter`, which was read at `handle`, if it fits.
    pub(super) fn offer_filter(&mut self, filter: Filter, handle: Handle) {
        let (bytes, is_deep) = (filter.bytes(), matches!(filter, Filter::Fuse(_)));
        if self.cache.table_memory().admit_filter(bytes, is_deep) {
            self.filter = filter.into();
        } else {
            self.refused_filter = Some(RefusedFilter {
                handle,
                bytes,
                is_deep,
            });
        }
    }

    /// Reads a refused filter for later lookups, if it fits by now.
    #[cold]
    pub(super) fn retry_filter(&self) -> Result<(), SstableError> {
        let memory = self.cache.table_memory();
        let Some(RefusedFilter {
            handle,
            bytes,
            is_deep,
        }) = self.refused_filter
        else {
            return Ok(());
        };
        if !memory.admit_filter(bytes, is_deep) {
            return Ok(());
        }
        let read = || read_filter(&*self.file(handle.offset)?, &self.path, handle, self.salt);
        let is_kept = self
            .twice(read)
            .map(|filter| self.filter.set(filter).is_ok());
        if !matches!(is_kept, Ok(true)) {
            memory.release(bytes);
        }
        is_kept.map(drop)
    }
}

pub(super) fn read_filter(
    file: &dyn VfsFile,
    path: &Path,
    handle: Handle,
    salt: Salt,
) -> Result<Filter, SstableError> {
    Filter::decode(read_block(file, path, handle, salt)?.into())
        .ok_or_else(|| Corruption::new(path, handle.offset, "the filter cannot be read").into())
}
