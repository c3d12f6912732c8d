//! What a node reports of the backups, to its peers and in its status.

use serde::{Deserialize, Serialize};

/// The progress of the backups that the cluster takes itself. Times are in Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The last revision that a restore reaches, by the leader's last plan and what it has archived
    /// since; `None` if it would fail.
    pub restorable_revision: Option<u64>,
    /// The time up to which that restore has all writes.
    pub restorable_ms: Option<u64>,
    /// Any time from this one up to that can be restored.
    pub restorable_since_ms: Option<u64>,
    /// Why earlier states cannot be restored, although they should.
    pub missing: Option<String>,
    /// Why a follower does not find the leader's backups.
    pub unshared: Option<String>,
    /// The time of this report.
    pub reported_ms: u64,
}

impl ReportedBackups {
    /// Why generations or the archive fail, if they do.
    pub fn problem(&self) -> Option<&str> {
        let causes = [&self.failure, &self.archive_failure, &self.unshared];
        causes.into_iter().find_map(Option::as_deref)
    }
}
