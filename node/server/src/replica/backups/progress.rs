//! What a node reports of the backups, to its peers and in its status.

use serde::{Deserialize, Serialize};

/// The progress of the backups that the cluster takes itself. Times are in Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct ReportedBackups {
    pub target: String,
    /// The leader, which takes them.
    pub node: Option<u16>,
    /// When the newest generation was taken.
    pub last_ms: Option<u64>,
    /// Whether a generation is being taken.
    pub is_running: bool,
    /// Why the last try has failed.
    pub failure: Option<String>,
    /// The last revision in the archive; `None` while that waits for a generation.
    pub archived_revision: Option<u64>,
    /// The archive has all that was applied before this time.
    pub archived_ms: Option<u64>,
    /// Why the archive is not continued.
    pub archive_failure: Option<String>,
    /// The time of this report.
    pub reported_ms: u64,
}

impl ReportedBackups {
    /// Why generations or the archive fail, if they do.
    pub fn problem(&self) -> Option<&str> {
        self.failure.as_deref().or(self.archive_failure.as_deref())
    }
}
