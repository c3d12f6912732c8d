//! Operation and fault counts of a simulated disk, for the coverage table.

use super::damage::Damage;
use super::fault::DiskFaultKind;

/// Counts across all boots of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct DiskCounters {
    /// Reads.
    pub reads: u64,
    /// Changes of files and names.
    pub writes: u64,
    /// Bytes written to files.
    pub written_bytes: u64,
    /// Syncs of files and directories.
    pub syncs: u64,
    /// Processes that were killed.
    pub kills: u64,
    /// Power cuts.
    pub power_cuts: u64,
    /// Power cuts that lost anything.
    pub lossy_power_cuts: u64,
    /// File creations, renames and removals that were lost.
    pub lost_names: u64,
    /// Sectors that were lost.
    pub lost_sectors: u64,
    /// Lengths that were lost.
    pub lost_lengths: u64,
    /// Writes of which some sectors were kept and some lost.
    pub torn_writes: u64,
    /// Files that grew by a write whose content was lost.
    pub empty_growths: u64,
    /// Reads that failed.
    pub read_errors: u64,
    /// Failed writes, excluding `ENOSPC`.
    pub write_errors: u64,
    /// Failed syncs that left the data dirty.
    pub sync_errors: u64,
    /// Failed syncs that lost the dirty data.
    pub lost_syncs: u64,
    /// Operations that failed with `ENOSPC`.
    pub no_space_errors: u64,
    /// Stalls.
    pub stalls: u64,
    /// Flipped bits.
    pub bit_flips: u64,
    /// Sectors that were zeroed.
    pub zeroed_sectors: u64,
    /// Sectors that went back to an earlier content.
    pub stale_sectors: u64,
    /// Sectors that were written elsewhere.
    pub misdirected_sectors: u64,
}

impl DiskCounters {
    /// Failed operations, excluding `ENOSPC`.
    pub fn errors(&self) -> u64 {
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
