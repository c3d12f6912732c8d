//! Why a backup target cannot be used.

use jiff::Timestamp;
use kelp_raft::RestoreError;
use kelp_seams::WorkLost;
use kelp_storage::StorageError;

pub(crate) type Result<T> = std::result::Result<T, RepositoryError>;

/// A failure of a repository. Every finished generation is as it was. No text has a credential.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RepositoryError {
    /// The target or its variables are invalid.
    #[error("{0}")]
    Configuration(String),
    /// The target does not answer, or has failed in a way that may pass.
    #[error("{0}")]
    Unavailable(String),
    /// The target has refused a request, or holds something else.
    #[error("{0}")]
    Refused(String),
    /// An object is not as it was written.
    #[error("{object} is damaged: {fault}")]
    Damaged {
        /// Its path or URL.
        object: String,
        /// What is wrong with it.
        fault: &'static str,
    },
    /// The generations do not continue to the state that was to be added.
    #[error("the earlier generations are kept: {0}")]
    OtherHistory(String),
    /// The generations and the archive lack the point that was asked for.
    #[error("{0}")]
    NotCovered(String),
    /// The state that was to be added cannot be read.
    #[error("{0}")]
    Source(String),
    /// The target is no longer as it was admitted, and must be read again.
    #[error("{0}")]
    Changed(String),
    /// The new database has failed.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

impl From<StorageError> for RepositoryError {
    fn from(error: StorageError) -> Self {
        Self::Restore(error.into())
    }
}

impl From<WorkLost> for RepositoryError {
    fn from(lost: WorkLost) -> Self {
        Self::Unavailable(lost.to_string())
    }
}

/// A Unix time as in RFC 3339, or the number itself if it is out of range.
pub fn time_text(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok();
    let time = time.and_then(|millis| Timestamp::from_millisecond(millis).ok());
    time.map_or_else(|| unix_ms.to_string(), |time| format!("{time:.3}"))
}
