//! Chooses which unsynced changes survive a power loss.
//!
//! Files and directories define what may be lost. A [`Crash`] picks, randomly or exhaustively.

use std::path::Path;

use kelp_seams::Rng;

/// The two sizes of a drive's atomic write unit.
pub(super) const SMALL_SECTOR_BYTES: u64 = 512;
pub(super) const LARGE_SECTOR_BYTES: u64 = 4096;

/// A part of a change that a power loss may drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPart<'a> {
    /// A create, rename or remove.
    Name(&'a Path),
    /// A length change: a truncation, an extension, or a write whose last bytes are lost.
    Length(&'a Path),
    /// The growth of a file by a write. Without it nothing past the old end survives.
    Growth(&'a Path),
    /// One sector of a write.
    Sector {
        /// The file.
        path: &'a Path,
        /// The write's change number.
        change: u64,
        /// The first byte in the file.
        offset: u64,
    },
}

/// Chooses what survives a power loss.
pub trait Crash {
    /// The atomic write unit, in bytes.
    fn sector_bytes(&self) -> u64 {
        SMALL_SECTOR_BYTES
    }

    /// Whether this part of a change reached the disk.
    fn survives(&mut self, part: CrashPart<'_>) -> bool;

    /// Fills `bytes` (initially zeros) where a file grew but the data was lost. `recycled` is the
    /// content of a removed file, whose blocks may be reused; it may be empty.
    fn fill_lost(&mut self, path: &Path, bytes: &mut [u8], recycled: &[u8]) {
        let _ = (path, bytes, recycled);
    }
}

/// A random crash; see `MemFs::crash_clone`.
pub(super) struct RandomCrash<'a> {
    rng: &'a dyn Rng,
    odds: u64,
    sector_bytes: u64,
    fill: Fill,
}

enum Fill {
    Zeros,
    Random,
    Recycled,
}

impl<'a> RandomCrash<'a> {
    pub(super) fn new(rng: &'a dyn Rng) -> Self {
        let odds = match rng.next_u64() % 4 {
            0 => 0,
            1 => 256,
            2 => 128,
            _ => 230,
        };
        let sector_bytes = if rng.next_u64().is_multiple_of(4) {
            LARGE_SECTOR_BYTES
        } else {
            SMALL_SECTOR_BYTES
        };
        let fill = match rng.next_u64() % 4 {
            0 => Fill::Random,
            1 => Fill::Recycled,
            _ => Fill::Zeros,
        };
        Self {
            rng,
            odds,
            sector_bytes,
            fill,
        }
    }
}

impl Crash for RandomCrash<'_> {
    fn sector_bytes(&self) -> u64 {
        self.sector_bytes
    }

    fn survives(&mut self, _part: CrashPart<'_>) -> bool {
        self.rng.next_u64() % 256 < self.odds
    }

    fn fill_lost(&mut self, _path: &Path, bytes: &mut [u8], recycled: &[u8]) {
        match self.fill {
            Fill::Zeros => {}
            Fill::Random => self.rng.fill(bytes),
            Fill::Recycled => {
                let count = bytes.len().min(recycled.len());
                bytes[..count].copy_from_slice(&recycled[..count]);
            }
        }
    }
}

/// Enumerates all outcomes of a power loss, from losing every change to keeping every change.
///
/// Later choices depend on earlier ones, so this walks a decision tree. A crash follows the current
/// path, and past its end chooses "lost".
#[derive(Debug, Default)]
pub struct EveryCrash {
    path: Vec<bool>,
    depth: usize,
}

impl EveryCrash {
    /// Starts at the first outcome.
    pub fn new() -> Self {
        Self::default()
    }

    /// Moves to the next outcome after a crash; false if there is none.
    pub fn advance(&mut self) -> bool {
        self.path.truncate(self.depth);
        self.depth = 0;
        while self.path.last() == Some(&true) {
            self.path.pop();
        }
        match self.path.last_mut() {
            Some(last) => {
                *last = true;
                true
            }
            None => false,
        }
    }
}

impl Crash for EveryCrash {
    fn survives(&mut self, _part: CrashPart<'_>) -> bool {
        if self.depth == self.path.len() {
            self.path.push(false);
        }
        self.depth += 1;
        self.path[self.depth - 1]
    }
}
