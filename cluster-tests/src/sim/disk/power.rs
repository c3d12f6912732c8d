//! Decides and counts the data that a power cut loses.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use kelp_seams::Rng as _;
use kelp_storage::testing::{Crash, CrashPart};

use super::counters::DiskCounters;
use crate::sim::SimRng;

/// Atomic write sizes of drives.
pub(super) const SECTOR_BYTES: [u64; 2] = [512, 4_096];

/// Maximum number of lost names listed in the trace.
const NAMES_LISTED: usize = 4;

/// The random parameters of one power cut, and its losses.
pub(super) struct PowerCut {
    rng: SimRng,
    survivors_permille: u64,
    sector_bytes: u64,
    fill: Fill,
    last_write: Option<LastWrite>,
    pub(super) lost: Losses,
}

/// The content of a file extension whose data was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fill {
    Zeros,
    Random,
    /// Reused blocks of a deleted file.
    Recycled,
}

struct LastWrite {
    change: u64,
    kept: bool,
    lost: bool,
}

#[derive(Default)]
pub(super) struct Losses {
    names: Vec<PathBuf>,
    name_count: u64,
    sectors: u64,
    lengths: u64,
    torn_writes: u64,
    empty_growths: u64,
    files: BTreeSet<PathBuf>,
}

impl PowerCut {
    pub(super) fn draw(rng: &SimRng) -> Self {
        Self {
            survivors_permille: *rng.pick(&[0, 1_000, 500, 900]),
            sector_bytes: *rng.pick(&SECTOR_BYTES),
            fill: *rng.pick(&[Fill::Zeros, Fill::Zeros, Fill::Random, Fill::Recycled]),
            rng: rng.clone(),
            last_write: None,
            lost: Losses::default(),
        }
    }

    fn account(&mut self, part: CrashPart<'_>, survives: bool) {
        let lost = u64::from(!survives);
        match part {
            CrashPart::Name(path) => {
                self.lost.name_count += lost;
                if !survives && self.lost.names.len() < NAMES_LISTED {
                    self.lost.names.push(path.to_owned());
                }
            }
            CrashPart::Length(path) | CrashPart::Growth(path) => {
                self.lost.lengths += lost;
                self.lost.touch(path, survives);
            }
            CrashPart::Sector { path, change, .. } => {
                self.lost.sectors += lost;
                self.lost.touch(path, survives);
                self.account_tear(change, survives);
            }
        }
    }

    fn account_tear(&mut self, change: u64, survives: bool) {
        let write = match &mut self.last_write {
            Some(write) if write.change == change => write,
            other => other.insert(LastWrite {
                change,
                kept: false,
                lost: false,
            }),
        };
        let was_torn = write.kept && write.lost;
        write.kept |= survives;
        write.lost |= !survives;
        if write.kept && write.lost && !was_torn {
            self.lost.torn_writes += 1;
        }
    }
}

impl Crash for PowerCut {
    fn sector_bytes(&self) -> u64 {
        self.sector_bytes
    }

    fn survives(&mut self, part: CrashPart<'_>) -> bool {
        let survives = self.rng.chance(self.survivors_permille);
        self.account(part, survives);
        survives
    }

    fn fill_lost(&mut self, path: &Path, bytes: &mut [u8], recycled: &[u8]) {
        self.lost.empty_growths += 1;
        self.lost.touch(path, false);
        match self.fill {
            Fill::Zeros => {}
            Fill::Random => self.rng.fill(bytes),
            Fill::Recycled if recycled.is_empty() => {}
            Fill::Recycled => {
                let sectors = recycled.len().div_ceil(512);
                let start = self.rng.index(sectors) * 512;
                let count = bytes.len().min(recycled.len() - start);
                bytes[..count].copy_from_slice(&recycled[start..start + count]);
            }
        }
    }
}

impl Losses {
    fn touch(&mut self, path: &Path, survives: bool) {
        if !survives && !self.files.contains(path) {
            self.files.insert(path.to_owned());
        }
    }

    pub(super) fn count_in(&self, counters: &mut DiskCounters) {
        let any = self.name_count + self.sectors + self.lengths > 0;
        counters.lossy_power_cuts += u64::from(any);
        counters.lost_names += self.name_count;
        counters.lost_sectors += self.sectors;
        counters.lost_lengths += self.lengths;
        counters.torn_writes += self.torn_writes;
        counters.empty_growths += self.empty_growths;
    }
}

impl fmt::Display for Losses {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name_count,
            sectors,
            lengths,
            torn_writes,
            empty_growths,
            ..
        } = self;
        write!(
            formatter,
            "lost {name_count} names, {sectors} sectors, {lengths} lengths, tore {torn_writes} \
             writes, left {empty_growths} growths empty"
        )?;
        for name in &self.names {
            write!(formatter, "; name {}", name.display())?;
        }
        for file in &self.files {
            write!(formatter, "; in {}", file.display())?;
        }
        Ok(())
    }
}
