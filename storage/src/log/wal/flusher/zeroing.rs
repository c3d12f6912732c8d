//! Writes zeros ahead of the log's end, so that most small syncs change no file metadata.
//!
//! This halves the time of such a sync, and writes its bytes twice (docs/adr/0022).

use super::super::format::WITNESS_ALIGNMENT;
use super::group::Group;
use super::witness::witness_offset;
use super::{Failure, Writer, classify};

/// Zeroed at once. It delays one sync by about half a millisecond.
const ZEROED_BYTES: u64 = 256 << 10;

/// For a larger sync, the second write costs more than the metadata.
const SMALL_SYNC_BYTES_MAX: u64 = 32 << 10;

impl Writer {
    /// Call after `group` is written and before it is synced.
    pub(super) fn zero_ahead(&mut self, group: &Group) -> Result<(), Failure> {
        // No witness so far lies beyond that of this group.
        let unused_from = witness_offset(group.end_offset()) + WITNESS_ALIGNMENT;
        let is_small = group.end_offset().saturating_sub(self.synced) <= SMALL_SYNC_BYTES_MAX;
        let is_due = is_small && unused_from > self.zeroed && !group.bytes.is_empty();
        let Some((_, file)) = self.current.as_ref().filter(|_| is_due) else {
            return Ok(());
        };
        self.zeroed = unused_from + ZEROED_BYTES;
        match file
            .expect_syncs(unused_from..self.zeroed)
            .map_err(classify)
        {
            // The group itself has found space.
            Err(Failure::NoSpace) => Ok(()),
            zeroed => zeroed,
        }
    }
}
