//! CURRENT: the file that names the active manifest.
//!
//! One line of text, so that a person can read it: the name, a space, and the CRC-32 of the name
//! in eight hexadecimal digits.

use std::io;
use std::path::Path;

use crate::base::error::{Corruption, OpenError};
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::{Vfs, exists, read_small, replace_file};

pub(crate) const FILE_NAME: &str = "CURRENT";
/// New contents are written here and then renamed.
pub(crate) const TEMPORARY_NAME: &str = "CURRENT.new";

/// The read limit. It exceeds any valid length, so an overlong file is still refused.
const BYTES_MAX: usize = 64;

/// The content that names the manifest `number`.
pub(super) fn encode(number: FileNumber) -> Vec<u8> {
    let name = number.manifest_name();
    let check = crc32fast::hash(name.as_bytes());
    format!("{name} {check:08x}\n").into_bytes()
}

/// The manifest that a content names.
pub(super) fn decode(bytes: &[u8]) -> Option<FileNumber> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (name, _) = text.split_once(' ')?;
    let number = FileNumber::from_manifest_name(name)?;
    (encode(number) == bytes).then_some(number)
}

/// Reads CURRENT, or returns `None` if it does not exist.
pub(crate) fn load(vfs: &dyn Vfs, directory: &Path) -> Result<Option<FileNumber>, OpenError> {
    let path = directory.join(FILE_NAME);
    if !exists(vfs, &path)? {
        return Ok(None);
    }
    let file = vfs.open(&path);
    let bytes = file.and_then(|file| read_small(&*file, BYTES_MAX));
    let bytes = bytes.map_err(OpenError::io("read", &path))?;
    match decode(&bytes) {
        Some(number) => Ok(Some(number)),
        None => Err(Corruption::new(path, 0, "its checksum does not hold").into()),
    }
}

/// Points CURRENT at the durable manifest `number`, atomically and durably. After an error, CURRENT
/// is either unchanged or switched.
pub(super) fn store(vfs: &dyn Vfs, directory: &Path, number: FileNumber) -> io::Result<()> {
    replace_file(vfs, directory, FILE_NAME, TEMPORARY_NAME, &encode(number))
}
