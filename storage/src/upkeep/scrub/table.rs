//! Verifies a table against its hash in the manifest.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use crate::base::codec::long;
use crate::base::damage::ReadError;
use crate::base::error::Corruption;
use crate::disk::check::{Check, CheckStep};
use crate::tables::sstable::SstableError;
use crate::tables::table::Table;

/// Reads a table from its first byte to its last.
pub(super) struct TableCheck {
    table: Arc<Table>,
    path: PathBuf,
    offset: u64,
    hasher: Xxh3,
}

impl TableCheck {
    pub(super) fn new(table: Arc<Table>, path: PathBuf) -> Self {
        Self {
            table,
            path,
            offset: 0,
            hasher: Xxh3::new(),
        }
    }
}

impl Check for TableCheck {
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError> {
        let piece = self.table.reader().read_file(self.offset, bytes_max);
        let piece = piece.map_err(read_error)?;
        self.hasher.update(&piece);
        self.offset += long(piece.len());
        let is_done = self.offset >= self.table.meta().bytes;
        if is_done && self.hasher.digest() != self.table.meta().hash {
            let fault = "the file does not match its hash";
            return Err(Corruption::new(&self.path, 0, fault).into());
        }
        Ok(CheckStep {
            bytes: piece.len(),
            is_done,
        })
    }

    fn restart(&mut self) {
        self.offset = 0;
        self.hasher = Xxh3::new();
    }
}

fn read_error(error: SstableError) -> ReadError {
    match error {
        SstableError::Corruption(corruption) => corruption.into(),
        SstableError::Newer { ref path, .. } => Corruption::new(path, 0, error.to_string()).into(),
        SstableError::Io {
            path,
            offset,
            source,
            ..
        } => {
            let number = source.raw_os_error();
            let same = number.map_or_else(|| source.kind().into(), io::Error::from_raw_os_error);
            ReadError::io(path, offset)(same)
        }
    }
}
