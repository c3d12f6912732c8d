//! The engine's errors, with one variant for each way the caller should react.

mod text;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::io::Errno;

use crate::base::damage::{Damage, Quarantine};
use crate::base::ids::LogIndex;
use crate::base::kind::KeyspaceKind;

/// Prefix of the `fault` text of a missing file.
pub(crate) const MISSING: &str = "the file is missing";

/// Corrupt data or a missing file. The engine never repairs it by guessing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// The file.
    pub path: PathBuf,
    /// The byte offset in the file.
    pub offset: u64,
    /// A description of the problem.
    pub fault: String,
}

impl Corruption {
    pub(crate) fn new(path: impl Into<PathBuf>, offset: u64, fault: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            offset,
            fault: fault.into(),
        }
    }
}

/// Formats the message for a damaged or missing file.
pub(crate) fn fault_text(path: &Path, what: &str, offset: u64, fault: &str) -> String {
    let path = path.display();
    match fault.strip_prefix(MISSING) {
        Some(more) => format!("{path} is missing{more}"),
        None => format!("{path} is {what} at byte {offset}: {fault}"),
    }
}

/// An I/O error with its file.
#[derive(Debug)]
struct FileError {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

/// The underlying OS error, without the added file context.
pub(crate) fn os_cause(error: &io::Error) -> &io::Error {
    let Some(inner) = error.get_ref() else {
        return error;
    };
    if let Some(file) = inner.downcast_ref::<FileError>() {
        return os_cause(&file.source);
    }
    let shared = inner.downcast_ref::<Arc<io::Error>>();
    shared.map_or(error, |shared| os_cause(shared))
}

/// A failed operation of the engine.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StorageError {
    /// A key exceeds the length limit; nothing was written.
    KeyTooLong {
        /// The length of the key.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// A batch exceeds the size limit; nothing was written.
    BatchTooLarge {
        /// Keys and values of the batch together.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// A log entry, vote, owner record or count of logs is over its limit; nothing was written.
    TooLarge {
        /// The name of the item.
        what: &'static str,
        /// Its size.
        size: usize,
        /// The limit.
        size_max: usize,
    },
    /// Entries that do not continue the log; nothing was written.
    NotContiguous {
        /// The index that would continue the log.
        expected: LogIndex,
        /// The index that was given.
        got: LogIndex,
    },
    /// The disk or a quota is full. Writes resume automatically once space is free.
    DiskFull {
        /// Whether the write took effect and becomes durable later; otherwise nothing was written.
        is_visible: bool,
    },
    /// A scan has skipped its limit of deleted keys; the next call continues after them.
    ManyDeleted {
        /// The last key skipped.
        through: bytes::Bytes,
    },
    /// The transaction conflicts with a concurrent write. Nothing was written; retry it.
    Conflict,
    /// A transaction was begun without this keyspace.
    NotInTransaction,
    /// The keyspace belongs to another database.
    ForeignKeyspace,
    /// The keyspace of this handle was dropped. Nothing was read or written.
    KeyspaceDropped,
    /// Ingested keys are not strictly ascending.
    NotAscending,
    /// A write with `no_stall` hit a write stall; nothing was written.
    Stalled,
    /// A logged keyspace was opened as unlogged or vice versa, or the call needs a logged one.
    WrongKind {
        /// Whether the keyspace is in the write-ahead log.
        is_logged: bool,
    },
    /// The keyspace was created as another kind.
    KindMismatch {
        /// The name of the keyspace.
        keyspace: String,
        /// The kind that it has.
        found: KeyspaceKind,
        /// The kind that was asked for.
        wanted: KeyspaceKind,
    },
    /// This kind of keyspace does not have the operation; nothing was changed.
    Unsupported {
        /// The kind of the keyspace.
        kind: KeyspaceKind,
        /// The operation, such as `ordered scans`.
        operation: &'static str,
    },
    /// The operating system failed an operation that changes nothing; it may be tried again.
    Io(Arc<io::Error>),
    /// A failed write or sync has stopped all writes permanently. The state on disk is unknown
    /// until the next open. The process must exit.
    Poisoned(Arc<io::Error>),
    /// The database was closed.
    Closed,
    /// The writing process has removed or overwritten data that this view of a
    /// [`ReadOnlyDatabase`](crate::ReadOnlyDatabase) needs. Refresh, and read from a new view.
    Outdated,
    /// The database was opened before a fork and cannot be used in the child.
    Forked,
    /// Data on disk is corrupt; the replica must stop.
    Corruption(Corruption),
    /// The database found damage in one of its files and has stopped permanently. A quarantine
    /// marker blocks the next open. The replica must be replaced.
    Damaged(Arc<Damage>),
    /// The description of a transferred snapshot is invalid; nothing was changed.
    BadDescription {
        /// The reason.
        fault: &'static str,
    },
    /// A chunk of a transferred snapshot is out of order and was rejected.
    WrongPiece {
        /// The file.
        index: usize,
        /// The expected offset.
        next: u64,
        /// The chunk's offset; the file's length if the error is an incomplete file.
        got: u64,
    },
    /// The directory is bound to another owner.
    OwnedByAnother {
        /// The owner record that it holds.
        found: bytes::Bytes,
    },
    /// A database was not opened. No call returns this: `?` makes it from an [`OpenError`].
    Open(Box<OpenError>),
}

impl From<OpenError> for StorageError {
    fn from(error: OpenError) -> Self {
        Self::Open(Box::new(error))
    }
}

impl From<Corruption> for StorageError {
    fn from(corruption: Corruption) -> Self {
        Self::Corruption(corruption)
    }
}

impl From<io::Error> for StorageError {
    fn from(error: io::Error) -> Self {
        Self::Io(Arc::new(error))
    }
}

impl StorageError {
    pub(crate) const fn too_large(what: &'static str, size: usize, size_max: usize) -> Self {
        Self::TooLarge {
            what,
            size,
            size_max,
        }
    }

    /// Adds the file to an I/O error that does not name one.
    pub(crate) fn at(self, action: &'static str, path: &Path) -> Self {
        let Self::Io(error) = self else {
            return self;
        };
        if error.get_ref().is_some() {
            return Self::Io(error);
        }
        let number = error.raw_os_error();
        let source = number.map_or_else(|| error.kind().into(), io::Error::from_raw_os_error);
        Self::Io(Arc::new(file_error(action, path, source)))
    }

    /// Reports a full disk as [`Self::DiskFull`], for a call that has no pending write.
    pub(crate) fn typed_if_no_space(self) -> Self {
        if self.is_no_space() {
            return Self::DiskFull { is_visible: false };
        }
        self
    }

    /// Whether the error is due to a full disk.
    pub(crate) fn is_no_space(&self) -> bool {
        match self {
            Self::DiskFull { .. } => true,
            Self::Io(error) => is_no_space(error),
            _ => false,
        }
    }
}

/// The failure of `action` on the file at `path`, unless `source` names a file already.
pub(crate) fn file_error(action: &'static str, path: &Path, source: io::Error) -> io::Error {
    if !std::ptr::eq(os_cause(&source), &raw const source) {
        return source;
    }
    let kind = source.kind();
    let path = path.to_owned();
    let error = FileError {
        action,
        path,
        source,
    };
    io::Error::new(kind, error)
}

/// Fails with [`StorageError::TooLarge`] if `size` is over its limit.
#[inline]
pub(crate) fn check_size(
    what: &'static str,
    size: usize,
    size_max: usize,
) -> Result<(), StorageError> {
    if size > size_max {
        return Err(StorageError::too_large(what, size, size_max));
    }
    Ok(())
}

/// Whether the disk, or a quota, is full.
pub(crate) fn is_no_space(error: &io::Error) -> bool {
    let kind = error.kind();
    matches!(
        kind,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether the process or the system has no free file descriptor.
pub(crate) fn is_no_descriptor(error: &io::Error) -> bool {
    let number = Errno::from_io_error(os_cause(error));
    matches!(number, Some(Errno::MFILE | Errno::NFILE))
}

/// Why a directory was not opened. Nothing was changed except as the variant says.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum OpenError {
    /// Another database, in this process or another one, has the directory open.
    Locked {
        /// The directory.
        directory: PathBuf,
    },
    /// The directory holds files but no identity: it is not a database, or lost its identity.
    NotADatabase {
        /// The directory.
        directory: PathBuf,
        /// One of the files in it.
        file: String,
    },
    /// A file belongs to another database.
    ForeignFile {
        /// The file.
        path: PathBuf,
    },
    /// A file was written by a newer version of Kelp.
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The version in the file.
        found: u16,
        /// The newest version that can be read.
        supported: u16,
    },
    /// Two reads found corrupt data or lost durable data. The replica must be replaced or repaired
    /// from others; opening again fails with [`Quarantined`](Self::Quarantined).
    Corruption(Corruption),
    /// Corrupt or unreadable data was found earlier, at open or in use; see
    /// [`StorageError::Damaged`]. The replica must be replaced. If a file was only unreadable, the
    /// operator may repair the disk, remove QUARANTINE and retry.
    Quarantined {
        /// The directory.
        directory: PathBuf,
        /// The marker's content; `None` if it cannot be decoded.
        quarantine: Option<Box<Quarantine>>,
    },
    /// The directory was to be emptied, but it is not quarantined.
    NotQuarantined {
        /// The directory.
        directory: PathBuf,
    },
    /// The writing process changed its set of files during every attempt to read it; try again.
    KeepsChanging {
        /// The directory.
        directory: PathBuf,
    },
    /// The directory no longer continues what a [`ReadOnlyDatabase`](crate::ReadOnlyDatabase) has
    /// read: it was repaired or replaced, or a failed sync lost writes. Open it again.
    Replaced {
        /// The directory.
        directory: PathBuf,
    },
    /// The operating system failed; opening may be tried again.
    Io {
        /// The operation that failed.
        action: &'static str,
        /// On which file or directory.
        path: PathBuf,
        /// The OS error.
        source: Arc<io::Error>,
    },
}

impl From<Corruption> for OpenError {
    fn from(corruption: Corruption) -> Self {
        Self::Corruption(corruption)
    }
}

impl OpenError {
    pub(crate) fn newer_format(path: impl Into<PathBuf>, found: u16, supported: u16) -> Self {
        Self::NewerFormat {
            path: path.into(),
            found,
            supported,
        }
    }

    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |error| Self::Io {
            action,
            path,
            source: Arc::new(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denied() -> io::Error {
        io::Error::from_raw_os_error(13)
    }

    #[test]
    fn each_failure_of_the_system_names_its_file_and_its_cause() {
        let text = |failure: &str| format!("{failure}: permission denied (os error 13)");
        let opened = OpenError::io("open", "/data/1.wal")(denied());
        assert_eq!(opened.to_string(), text("cannot open /data/1.wal"));
        let path = Path::new("/data/1.sst");
        let read = StorageError::from(denied()).at("read", path);
        assert_eq!(read.to_string(), text("cannot read /data/1.sst"));
        let again = read.at("look at", Path::new("/data"));
        assert_eq!(again.to_string(), text("cannot read /data/1.sst"));
        let StorageError::Io(error) = again else {
            panic!("{again}");
        };
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
        assert_eq!(os_cause(&error).raw_os_error(), Some(13));
        let poisoned = StorageError::Poisoned(Arc::new(file_error("write", path, denied())));
        let failure = "writing stopped after a failed write or sync: cannot write /data/1.sst";
        assert_eq!(poisoned.to_string(), text(failure));
    }

    #[test]
    fn a_missing_file_is_not_called_corrupt() {
        let text = |fault: &str| Corruption::new("/data/1.wal", 7, fault).to_string();
        assert_eq!(text(MISSING), "/data/1.wal is missing");
        assert_eq!(
            text("the file is missing, though CURRENT names it"),
            "/data/1.wal is missing, though CURRENT names it"
        );
        assert_eq!(
            text("it is cut off"),
            "/data/1.wal is corrupt at byte 7: it is cut off"
        );
    }
}
