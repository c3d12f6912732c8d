//! Checkpoints: consistent copies of a database, made while writes continue.
//!
//! Tables are immutable, so they are hard-linked, or copied if that fails. Stores are copied: an
//! update does not touch the state that the checkpoint holds. A new manifest records
//! the current table sets, and the write-ahead log is copied from the first unflushed record.
//! IDENTITY is written last, so an interrupted checkpoint cannot be opened.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::Shared;
use crate::base::error::StorageError;
use crate::disk::identity;
use crate::disk::vfs::{Vfs, create_dir_synced, read_full};
use crate::log::hard_state::HardState;
use crate::tables::sstable::{BlockCache, SstableReader};
use crate::tables::table::TableMeta;

const PIECE_BYTES: usize = 1 << 20;

/// Creates a checkpoint in the missing or empty `target`, reusing the tables of `earlier`.
pub(super) fn checkpoint(
    shared: &Shared,
    target: &Path,
    earlier: Option<&Path>,
) -> Result<(), StorageError> {
    let (vfs, wal) = (&*shared.seams.vfs, &*shared.wal);
    if vfs.exists(target)? && !vfs.list(target)?.is_empty() {
        return Err(io::Error::from(io::ErrorKind::DirectoryNotEmpty).into());
    }
    create_dir_synced(vfs, target)?;
    let identity = super::lock(&shared.identity).clone();
    // An interrupted checkpoint may have incomplete files.
    let earlier = match earlier {
        Some(earlier) if vfs.exists(&earlier.join(identity::FILE_NAME))? => Some(earlier),
        _ => None,
    };
    // Keeps the log files that the current tables need.
    let hold = wal.hold_files();
    // Capture tables and log end together, with no ingest, new keyspace or flush in between.
    let (versions, files) = shared.catalog.write_state(target, || {
        // No sync is needed here, because the copy is synced.
        shared.commits.write_queued()?;
        Ok(wal.files.written_files(hold.from()))
    })?;
    for (_, table) in versions.iter().flat_map(|version| version.tables()) {
        let name = table.meta().number.sstable_name();
        let known = earlier.filter(|earlier| has_table(vfs, earlier, table.meta()));
        let source = known.unwrap_or(&shared.directory);
        link(vfs, &source.join(&name), &target.join(&name), None)?;
    }
    for store in versions.iter().filter_map(|version| version.store()) {
        let (copy, bytes) = (
            target.join(store.meta().name()),
            store.meta().root.file_bytes,
        );
        match link(vfs, store.file().path(), &copy, Some(bytes)) {
            // What was cut off is free in this state.
            Err(StorageError::Io(error))
                if error.kind() == io::ErrorKind::UnexpectedEof && store.file().has_shrunk() =>
            {
                let copy = vfs.open(&copy)?;
                copy.set_len(bytes)?;
                copy.sync_all()?;
            }
            copied => copied?,
        }
        if shared.catalog.is_closed() {
            // The next open may have overwritten this state.
            return Err(StorageError::Closed);
        }
    }
    HardState::create(vfs, target, identity.database)?;
    // A link shares the data of its file, which must so be durable.
    shared.commits.sync_sealed()?;
    for (position, (path, length)) in files.iter().enumerate() {
        let copy = target.join(path.file_name().unwrap_or_default());
        let is_sealed = position + 1 < files.len();
        if !is_sealed || vfs.hard_link(path, &copy).is_err() {
            link(vfs, path, &copy, Some(*length))?;
        }
    }
    drop(hold);
    vfs.sync_dir(target)?;
    identity.store(vfs, target)?;
    if let Some(parent) = target.parent().filter(|parent| *parent != Path::new("")) {
        vfs.sync_dir(parent)?;
    }
    Ok(())
}

/// Whether `directory` has the same table. Only the end of the file is checked.
fn has_table(vfs: &dyn Vfs, directory: &Path, table: &TableMeta) -> bool {
    let cache = Arc::new(BlockCache::new(0));
    SstableReader::open(vfs, directory, table.file(), cache).is_ok()
}

/// Hard-links a file, or copies it if that fails. With `length`, copies only that prefix.
pub(super) fn link(
    vfs: &dyn Vfs,
    from: &Path,
    to: &Path,
    length: Option<u64>,
) -> Result<(), StorageError> {
    if length.is_none() && vfs.hard_link(from, to).is_ok() {
        return Ok(());
    }
    let (source, copy) = (vfs.open_to_read(from)?, vfs.create(to)?);
    let length = length.map_or_else(|| source.len(), Ok)?;
    let mut piece = vec![0; PIECE_BYTES];
    let mut offset = 0;
    while offset < length {
        let wanted =
            usize::try_from(length - offset).map_or(PIECE_BYTES, |left| left.min(PIECE_BYTES));
        let count = read_full(&*source, &mut piece[..wanted], offset)?;
        if count == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        copy.write_at(&piece[..count], offset)?;
        offset += crate::base::codec::long(count);
    }
    Ok(copy.sync_all()?)
}
