//! Corrupt or unreadable data on disk.

use std::fmt;
use std::io;
use std::path::PathBuf;

use kelp_seams::WallMillis;

use crate::base::error::{
    Corruption, MISSING, OpenError, StorageError, fault_text, file_error, os_cause,
};
use crate::base::system::MEDIUM_ERRORS;

/// The kind of damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Two reads of the file returned corrupt data.
    Corrupt,
    /// The file was missing or unreadable on two attempts. Its data may be intact.
    Unreadable,
    /// The files are intact, but the data differs from that of other replicas.
    Diverged,
}

/// The location and description of damaged data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The kind of damage.
    pub kind: DamageKind,
    /// The file, or a name for data that spans files.
    pub path: PathBuf,
    /// The byte offset (0 for the whole file); for diverged data, the log index.
    pub offset: u64,
    /// A description of the problem.
    pub fault: String,
}

/// A read error that may indicate damage.
pub(crate) trait Suspect {
    /// The damage to report if the error repeats; `None` if it is unrelated to the disk.
    fn damage(&self) -> Option<Damage>;
}

/// A failed or corrupt read of a live file.
#[derive(Debug)]
pub(crate) enum ReadError {
    Corruption(Corruption),
    Io {
        path: PathBuf,
        offset: u64,
        error: io::Error,
    },
}

impl ReadError {
    pub(crate) fn io(path: impl Into<PathBuf>, offset: u64) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |error| Self::Io {
            path,
            offset,
            error,
        }
    }
}

impl From<Corruption> for ReadError {
    fn from(corruption: Corruption) -> Self {
        Self::Corruption(corruption)
    }
}

impl From<ReadError> for StorageError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Corruption(corruption) => corruption.into(),
            ReadError::Io { path, error, .. } => file_error("read", &path, error).into(),
        }
    }
}

impl From<ReadError> for OpenError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Corruption(corruption) => corruption.into(),
            ReadError::Io { path, error, .. } => Self::io("read", path)(error),
        }
    }
}

impl Suspect for ReadError {
    fn damage(&self) -> Option<Damage> {
        match self {
            Self::Corruption(corruption) => Some(corruption.clone().into()),
            Self::Io {
                path,
                offset,
                error,
            } => Damage::unreadable(path, *offset, error),
        }
    }
}

impl Suspect for OpenError {
    fn damage(&self) -> Option<Damage> {
        match self {
            Self::Corruption(corruption) => Some(corruption.clone().into()),
            Self::Io { path, source, .. } => Damage::unreadable(path, 0, source),
            _ => None,
        }
    }
}

impl DamageKind {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Corrupt => "corrupt",
            Self::Unreadable => "unreadable",
            Self::Diverged => "diverged",
        }
    }

    pub(crate) fn from_label(label: &str) -> Option<Self> {
        [Self::Corrupt, Self::Unreadable, Self::Diverged]
            .into_iter()
            .find(|kind| kind.label() == label)
    }
}

impl fmt::Display for DamageKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.label())
    }
}

impl Damage {
    /// The damage for `error`, if that is a media error.
    pub(crate) fn unreadable(
        path: impl Into<PathBuf>,
        offset: u64,
        error: &io::Error,
    ) -> Option<Self> {
        is_medium_error(error).then(|| Self {
            kind: DamageKind::Unreadable,
            path: path.into(),
            offset,
            fault: error.to_string(),
        })
    }

    /// The name of the file without its directory.
    pub fn file_name(&self) -> String {
        let name = self.path.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            kind,
            path,
            offset,
            fault,
        } = self;
        if *kind == DamageKind::Diverged {
            let path = path.display();
            return write!(
                formatter,
                "{path} is another one than that of the others as of log entry {offset}: {fault}"
            );
        }
        formatter.write_str(&fault_text(path, kind.label(), *offset, fault))
    }
}

impl From<Corruption> for Damage {
    fn from(corruption: Corruption) -> Self {
        let Corruption {
            path,
            offset,
            fault,
        } = corruption;
        let kind = if fault.starts_with(MISSING) {
            DamageKind::Unreadable
        } else {
            DamageKind::Corrupt
        };
        Self {
            kind,
            path,
            offset,
            fault,
        }
    }
}

/// Whether the error is a media failure and not a transient condition.
pub(crate) fn is_medium_error(error: &io::Error) -> bool {
    os_cause(error)
        .raw_os_error()
        .is_some_and(|number| MEDIUM_ERRORS.iter().any(|it| it.raw_os_error() == number))
}

/// The reason why a directory must not be opened again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantine {
    /// The damage found; its path is a bare file name.
    pub damage: Damage,
    /// The time of detection.
    pub found_at: WallMillis,
}
