//! A backup: copies of the tables of a flushed state, and a BACKUP file that lists them.
//!
//! Tables are immutable, so a later backup into the same directory copies only new ones. Each is
//! named by its birth (origin and original number), which is the same in every database. BACKUP is
//! replaced last and atomically, so an interrupted backup leaves the previous one intact.
//! A tree or hash keyspace has the image of its store in place of tables.
//!
//! ```text
//! <birth>.sst.part --whole, right hash, synced--> <birth>.sst --all there--> BACKUP --> old tables are removed
//! ```
//!
//! Format page: docs/formats/backup.md.

mod folder;
mod view;

use std::error::Error;
use std::fmt;
use std::io::{self, Read};
use std::path::PathBuf;

use bytes::Bytes;
use kelp_seams::WallMillis;
use xxhash_rust::xxh3::Xxh3;

use crate::base::codec::{Reader, checked_body, index, long, short};
use crate::base::error::StorageError;
use crate::tables::pinned::{DESCRIPTION_BYTES_MAX, DescribedStore, Description};
use crate::tables::table::TableMeta;

pub use folder::{BackupFolder, CopyingFile};

const MAGIC: u32 = u32::from_le_bytes(*b"KBAK");
const VERSION: u16 = 1;

/// The size of the header plus the trailing checksum.
const FRAME_BYTES: usize = 4 + 2 + 16 + 8 + 8 + 4 + 4;

/// The size of one read.
const PIECE_BYTES: usize = 1 << 20;

/// Why a backup cannot be made, read or restored.
#[derive(Debug)]
#[non_exhaustive]
pub enum BackupError {
    /// An I/O operation failed.
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The directory contains files that do not belong to a backup.
    Foreign(PathBuf),
    /// Another backup is being written to the directory.
    Busy(PathBuf),
    /// There is no backup, or none that was finished.
    Missing(PathBuf),
    /// A file has changed since the backup was made.
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        fault: &'static str,
    },
    /// The database being restored into failed.
    Storage(StorageError),
}

impl fmt::Display for BackupError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { path, .. } => write!(out, "{}", path.display()),
            Self::Foreign(path) => {
                write!(out, "{} is no backup, and it is not empty", path.display())
            }
            Self::Busy(path) => {
                write!(out, "another backup is being written to {}", path.display())
            }
            Self::Missing(path) => write!(out, "{} holds no finished backup", path.display()),
            Self::Damaged { path, fault } => write!(out, "{} is damaged: {fault}", path.display()),
            Self::Storage(_) => out.write_str("the new database failed"),
        }
    }
}

impl Error for BackupError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Io { source, .. } => Some(source),
            Self::Storage(source) => Some(source),
            _ => None,
        }
    }
}

impl From<StorageError> for BackupError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// The contents of the BACKUP file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The owner of the state. Opaque to this crate.
    pub owner: [u8; 16],
    /// The time of the backup, by the source node's clock.
    pub taken: WallMillis,
    /// The owner's last revision in the backup. Opaque to this crate.
    pub revision: u64,
    /// The table list; see [`PinnedVersion::description`](crate::raft::PinnedVersion::description).
    pub description: Bytes,
}

/// A file of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupFile {
    /// Its name, the same for the same content in every backup.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    hash: u64,
}

impl Backup {
    /// The content of BACKUP.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FRAME_BYTES + self.description.len());
        out.extend_from_slice(&MAGIC.to_le_bytes());
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&self.owner);
        out.extend_from_slice(&self.taken.get().to_le_bytes());
        out.extend_from_slice(&self.revision.to_le_bytes());
        out.extend_from_slice(&short(self.description.len()).to_le_bytes());
        out.extend_from_slice(&self.description);
        let check = crc32fast::hash(&out);
        out.extend_from_slice(&check.to_le_bytes());
        out
    }

    /// Reads what [`Backup::encode`] wrote.
    ///
    /// # Errors
    /// The reason why the bytes are invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, &'static str> {
        if bytes.len() > FRAME_BYTES + DESCRIPTION_BYTES_MAX {
            return Err("it is too long");
        }
        let mut reader = checked_body(bytes, MAGIC, VERSION)?;
        let backup = Self::decode_fields(&mut reader).ok_or("it cannot be read")?;
        Description::decode(&backup.description)?;
        Ok(backup)
    }

    fn decode_fields(reader: &mut Reader<'_>) -> Option<Self> {
        let owner = reader.take(16)?.try_into().ok()?;
        let taken = WallMillis::new(reader.u64()?);
        let revision = reader.u64()?;
        let length = index(u64::from(reader.u32()?));
        let description = reader.rest();
        (description.len() == length).then(|| Self {
            owner,
            taken,
            revision,
            description: Bytes::copy_from_slice(description),
        })
    }

    /// The backup's files, in the order of the description.
    ///
    /// # Errors
    /// The reason why the description is invalid.
    pub fn files(&self) -> Result<Vec<BackupFile>, &'static str> {
        let description = Description::decode(&self.description)?;
        let tables = description.tables.iter();
        let tables = tables.map(|(_, table)| BackupFile::of(table));
        let store = description.store.as_ref().map(BackupFile::of_store);
        Ok(tables.chain(store).collect())
    }
}

impl BackupFile {
    /// The XXH3-64 of its contents.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    fn of(table: &TableMeta) -> Self {
        let origin = u128::from_be_bytes(*table.birth.origin.as_bytes());
        Self {
            name: format!("{origin:032x}-{:06}.sst", table.birth.number.get()),
            bytes: table.bytes,
            hash: table.hash,
        }
    }

    fn of_store(DescribedStore { meta, hash }: &DescribedStore) -> Self {
        let origin = u128::from_be_bytes(*meta.birth.origin.as_bytes());
        let (number, edition) = (meta.birth.number.get(), meta.root.edition);
        Self {
            name: format!("{origin:032x}-{number:06}-{edition}.store"),
            bytes: meta.root.file_bytes,
            hash: *hash,
        }
    }

    /// Reads all of `copy` and returns the mismatch, if any.
    fn fault(&self, copy: &mut dyn Read) -> io::Result<Option<&'static str>> {
        let mut hasher = Xxh3::new();
        let mut piece = vec![0; PIECE_BYTES];
        let mut length = 0;
        loop {
            let count = copy.read(&mut piece)?;
            if count == 0 {
                break;
            }
            hasher.update(&piece[..count]);
            length += long(count);
        }
        Ok(self.mismatch(length, hasher.digest()))
    }

    /// Returns the mismatch if `length` or `hash` is not the expected one.
    fn mismatch(&self, length: u64, hash: u64) -> Option<&'static str> {
        if length != self.bytes {
            return Some("it has another length");
        }
        (hash != self.hash).then_some("it has other bytes")
    }
}

#[cfg(test)]
pub(super) mod tests;
