//! The file of a table that is being written.

use std::path::PathBuf;
use std::sync::Arc;

use kelp_seams::mutant;
use xxhash_rust::xxh3::Xxh3;

use crate::base::codec::{long, short};
use crate::disk::salt::Salt;
use crate::disk::vfs::VfsFile;
use crate::tables::sstable::error::SstableError;
use crate::tables::sstable::format::{
    Compression, FOOTER_BYTES, Handle, append_block, append_raw_trailer,
};

/// The write buffer size: large enough to amortize the system call.
const WRITE_BYTES: usize = 256 * 1024;

/// Sync at this interval, so that a log sync never waits behind a whole table.
const SYNC_BYTES: u64 = 8 << 20;

/// The buffered output file.
pub(super) struct Output {
    file: Arc<dyn VfsFile>,
    path: PathBuf,
    pub(super) salt: Salt,
    pending: Vec<u8>,
    /// Bytes of the file before `pending`.
    written: u64,
    synced: u64,
    hasher: Xxh3,
}

impl Output {
    pub(super) fn new(file: Arc<dyn VfsFile>, path: PathBuf, salt: Salt) -> Self {
        Self {
            file,
            path,
            salt,
            pending: Vec::with_capacity(WRITE_BYTES),
            written: 0,
            synced: 0,
            hasher: Xxh3::new(),
        }
    }

    #[inline]
    pub(super) fn offset(&self) -> u64 {
        self.written + long(self.pending.len())
    }

    pub(super) fn append(
        &mut self,
        payload: &[u8],
        compression: Compression,
    ) -> Result<Handle, SstableError> {
        let offset = self.offset();
        let handle = append_block(&mut self.pending, payload, offset, self.salt, compression);
        self.write_if_full()?;
        Ok(handle)
    }

    /// Appends an uncompressed block of `parts`, and buffers only a piece of it at a time.
    pub(super) fn stream(&mut self, parts: &[&[u8]]) -> Result<Handle, SstableError> {
        let (offset, mut check) = (self.offset(), crc32fast::Hasher::new());
        for piece in parts.iter().flat_map(|part| part.chunks(WRITE_BYTES)) {
            self.pending.extend_from_slice(piece);
            check.update(piece);
            self.write_if_full()?;
        }
        append_raw_trailer(&mut self.pending, check, offset, self.salt);
        let length = short(parts.iter().map(|part| part.len()).sum());
        Ok(Handle { offset, length })
    }

    fn write_if_full(&mut self) -> Result<(), SstableError> {
        if self.pending.len() >= WRITE_BYTES {
            self.write()?;
        }
        if self.written - self.synced >= SYNC_BYTES {
            self.sync()?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), SstableError> {
        self.file
            .write_at(&self.pending, self.written)
            .map_err(SstableError::io("write", &self.path, self.written))?;
        self.hasher.update(&self.pending);
        self.written += long(self.pending.len());
        self.pending.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), SstableError> {
        self.file
            .sync_data()
            .map_err(SstableError::io("sync", &self.path, self.synced))?;
        self.synced = self.written;
        Ok(())
    }

    pub(super) fn finish(
        mut self,
        footer: &[u8; FOOTER_BYTES],
    ) -> Result<(u64, u64), SstableError> {
        self.pending.extend_from_slice(footer);
        self.write()?;
        if !mutant!("skip_table_fsync") {
            self.sync()?;
        }
        Ok((self.written, self.hasher.digest()))
    }
}
