//! The QUARANTINE file: human-readable lines with a version and a checksum.

use std::io;
use std::path::Path;

use kelp_seams::WallMillis;

use crate::base::damage::{Damage, DamageKind, Quarantine};
use crate::base::error::OpenError;
use crate::disk::vfs::{Vfs, exists, read_small};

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
            let mut line = text.replace(char::is_control, " ");
            line.truncate(line.floor_char_boundary(bytes_max));
            line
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
        let (path, time) = (path.display(), self.found_at.get());
        let text = format!(
            "{HEAD}\nreason {kind}\nfile {path}\noffset {offset}\ntime {time}\nfault {fault}\n"
        );
        let check = crc32fast::hash(text.as_bytes());
        format!("{text}check {check:08x}\n").into_bytes()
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
        if !exists(vfs, &path)? {
            return Ok(());
        }
        let file = vfs.open_to_read(&path);
        let bytes = file.and_then(|file| read_small(&*file, BYTES_MAX + 1));
        let quarantine = bytes.ok().and_then(|bytes| Self::decode(&bytes));
        Err(OpenError::Quarantined {
            directory: directory.to_owned(),
            quarantine: quarantine.map(Box::new),
        })
    }
}
