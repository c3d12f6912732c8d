//! Checked reads of a table's file.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::super::error::SstableError;
use super::super::format::{FOOTER_BYTES, Footer, FooterFault, Handle, SstableFormat, open_block};
use crate::base::codec::long;
use crate::base::error::{Corruption, MISSING};
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile, read_full};

/// Opens a file that must be there at its full length.
pub(super) fn open_file(
    vfs: &dyn Vfs,
    path: &Path,
    bytes: u64,
) -> Result<Arc<dyn VfsFile>, SstableError> {
    let file = vfs.open_to_read(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Corruption::new(path, 0, MISSING).into(),
        _ => SstableError::io("open", path, 0)(error),
    })?;
    let found = file.len().map_err(SstableError::io("measure", path, 0))?;
    if found != bytes || bytes < long(FOOTER_BYTES) {
        let fault = format!("the file has {found} bytes instead of {bytes}");
        return Err(Corruption::new(path, found.min(bytes), fault).into());
    }
    Ok(file)
}

pub(super) fn read_footer(
    file: &dyn VfsFile,
    path: &Path,
    file_bytes: u64,
) -> Result<Footer, SstableError> {
    let offset = file_bytes.saturating_sub(long(FOOTER_BYTES));
    let bytes = read(file, path, offset, FOOTER_BYTES)?;
    let bytes = bytes.first_chunk().expect("a short read is an error");
    Footer::decode(bytes, file_bytes).map_err(|fault| match fault {
        FooterFault::Damaged(fault) => Corruption::new(path, offset, fault).into(),
        FooterFault::Newer(found) => SstableError::Newer {
            path: path.to_owned(),
            found,
            supported: SstableFormat::NEWEST.version(),
        },
    })
}

/// The payload of a block, checked.
pub(super) fn read_block(
    file: &dyn VfsFile,
    path: &Path,
    handle: Handle,
    salt: Salt,
) -> Result<Vec<u8>, SstableError> {
    let stored = read(file, path, handle.offset, handle.stored_bytes())?;
    open_block(stored, handle.offset, salt)
        .map_err(|fault| Corruption::new(path, handle.offset, fault).into())
}

/// Reads exactly `length` bytes. A short read is corruption.
pub(super) fn read(
    file: &dyn VfsFile,
    path: &Path,
    offset: u64,
    length: usize,
) -> Result<Vec<u8>, SstableError> {
    let mut bytes = vec![0; length];
    let count =
        read_full(file, &mut bytes, offset).map_err(SstableError::io("read", path, offset))?;
    if count < length {
        let end = offset.saturating_add(long(count));
        return Err(Corruption::new(path, end, "the file ends within a block").into());
    }
    Ok(bytes)
}
