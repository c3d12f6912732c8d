//! Reads the manifest that CURRENT names.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::frame::{FILE_BYTES_MAX, FILE_HEADER_BYTES, FileHeader, VERSION, read_frames};
use super::{Edit, Record, current, edit};
use crate::base::codec::{FormatFault, index, long};
use crate::base::error::{Corruption, MISSING, OpenError};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::vfs::{Vfs, VfsFile, read_full};

/// The number of the first manifest of a database.
const FIRST: FileNumber = FileNumber::new(1);

/// The contents of a manifest.
pub(crate) struct Loaded {
    pub(crate) path: PathBuf,
    pub(crate) number: FileNumber,
    /// The edits, each with its file offset.
    pub(crate) edits: Vec<(u64, Edit)>,
    pub(super) file: Arc<dyn VfsFile>,
    pub(super) file_bytes: u64,
    /// Where the edits end.
    pub(super) end: u64,
    /// Whether a torn frame follows the edits.
    pub(super) torn: bool,
    /// The last frame, with its offset.
    pub(super) last_frame: (u64, Vec<u8>),
}

/// Reads the active manifest, or returns `None` if there never was one. Changes nothing.
pub(crate) fn load(
    vfs: &dyn Vfs,
    directory: &Path,
    database: DatabaseId,
) -> Result<Option<Loaded>, OpenError> {
    let Some(number) = current::load(vfs, directory)? else {
        refuse_lost_current(vfs, directory, database)?;
        return Ok(None);
    };
    load_number(vfs, directory, database, number).map(Some)
}

/// Distinguishes a lost CURRENT from an interrupted creation. Keyspaces, tables and later manifests
/// appear only after CURRENT exists, so any of them proves a loss.
fn refuse_lost_current(
    vfs: &dyn Vfs,
    directory: &Path,
    database: DatabaseId,
) -> Result<(), OpenError> {
    let names = vfs.list(directory);
    let names = names.map_err(OpenError::io("list", directory))?;
    let is_proof = |name: &&String| {
        let manifest = FileNumber::from_manifest_name(name);
        FileNumber::from_data_name(name).is_some()
            || manifest
                .is_some_and(|number| number != FIRST || has_keyspaces(vfs, directory, database))
    };
    match names.iter().find(is_proof) {
        None => Ok(()),
        Some(name) => {
            let fault = format!("the file is missing, though {name} is there");
            Err(Corruption::new(directory.join(current::FILE_NAME), 0, fault).into())
        }
    }
}

/// Whether the first manifest was ever used. One that was not finished cannot be read.
fn has_keyspaces(vfs: &dyn Vfs, directory: &Path, database: DatabaseId) -> bool {
    let first = load_number(vfs, directory, database, FIRST);
    first.is_ok_and(|loaded| {
        let mut records = loaded.edits.iter().flat_map(|(_, edit)| edit);
        records.any(|record| matches!(record, Record::AddKeyspace { .. }))
    })
}

/// Reads manifest `number`, active or not. Changes nothing.
pub(crate) fn load_number(
    vfs: &dyn Vfs,
    directory: &Path,
    database: DatabaseId,
    number: FileNumber,
) -> Result<Loaded, OpenError> {
    let path = directory.join(number.manifest_name());
    let file = vfs.open(&path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Corruption::new(&path, 0, MISSING).into(),
        _ => OpenError::io("open", &path)(error),
    })?;
    let (header, bytes) = read_file(&*file, &path)?;
    if header.database != database {
        return Err(OpenError::ForeignFile { path });
    }
    if header.number != number {
        return Err(Corruption::new(path, 0, "the file is another manifest").into());
    }
    let found = read_frames(&bytes, &header, &path)?;
    let mut edits = Vec::with_capacity(found.intact.len());
    for frame in &found.intact {
        let corrupt = |fault: &str| Corruption::new(&path, frame.offset, fault);
        edits.push((frame.offset, edit::decode(frame.payload).map_err(corrupt)?));
    }
    let last = found.intact.last().map_or(0, |frame| frame.offset);
    Ok(Loaded {
        number,
        edits,
        file,
        file_bytes: header.file_bytes,
        end: long(found.end),
        torn: found.torn,
        last_frame: (last, bytes[index(last)..found.end].to_vec()),
        path,
    })
}

/// The whole file, which must have the length that it was made with.
fn read_file(file: &dyn VfsFile, path: &Path) -> Result<(FileHeader, Vec<u8>), OpenError> {
    let length = file.len().map_err(OpenError::io("measure", path))?;
    let mut header = [0; FILE_HEADER_BYTES];
    let count = read_full(file, &mut header, 0).map_err(OpenError::io("read", path))?;
    if count < FILE_HEADER_BYTES {
        return Err(Corruption::new(path, long(count), "the file has no header").into());
    }
    let header = FileHeader::decode(&header).map_err(|fault| match fault {
        FormatFault::Damaged => {
            Corruption::new(path, 0, "the header does not match its check").into()
        }
        FormatFault::Newer(found) => OpenError::newer_format(path, found, VERSION),
    })?;
    if length != header.file_bytes || length > FILE_BYTES_MAX {
        let expected = header.file_bytes;
        let fault = format!("the file has {length} bytes instead of {expected}");
        return Err(Corruption::new(path, length.min(expected), fault).into());
    }
    let mut bytes = vec![0; index(length)];
    let count = read_full(file, &mut bytes, 0).map_err(OpenError::io("read", path))?;
    if count < bytes.len() {
        return Err(Corruption::new(path, long(count), "the file ends early").into());
    }
    Ok((header, bytes))
}
