//! The private directory into which an undo restores. It holds all values, and the users.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use indicatif::HumanBytes;
use kelp_command::failure::plain;
use kelp_command::{Failure, files, terminal};
use kelp_storage::Backup;
use kelp_storage::seams::{RealFs, Vfs as _};

const PREFIX: &str = "kelp-undo-";
/// Locked while its process lives.
const LOCK: &str = "LOCK";

/// Far more undos than run at once on a host.
const NAMES_MAX: u32 = 1_000;
/// After a signal the restore still runs, and may add a file while the others are removed.
const REMOVALS_MAX: usize = 10;
/// Needed beside the tables and a quarter of their size, for the replay of the archive.
const SPARE_BYTES: u64 = 64 << 20;

pub(super) struct Scratch {
    path: PathBuf,
    _lock: Option<File>,
}

impl Scratch {
    /// Also removes what killed processes of this user have left in `parent`.
    pub(super) fn create(parent: &Path) -> Result<Self, Failure> {
        let created = remove_abandoned(parent).and_then(|()| Self::create_in(parent));
        created.map_err(|error| {
            Failure::unusable(parent, plain(&error)).hint("name another directory with --scratch")
        })
    }

    fn create_in(parent: &Path) -> io::Result<Self> {
        for number in 0..NAMES_MAX {
            let path = parent.join(format!("{PREFIX}{number}"));
            match files::create_new_directory(&path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => {
                    let lock = created.and_then(|()| files::lock(&path.join(LOCK)))?;
                    return Ok(Self { path, _lock: lock });
                }
            }
        }
        Err(io::ErrorKind::AlreadyExists.into())
    }

    /// Where the database is.
    pub(super) fn data(&self) -> PathBuf {
        self.path.join("data")
    }

    pub(super) fn check_space(&self, backup: &Backup) -> Result<(), Failure> {
        let tables: u64 = backup.files().iter().flatten().map(|own| own.bytes).sum();
        let needed = tables + tables / 4 + SPARE_BYTES;
        match RealFs.free_space(&self.path) {
            Ok(free) if free < needed => Err(self.explain(Failure::refused(format!(
                "the restore needs about {} of disk space, and {} are free",
                HumanBytes(needed),
                HumanBytes(free)
            )))),
            _ => Ok(()),
        }
    }

    /// The disk may be the cause, also if the engine has removed the table that did not fit.
    pub(super) fn explain(&self, failure: Failure) -> Failure {
        let parent = self.path.parent().unwrap_or(&self.path).display();
        failure.hint(format!(
            "--scratch names another disk than that of {parent}"
        ))
    }

    /// Removes the database.
    pub(super) fn clear(&self) -> Result<(), Failure> {
        files::remove_directory(&self.data()).map_err(|error| {
            Failure::refused(format!("{}: {}", self.data().display(), plain(&error)))
        })
    }

    /// Removes all, or says what is left.
    pub(super) fn remove(&self) {
        if !(0..REMOVALS_MAX).any(|_| files::remove_directory(&self.path).is_ok()) {
            let path = self.path.display();
            terminal::message(format!("remove {path}: it holds a copy of the data"));
        }
    }
}

fn remove_abandoned(parent: &Path) -> io::Result<()> {
    for name in files::list(parent)? {
        let (number, path) = (name.strip_prefix(PREFIX), parent.join(&name));
        if number.is_some_and(|own| own.parse::<u32>().is_ok())
            && files::is_owned(&path)
            && files::exists(&path.join(LOCK))
            && let Ok(Some(_lock)) = files::lock(&path.join(LOCK))
        {
            // Another undo may be removing it too.
            drop(files::remove_directory(&path));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directory_of_an_undo_that_has_exited_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let parent = parent.path();
        files::create_directory(&parent.join("kelp-undo-notes")).unwrap();
        let [killed, running] = [(); 2].map(|()| Scratch::create(parent).unwrap());
        assert!(files::is_private(&running.path).unwrap());
        files::create_directory(&killed.data()).unwrap();
        files::create_directory(&running.data()).unwrap();
        drop(killed);
        let next = Scratch::create(parent).unwrap();
        assert!(files::exists(&running.data()) && !files::exists(&next.data()));
        next.remove();
        running.remove();
        assert_eq!(files::list(parent).unwrap(), ["kelp-undo-notes"]);
    }
}
