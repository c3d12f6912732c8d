//! Operation and fault counts of a simulated disk, for the coverage table.

use super::damage::Damage;
use super::fault::DiskFaultKind;

/// Counts across all boots of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub(crate) struct DiskCounters {
    /// Reads.
    pub(crate) reads: u64,
    /// Changes of files and names.
    pub(crate) writes: u64,
    /// Bytes written to files.
    pub(crate) written_bytes: u64,
    /// Syncs of files and directories.
    pub(crate) syncs: u64,
    /// Processes that were killed.
    pub(crate) kills: u64,
    /// Power cuts.
    pub(crate) power_cuts: u64,
    /// Power cuts that lost anything.
    pub(crate) lossy_power_cuts: u64,
    /// File creations, renames and removals that were lost.
    pub(crate) lost_names: u64,
    /// Sectors that were lost.
    pub(crate) lost_sectors: u64,
    /// Lengths that were lost.
    pub(crate) lost_lengths: u64,
    /// Writes of which some sectors were kept and some lost.
    pub(crate) torn_writes: u64,
    /// Files that grew by a write whose content was lost.
    pub(crate) empty_growths: u64,
    /// Reads that failed.
    pub(crate) read_errors: u64,
    /// Failed writes, excluding `ENOSPC`.
    pub(crate) write_errors: u64,
    /// Failed syncs that left the data dirty.
    pub(crate) sync_errors: u64,
    /// Failed syncs that lost the dirty data.
    pub(crate) lost_syncs: u64,
    /// Operations that failed with `ENOSPC`.
    pub(crate) no_space_errors: u64,
    /// Stalls.
    pub(crate) stalls: u64,
    /// Flipped bits.
    pub(crate) bit_flips: u64,
    /// Sectors that were zeroed.
    pub(crate) zeroed_sectors: u64,
    /// Sectors that went back to an earlier content.
    pub(crate) stale_sectors: u64,
    /// Sectors that were written elsewhere.
    pub(crate) misdirected_sectors: u64,
}

impl DiskCounters {
    /// Failed operations, excluding `ENOSPC`.
    pub(crate) fn errors(&self) -> u64 {
        self.read_errors + self.write_errors + self.sync_errors + self.lost_syncs
    }

    pub(super) fn failed(&mut self, kind: DiskFaultKind) {
        match kind {
            DiskFaultKind::Read => self.read_errors += 1,
            DiskFaultKind::Write => self.write_errors += 1,
            DiskFaultKind::Sync => self.sync_errors += 1,
            DiskFaultKind::LostSync => self.lost_syncs += 1,
        }
    }

    pub(super) fn damaged(&mut self, damage: Damage) {
        match damage {
            Damage::BitFlip => self.bit_flips += 1,
            Damage::ZeroSector => self.zeroed_sectors += 1,
            Damage::StaleSector => self.stale_sectors += 1,
            Damage::Misdirected => self.misdirected_sectors += 1,
        }
    }
}
