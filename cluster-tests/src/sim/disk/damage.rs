//! Silent corruption of durable bytes on a simulated disk.

mod last_entries;

use std::fmt;
use std::path::{Path, PathBuf};

use kelp_storage::testing::MemFs;

use super::power::SECTOR_BYTES;
use crate::sim::SimRng;

/// A kind of corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// One bit is flipped.
    BitFlip,
    /// One sector reads as zeros.
    ZeroSector,
    /// One sector has an earlier content again: the drive acknowledged a write and never did it.
    StaleSector,
    /// One sector's content was written over another one, and is missing where it belongs.
    Misdirected,
}

/// The type of a database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileClass {
    /// The write-ahead log: entries and votes.
    Wal,
    /// Sorted tables: flushed state.
    Table,
    /// The manifests and CURRENT.
    Manifest,
    /// HARDSTATE.
    HardState,
    /// Everything else, such as the identity.
    Other,
}

impl FileClass {
    /// The class of a file by its name.
    pub(crate) fn of(path: &Path) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.ends_with(".wal") {
            Self::Wal
        } else if name.ends_with(".sst") {
            Self::Table
        } else if name.starts_with("MANIFEST") || name == "CURRENT" {
            Self::Manifest
        } else if name == "HARDSTATE" {
            Self::HardState
        } else {
            Self::Other
        }
    }
}

/// The files that may be corrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DamageTarget {
    /// Those of one class.
    Class(FileClass),
    /// Log files where damage cannot look like a torn tail: all but the two newest, which are the
    /// active one and possibly a preallocated one.
    ClosedLog,
    /// The last synced entries, if no later write is in flight and no durable frame proves that
    /// they were synced. The damage is always a bit flip.
    LastEntries,
    /// All of them.
    #[cfg(test)]
    Any,
}

/// Damage that was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DamageDone {
    /// The kind of corruption.
    pub(crate) damage: Damage,
    /// The file.
    pub(crate) path: PathBuf,
    /// The first byte that may be bad.
    pub(crate) offset: u64,
    /// The length of the affected range.
    pub(crate) bytes: u64,
    /// The file and offset where a misdirected sector should have been written.
    pub(crate) missing_at: Option<(PathBuf, u64)>,
}

impl fmt::Display for DamageDone {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:?} at {}:{} of {} bytes",
            self.damage,
            self.path.display(),
            self.offset,
            self.bytes
        )?;
        match &self.missing_at {
            Some((path, offset)) => {
                write!(formatter, ", missing at {}:{offset}", path.display())
            }
            None => Ok(()),
        }
    }
}

impl DamageTarget {
    fn covers(self, path: &Path) -> bool {
        match self {
            #[cfg(test)]
            Self::Any => true,
            Self::Class(class) => FileClass::of(path) == class,
            Self::ClosedLog | Self::LastEntries => FileClass::of(path) == FileClass::Wal,
        }
    }
}

/// How many sectors of a file are tried before another file is.
const ATTEMPTS: usize = 16;

/// Does `damage` somewhere, if there is a place for it.
pub(super) fn attempt(
    memory: &MemFs,
    rng: &SimRng,
    damage: Damage,
    target: DamageTarget,
) -> Option<DamageDone> {
    let files = memory.files().into_iter().map(|(path, _)| path);
    let mut paths: Vec<PathBuf> = files.filter(|path| target.covers(path)).collect();
    if target == DamageTarget::LastEntries {
        return last_entries::flip(memory, rng, &paths);
    }
    let in_order = paths.clone();
    if target == DamageTarget::ClosedLog {
        paths.truncate(paths.len().saturating_sub(2));
    }
    rng.shuffle(&mut paths);
    paths.into_iter().find_map(|path| {
        let mut victim = Victim::open(memory, rng, *rng.pick(&SECTOR_BYTES), path)?;
        if target == DamageTarget::ClosedLog {
            let next = in_order.iter().find(|path| **path > victim.path)?;
            victim.bytes.truncate(sealed_bytes(memory, next)?);
        } else if FileClass::of(&victim.path) == FileClass::Wal {
            let witnessed = witnessed_bytes(&victim.bytes);
            victim.bytes.truncate(witnessed);
        }
        let done = match damage {
            Damage::BitFlip => victim.flip_bit(),
            Damage::ZeroSector => victim.zero_sector(),
            Damage::StaleSector => victim.bring_back_sector(),
            Damage::Misdirected => victim.misdirect_sector(),
        };
        done.map(|place| DamageDone {
            damage,
            path: victim.path,
            offset: long(place.offset),
            bytes: long(place.bytes),
            missing_at: place.missing_at,
        })
    })
}

/// The length of the log file before `next` up to the end of its seal, from the header of `next`
/// (docs/formats/wal.md). The remains of a witness may follow, but are never read.
fn sealed_bytes(memory: &MemFs, next: &Path) -> Option<usize> {
    let header = memory.durable_bytes(next).ok()?;
    let length = header.get(40..48)?.try_into().ok()?;
    usize::try_from(u64::from_le_bytes(length)).ok()
}

/// The length of the prefix that "synced up to" in the frame headers proves durable
/// (docs/formats/wal.md). The witness of the last sync is not synced itself, so after a power cut
/// damage there looks like a torn write. Random damage must avoid that part.
fn witnessed_bytes(bytes: &[u8]) -> usize {
    const MAGIC: &[u8] = b"KFRM";
    const SYNCED_UPTO: std::ops::Range<usize> = 24..32;
    let frames = (0..bytes.len()).step_by(8).map(|start| &bytes[start..]);
    let proofs = frames
        .filter(|frame| frame.starts_with(MAGIC))
        .filter_map(|frame| {
            let offset = frame.get(SYNCED_UPTO)?.try_into().ok()?;
            usize::try_from(u64::from_le_bytes(offset)).ok()
        });
    proofs
        .filter(|offset| *offset <= bytes.len())
        .max()
        // A file without frames is not a log file.
        .unwrap_or(bytes.len())
}

/// A file to be damaged, and its durable bytes.
struct Victim<'a> {
    memory: &'a MemFs,
    rng: &'a SimRng,
    sector_bytes: u64,
    path: PathBuf,
    bytes: Vec<u8>,
}

struct Place {
    offset: usize,
    bytes: usize,
    missing_at: Option<(PathBuf, u64)>,
}

impl Place {
    fn new(offset: usize, bytes: usize) -> Self {
        Self {
            offset,
            bytes,
            missing_at: None,
        }
    }
}

/// How often a misdirected sector comes from another file of the same kind, if there is one.
const FROM_ELSEWHERE_PERMILLE: u64 = 500;

impl<'a> Victim<'a> {
    fn open(memory: &'a MemFs, rng: &'a SimRng, sector_bytes: u64, path: PathBuf) -> Option<Self> {
        let bytes = memory.durable_bytes(&path).ok()?;
        Some(Self {
            memory,
            rng,
            sector_bytes,
            path,
            bytes,
        })
    }

    fn flip_bit(&self) -> Option<Place> {
        self.sectors().find_map(|(offset, sector)| {
            let offset = offset + self.rng.index(sector.len());
            let flipped = self.bytes[offset] ^ (1 << self.rng.below(8));
            self.put(offset, &[flipped]).then(|| Place::new(offset, 1))
        })
    }

    fn zero_sector(&self) -> Option<Place> {
        self.sectors().find_map(|(offset, sector)| {
            let zeros = vec![0; sector.len()];
            self.put(offset, &zeros)
                .then(|| Place::new(offset, sector.len()))
        })
    }

    fn bring_back_sector(&self) -> Option<Place> {
        let mut versions = self.earlier();
        self.rng.shuffle(&mut versions);
        let mut tried = versions.iter().take(ATTEMPTS);
        tried.find_map(|(offset, earlier)| {
            self.put(*offset, earlier)
                .then(|| Place::new(*offset, earlier.len()))
        })
    }

    fn misdirect_sector(&self) -> Option<Place> {
        let elsewhere = self.rng.chance(FROM_ELSEWHERE_PERMILLE);
        let place = elsewhere.then(|| self.misdirect_from_elsewhere());
        place.flatten().or_else(|| self.misdirect_within())
    }

    /// The sector belongs to another place of the same file.
    fn misdirect_within(&self) -> Option<Place> {
        let sectors: Vec<_> = self.full_sectors().collect();
        let mut pairs = sectors.iter().zip(sectors.iter().skip(1));
        pairs.find_map(|((from, _), (to, over))| self.move_sector(self, *from, *to, over))
    }

    /// Uses the same offset in another file of the same class, so only file identity reveals it.
    fn misdirect_from_elsewhere(&self) -> Option<Place> {
        let class = FileClass::of(&self.path);
        let files = self.memory.files().into_iter().map(|(path, _)| path);
        let others = files.filter(|path| FileClass::of(path) == class && *path != self.path);
        let mut others: Vec<PathBuf> = others.collect();
        self.rng.shuffle(&mut others);
        others.into_iter().find_map(|path| {
            let other = Self::open(self.memory, self.rng, self.sector_bytes, path)?;
            let mut sectors = self.full_sectors();
            sectors.find_map(|(place, over)| self.move_sector(&other, place, place, over))
        })
    }

    /// Copies the sector at `from` in `source` to `to`, which holds `over`, and reverts the source.
    fn move_sector(
        &self,
        source: &Victim<'_>,
        from: usize,
        to: usize,
        over: &[u8],
    ) -> Option<Place> {
        let sector = source.bytes.get(from..from + over.len())?;
        let is_empty = sector.iter().all(|byte| *byte == 0);
        if is_empty || sector == over || !self.put(to, sector) {
            return None;
        }
        let versions = source.earlier();
        let earlier = versions.iter().rfind(|(offset, _)| *offset == from);
        let zeros = vec![0; sector.len()];
        if !source.put(from, earlier.map_or(&zeros, |(_, bytes)| bytes)) {
            self.put(to, over);
            return None;
        }
        Some(Place {
            missing_at: Some((source.path.clone(), long(from))),
            ..Place::new(to, sector.len())
        })
    }

    fn full_sectors(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let sectors = self.sectors();
        sectors.filter(|(_, sector)| long(sector.len()) == self.sector_bytes)
    }

    /// A random sample of the non-zero sectors.
    fn sectors(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let size = size(self.sector_bytes);
        let count = self.bytes.len().div_ceil(size);
        let mut order: Vec<usize> = (0..count).collect();
        self.rng.shuffle(&mut order);
        let sectors = order.into_iter().map(move |number| {
            let start = number * size;
            let end = (start + size).min(self.bytes.len());
            (start, &self.bytes[start..end])
        });
        sectors
            .filter(|(_, sector)| sector.iter().any(|byte| *byte != 0))
            .take(ATTEMPTS)
    }

    /// Earlier contents of sectors, where they differ from those of now, oldest first.
    fn earlier(&self) -> Vec<(usize, Vec<u8>)> {
        let versions = self.memory.earlier_sectors(&self.path).unwrap_or_default();
        let mut pieces = Vec::new();
        for (offset, bytes) in versions {
            let mut start = size(offset);
            for piece in bytes.chunks(size(self.sector_bytes)) {
                let now = self.bytes.get(start..start + piece.len());
                if now.is_some_and(|now| now != piece) {
                    pieces.push((start, piece.to_vec()));
                }
                start += piece.len();
            }
        }
        pieces
    }

    fn put(&self, offset: usize, bytes: &[u8]) -> bool {
        let done = self
            .memory
            .overwrite_durable(&self.path, long(offset), bytes);
        done.unwrap_or(false)
    }
}

pub(super) fn long(length: usize) -> u64 {
    u64::try_from(length).expect("a length fits 64 bits")
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).expect("files in memory are smaller than the address space")
}
