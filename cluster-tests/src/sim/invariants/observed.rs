//! The interface through which invariants inspect a replica or a fake.

use kelp_raft::{EntrySource, InspectedEntry, InspectedMembership, Inspection, Raft};
use kelp_state::LogIndex;
use kelp_storage::raft::LogPosition;

/// An inspectable replica. Errors are strings, because no caller distinguishes them.
pub(crate) trait Observed {
    /// The replica as it is now.
    fn inspect(&self) -> Inspection;

    /// Its effective membership.
    fn membership(&self) -> InspectedMembership;

    /// The position of entry `index`; `None` if it is absent or purged.
    fn position(&self, index: LogIndex) -> Option<LogPosition>;

    /// Up to `count` entries of its log from `from` on; `None` when they are not in `source`.
    ///
    /// # Errors
    /// The log is damaged, or cannot be read.
    fn entries(
        &self,
        from: LogIndex,
        count: u64,
        source: EntrySource,
    ) -> Result<Option<Vec<InspectedEntry>>, String>;

    /// Runs the engine's consistency check.
    ///
    /// # Errors
    /// The first inconsistency.
    fn self_check(&self) -> Result<(), String>;
}

impl Observed for Raft {
    fn inspect(&self) -> Inspection {
        Self::inspect(self)
    }

    fn membership(&self) -> InspectedMembership {
        self.inspect_membership()
    }

    fn position(&self, index: LogIndex) -> Option<LogPosition> {
        self.inspect_position(index)
    }

    fn entries(
        &self,
        from: LogIndex,
        count: u64,
        source: EntrySource,
    ) -> Result<Option<Vec<InspectedEntry>>, String> {
        self.inspect_entries(from, count, source)
            .map_err(|error| error.to_string())
    }

    fn self_check(&self) -> Result<(), String> {
        self.inspect_engine().map_err(|fault| fault.to_string())
    }
}
