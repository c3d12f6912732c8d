//! Writes output to a user-supplied path: a file, link, pipe or device.
//!
//! A regular file is replaced atomically: output goes to `FILE.part`, which is renamed when
//! complete. Links, owner and mode are preserved, and a new file is private. Output to a pipe, a device or an open descriptor
//! (`/dev/stdout`, `>(program)`) is streamed.
#![expect(
    clippy::disallowed_methods,
    reason = "the command line's access to local files, as `files`"
)]

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, BufWriter, Seek as _, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::system;

/// The longest chain of symbolic links to follow, as in Linux.
const LINKS_MAX: usize = 40;

/// The mode of a new file. It has all values, as a data directory and a backup do.
const PRIVATE: u32 = 0o600;

/// The target of a path, after following links.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum OutputPath {
    /// Standard output, by whatever name.
    StandardOutput,
    /// A pipe, a device or another open descriptor.
    Stream(PathBuf),
    /// A regular file, or nothing yet.
    File(PathBuf),
}

impl OutputPath {
    /// Follows the links of `path`, also one to a file that is not there yet.
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        let mut path = path.to_owned();
        for _ in 0..LINKS_MAX {
            let name = path.file_name().ok_or(io::ErrorKind::IsADirectory)?;
            let parent = path.parent().filter(|path| !path.as_os_str().is_empty());
            let folder = fs::canonicalize(parent.unwrap_or(Path::new(".")))?;
            let found = folder.join(name);
            // Do not resolve a descriptor further: its target may be unnamed or deleted.
            if let Some(owner) = system::descriptors_in(&folder) {
                return Ok(if owner == std::process::id() && name == "1" {
                    Self::StandardOutput
                } else {
                    Self::Stream(found)
                });
            }
            path = match fs::symlink_metadata(&found) {
                Ok(existing) if existing.is_symlink() => folder.join(fs::read_link(&found)?),
                Ok(existing) if existing.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
                Ok(existing) if !existing.is_file() => return Ok(Self::Stream(found)),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(_) | Err(_) => return Ok(Self::File(found)),
            };
        }
        Err(Errno::LOOP.into())
    }
}

/// Where output goes.
#[derive(Debug)]
pub(crate) enum Destination {
    StandardOutput,
    /// A pipe, device or descriptor.
    Stream {
        path: PathBuf,
        output: File,
    },
    /// A regular file.
    File(StagedFile),
}

impl Destination {
    /// With `resumes`, appends to the staged file of an earlier attempt. Opening a pipe blocks until
    /// it has a reader.
    pub(crate) fn open(resolved: OutputPath, resumes: bool) -> io::Result<Self> {
        match resolved {
            OutputPath::StandardOutput => Ok(Self::StandardOutput),
            OutputPath::Stream(path) => {
                // Append to a file behind a descriptor, which may already have output.
                let is_file = fs::metadata(&path)?.is_file();
                let output = OpenOptions::new().write(true).append(is_file).open(&path)?;
                Ok(Self::Stream { path, output })
            }
            OutputPath::File(path) => StagedFile::open(path, resumes).map(Self::File),
        }
    }

    /// A buffered writer.
    pub(crate) fn writer(&self) -> Box<dyn Write + '_> {
        match self {
            Self::StandardOutput => Box::new(BufWriter::new(kelp_command::terminal::Output)),
            Self::Stream { output, .. } => Box::new(BufWriter::new(output)),
            Self::File(staged) => Box::new(BufWriter::new(&staged.output)),
        }
    }
}

/// Output staged next to its target, or in the temp directory if that folder is not writable.
#[derive(Debug)]
pub(crate) struct StagedFile {
    part: PathBuf,
    file: PathBuf,
    output: File,
    is_beside: bool,
    /// What an earlier attempt has left in it.
    resumed_bytes: u64,
}

impl StagedFile {
    /// The staging path for `file`.
    pub(crate) fn part_of(file: &Path) -> PathBuf {
        let mut name = file.as_os_str().to_owned();
        name.push(".part");
        name.into()
    }

    fn open(file: PathBuf, resumes: bool) -> io::Result<Self> {
        let part = Self::part_of(&file);
        let mut options = OpenOptions::new();
        options.create(true).mode(PRIVATE);
        if resumes {
            options.append(true);
        } else {
            options.write(true).truncate(true);
        }
        let output = match options.open(&part) {
            Err(error) if !resumes && is_read_only(&error) && is_writable(&file) => {
                return Self::open_elsewhere(file);
            }
            opened => opened?,
        };
        if let Ok(existing) = fs::metadata(&file) {
            // The staged file must be as protected as the target. If `fchown` fails, `complete`
            // overwrites in place to preserve the owner.
            drop(fchown(&output, Some(existing.uid()), Some(existing.gid())));
            output.set_permissions(PermissionsExt::from_mode(existing.mode()))?;
        } else if output.metadata()?.mode() & 0o077 != 0 {
            // An older part file keeps its mode. A file system without modes refuses the change.
            drop(output.set_permissions(PermissionsExt::from_mode(PRIVATE)));
        }
        Ok(Self {
            resumed_bytes: output.metadata()?.len(),
            part,
            file,
            output,
            is_beside: true,
        })
    }

    /// Stages in the temp directory, for a writable file in a read-only folder (a bind mount).
    fn open_elsewhere(file: PathBuf) -> io::Result<Self> {
        let name = format!("kelp-export-{}.part", std::process::id());
        let part = std::env::temp_dir().join(name);
        let mut options = OpenOptions::new();
        let output = options
            .write(true)
            .create_new(true)
            .mode(PRIVATE)
            .open(&part)?;
        Ok(Self {
            part,
            file,
            output,
            is_beside: false,
            resumed_bytes: 0,
        })
    }

    /// Whether it is next to its target. One in the temp directory cannot be resumed.
    pub(crate) fn is_beside(&self) -> bool {
        self.is_beside
    }

    /// Removes the staged file.
    pub(crate) fn discard(&self) {
        // A leftover is harmless.
        drop(fs::remove_file(&self.part));
    }

    /// Removes what was written since it was opened.
    pub(crate) fn rewind(&self) -> io::Result<()> {
        self.output.set_len(self.resumed_bytes)?;
        let start = SeekFrom::Start(self.resumed_bytes);
        (&self.output).seek(start).map(drop)
    }

    /// The staged file.
    pub(crate) fn part(&self) -> &Path {
        &self.part
    }

    /// The target file.
    pub(crate) fn file(&self) -> &Path {
        &self.file
    }

    /// Durably replaces the target. After an error the staged file still has all the output.
    ///
    /// If a rename is not possible (a bind mount, a hard link, an owner that this user cannot set),
    /// the target is overwritten in place, which is not atomic.
    pub(crate) fn complete(&self) -> io::Result<()> {
        self.output.sync_all()?;
        let is_replaced = match fs::metadata(&self.file) {
            Ok(existing) if can_replace(&self.output.metadata()?, &existing) => {
                fs::rename(&self.part, &self.file).is_ok()
            }
            Ok(_) => false,
            Err(_) => {
                fs::rename(&self.part, &self.file)?;
                true
            }
        };
        if is_replaced {
            return kelp_command::files::sync_directory_of(&self.file);
        }
        self.overwrite()?;
        fs::remove_file(&self.part)
    }

    fn overwrite(&self) -> io::Result<()> {
        let mut part = File::open(&self.part)?;
        let length = part.metadata()?.len();
        let file = OpenOptions::new().write(true).open(&self.file)?;
        // Detect a full disk before overwriting anything.
        system::reserve(&file, length)?;
        io::copy(&mut part, &mut &file)?;
        file.set_len(length)?;
        file.sync_all()
    }
}

/// Whether the error means that the folder is not writable.
fn is_read_only(error: &io::Error) -> bool {
    let kinds = [
        io::ErrorKind::PermissionDenied,
        io::ErrorKind::ReadOnlyFilesystem,
    ];
    kinds.contains(&error.kind())
}

fn is_writable(file: &Path) -> bool {
    OpenOptions::new().write(true).open(file).is_ok()
}

/// Whether a rename would preserve owner, group and mode, and break no hard link.
fn can_replace(part: &Metadata, existing: &Metadata) -> bool {
    let identity = |data: &Metadata| (data.uid(), data.gid(), data.mode());
    identity(part) == identity(existing) && existing.nlink() == 1
}

#[cfg(test)]
mod tests;
