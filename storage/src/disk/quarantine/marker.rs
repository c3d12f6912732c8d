//! The QUARANTINE file: human-readable lines with a version and a checksum.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use kelp_seams::WallMillis;

use crate::base::codec::{index, long};
use crate::base::damage::{Damage, DamageKind, Quarantine};
use crate::base::error::OpenError;
use crate::disk::vfs::{Vfs, read_full};

pub(super) const FILE_NAME: &str = "QUARANTINE";

/// The first line, with the version.
const HEAD: &str = "KELP QUARANTINE 1";

/// The longest text of a fault: a sentence with some numbers.
const FAULT_BYTES_MAX: usize = 1024;
/// The longest name of a file, as file systems have it.
const NAME_BYTES_MAX: usize = 255;
/// The longest marker: both texts plus the fixed fields.
const BYTES_MAX: usize = FAULT_BYTES_MAX + NAME_BYTES_MAX + 512;

impl Quarantine {
    /// Creates a marker. Reduces the path to its file name, and texts to one bounded line.
    pub fn new(damage: &Damage, found_at: WallMillis) -> Self {
        let plain = |text: &str, bytes_max| {
            let one_line = text.chars().map(|character| {
                if character.is_control() {
                    ' '
                } else {
                    character
                }
            });
            let mut short = String::new();
            for character in one_line {
                if short.len() + character.len_utf8() > bytes_max {
                    break;
                }
                short.push(character);
            }
            short
        };
        Self {
            damage: Damage {
                path: plain(&damage.file_name(), NAME_BYTES_MAX).into(),
                fault: plain(&damage.fault, FAULT_BYTES_MAX),
                ..damage.clone()
            },
            found_at,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let Damage {
            kind,
            path,
            offset,
            fault,
        } = &self.damage;
        let mut text = format!("{HEAD}\nreason {kind}\nfile {}\n", path.display());
        let when = self.found_at.get();
        let rest = write!(text, "offset {offset}\ntime {when}\nfault {fault}\n");
        rest.expect("a text takes what is written to it");
        let check = crc32fast::hash(text.as_bytes());
        let last = writeln!(text, "check {check:08x}");
        last.expect("a text takes what is written to it");
        text.into_bytes()
    }

    /// None for anything but what this version writes.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > BYTES_MAX {
            return None;
        }
        let text = std::str::from_utf8(bytes).ok()?;
        let mut lines = text.strip_suffix('\n')?.split('\n');
        if lines.next()? != HEAD {
            return None;
        }
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        let kind = DamageKind::from_label(field("reason")?)?;
        let path = field("file")?.into();
        let offset = field("offset")?.parse().ok()?;
        let found_at = WallMillis::new(field("time")?.parse().ok()?);
        let fault = field("fault")?.to_owned();
        let damage = Damage {
            kind,
            path,
            offset,
            fault,
        };
        let found = Self { damage, found_at };
        // The encoding is canonical, so this verifies both the checksum and the end of the file.
        (found.encode() == bytes).then_some(found)
    }

    /// Writes the marker durably, unless one exists. A partly written marker also blocks opens.
    pub(crate) fn store(&self, vfs: &dyn Vfs, directory: &Path) -> io::Result<()> {
        let file = match vfs.create(&directory.join(FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            other => other?,
        };
        // Sync the directory first: the file's existence blocks the next open, not its content.
        let named = vfs.sync_dir(directory);
        file.write_at(&self.encode(), 0)?;
        file.sync_all()?;
        named
    }

    /// Removes the marker durably. The directory must no longer hold suspect data.
    pub(crate) fn lift(vfs: &dyn Vfs, directory: &Path) -> io::Result<()> {
        vfs.remove(&directory.join(FILE_NAME))?;
        vfs.sync_dir(directory)
    }

    /// Fails if the directory has a marker, whatever its content.
    ///
    /// # Errors
    /// [`OpenError::Quarantined`] if the marker exists, [`OpenError::Io`] if the check fails.
    pub fn refuse(vfs: &dyn Vfs, directory: &Path) -> Result<(), OpenError> {
        let path = directory.join(FILE_NAME);
        let found = vfs
            .exists(&path)
            .map_err(OpenError::io("look for", &path))?;
        if !found {
            return Ok(());
        }
        let quarantine = read(vfs, &path)
            .ok()
            .and_then(|bytes| Self::decode(&bytes))
            .map(Box::new);
        Err(OpenError::Quarantined {
            directory: directory.to_owned(),
            quarantine,
        })
    }
}

fn read(vfs: &dyn Vfs, path: &Path) -> io::Result<Vec<u8>> {
    let file = vfs.open_to_read(path)?;
    let length = file.len()?.min(long(BYTES_MAX + 1));
    let mut bytes = vec![0; index(length)];
    let count = read_full(&*file, &mut bytes, 0)?;
    bytes.truncate(count);
    Ok(bytes)
}
