//! Sstable errors. Each names the file and, where there is one, the offset.

use std::error::Error;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::base::damage::{Damage, Suspect};
use crate::base::error::{Corruption, OpenError, StorageError};

/// A failed operation on one sstable.
#[derive(Clone, Debug)]
pub(crate) enum SstableError {
    /// The file is missing, shorter or longer than it was written, or holds wrong bytes.
    Corruption(Corruption),
    /// The file was written by a newer version of the program.
    Newer {
        /// The file.
        path: PathBuf,
        /// The version in the file.
        found: u16,
        /// The newest version that can be read.
        supported: u16,
    },
    /// An I/O error. A read may be retried; a partly written table is unusable.
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// Where in the file.
        offset: u64,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
}

impl fmt::Display for SstableError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corruption(corruption) => corruption.fmt(out),
            Self::Newer { .. } => OpenError::from(self.clone()).fmt(out),
            Self::Io {
                action,
                path,
                offset,
                ..
            } => write!(out, "cannot {action} {} at byte {offset}", path.display()),
        }
    }
}

impl Error for SstableError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Io { source, .. } => Some(source),
            Self::Corruption(_) | Self::Newer { .. } => None,
        }
    }
}

impl From<Corruption> for SstableError {
    fn from(corruption: Corruption) -> Self {
        Self::Corruption(corruption)
    }
}

impl SstableError {
    pub(crate) fn io<'a>(
        action: &'static str,
        path: &'a Path,
        offset: u64,
    ) -> impl FnOnce(io::Error) -> Self + 'a {
        move |source| Self::Io {
            action,
            path: path.to_owned(),
            offset,
            source: Arc::new(source),
        }
    }
}

impl Suspect for SstableError {
    fn damage(&self) -> Option<Damage> {
        match self {
            Self::Corruption(corruption) => Some(corruption.clone().into()),
            // The version was checked at open, so the file has changed since.
            Self::Newer { path, .. } => Some(Corruption::new(path, 0, self.to_string()).into()),
            Self::Io {
                path,
                offset,
                source,
                ..
            } => Damage::unreadable(path, *offset, source),
        }
    }
}

impl From<SstableError> for StorageError {
    fn from(error: SstableError) -> Self {
        match error {
            SstableError::Corruption(corruption) => Self::Corruption(corruption),
            // Keep the kind, which callers match on, and attach the full error as the source.
            SstableError::Io { ref source, .. } => {
                let kind = source.kind();
                Self::Io(Arc::new(io::Error::new(kind, error)))
            }
            // The version was checked at open, so the file has changed since.
            SstableError::Newer { ref path, .. } => {
                Self::Corruption(Corruption::new(path, 0, error.to_string()))
            }
        }
    }
}

impl From<SstableError> for OpenError {
    fn from(error: SstableError) -> Self {
        match error {
            SstableError::Corruption(corruption) => Self::Corruption(corruption),
            SstableError::Newer {
                path,
                found,
                supported,
            } => Self::newer_format(path, found, supported),
            SstableError::Io {
                action,
                path,
                source,
                ..
            } => Self::Io {
                action,
                path,
                source,
            },
        }
    }
}
