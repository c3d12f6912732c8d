//! The IDENTITY file of a data directory.
//!
//! Sixteen random bytes, drawn once, salt every checksum of the database, so that a file of
//! another database is never taken for its own. A small opaque record, written once, binds the
//! directory to its embedder's owner. Format page: docs/formats/identity.md.

use std::fmt;
use std::path::Path;

use bytes::Bytes;
use kelp_seams::Rng;

use crate::base::codec::{FormatFault, Reader, decode_checked, with_checksum};
use crate::base::error::{Corruption, OpenError, StorageError};
use crate::disk::vfs::{Vfs, exists, read_small, replace_file};

pub(crate) const FILE_NAME: &str = "IDENTITY";
/// New content is written here and then renamed.
pub(crate) const TEMPORARY_NAME: &str = "IDENTITY.new";

/// The longest owner record. It holds a few ids; a longer one is a mistake.
pub const OWNER_BYTES_MAX: usize = 1024;

const MAGIC: u32 = u32::from_le_bytes(*b"KIDE");
const VERSION: u16 = 1;
const FIXED_BYTES: usize = 4 + 2 + 2 + 16 + 4;

/// The random id of a database, fixed for the lifetime of its data directory.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct DatabaseId([u8; 16]);

impl DatabaseId {
    pub(crate) fn random(rng: &dyn Rng) -> Self {
        let mut bytes = [0; 16];
        rng.fill(&mut bytes);
        Self(bytes)
    }

    /// Wraps the raw bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// The raw bytes.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Debug for DatabaseId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl fmt::Display for DatabaseId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|byte| write!(formatter, "{byte:02x}"))
    }
}

/// The content of IDENTITY.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) database: DatabaseId,
    pub(crate) owner: Option<Bytes>,
}

impl Identity {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let owner = self.owner.as_deref().unwrap_or_default();
        let length = u16::try_from(owner.len()).expect("bind checks the owner's length");
        let mut bytes = Vec::with_capacity(FIXED_BYTES + owner.len());
        bytes.extend_from_slice(&MAGIC.to_le_bytes());
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(self.database.as_bytes());
        bytes.extend_from_slice(owner);
        with_checksum(bytes)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FormatFault> {
        decode_checked(bytes, MAGIC, VERSION..=VERSION, Self::decode_fields)
    }

    fn decode_fields(mut reader: Reader<'_>) -> Option<Self> {
        let (owner_bytes, database) = (reader.u16()?, DatabaseId(reader.array()?));
        let owner = reader.rest();
        if owner.len() != usize::from(owner_bytes) || owner.len() > OWNER_BYTES_MAX {
            return None;
        }
        let owner = (!owner.is_empty()).then(|| Bytes::copy_from_slice(owner));
        Some(Self { database, owner })
    }

    /// Reads IDENTITY of `directory`; none when there is none.
    pub(crate) fn load(vfs: &dyn Vfs, directory: &Path) -> Result<Option<Self>, OpenError> {
        let path = directory.join(FILE_NAME);
        if !exists(vfs, &path)? {
            return Ok(None);
        }
        // One byte beyond the limit, so that a longer file fails its checksum.
        let bytes_max = FIXED_BYTES + OWNER_BYTES_MAX + 1;
        let file = vfs.open_to_read(&path);
        let bytes = file.and_then(|file| read_small(&*file, bytes_max));
        let bytes = bytes.map_err(OpenError::io("read", &path))?;
        match Self::decode(&bytes) {
            Ok(identity) => Ok(Some(identity)),
            Err(FormatFault::Newer(found)) => Err(OpenError::newer_format(path, found, VERSION)),
            Err(FormatFault::Damaged) => {
                Err(Corruption::new(path, 0, "its checksum does not hold").into())
            }
        }
    }

    /// Replaces IDENTITY atomically and durably.
    pub(crate) fn store(&self, vfs: &dyn Vfs, directory: &Path) -> std::io::Result<()> {
        replace_file(vfs, directory, FILE_NAME, TEMPORARY_NAME, &self.encode())
    }
}

/// Binds `identity` to `owner`, once.
pub(crate) fn bind(
    identity: &mut Identity,
    owner: &[u8],
    vfs: &dyn Vfs,
    directory: &Path,
) -> Result<(), StorageError> {
    let size = owner.len();
    if size == 0 || size > OWNER_BYTES_MAX {
        return Err(StorageError::too_large(
            "owner record",
            size,
            OWNER_BYTES_MAX,
        ));
    }
    if let Some(found) = &identity.owner {
        if **found == *owner {
            return Ok(());
        }
        return Err(StorageError::OwnedByAnother {
            found: found.clone(),
        });
    }
    let bound = Identity {
        database: identity.database,
        owner: Some(Bytes::copy_from_slice(owner)),
    };
    bound.store(vfs, directory)?;
    *identity = bound;
    Ok(())
}

#[cfg(test)]
mod tests;
