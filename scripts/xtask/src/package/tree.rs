//! A folder that becomes a package. Its modes do not depend on the umask or on the source files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::Release;
use crate::command::output;

pub(super) struct Tree {
    root: PathBuf,
}

impl Tree {
    pub(super) fn create(root: PathBuf) -> Result<Self> {
        fs::create_dir_all(&root).with_context(|| format!("cannot create {}", root.display()))?;
        let tree = Self { root };
        tree.set_mode("", 0o755)?;
        Ok(tree)
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// Creates the folder `path` with its parents.
    pub(super) fn below(&self, path: impl AsRef<Path>) -> Result<Self> {
        let mut parts = path.as_ref().iter();
        parts.try_fold(Self::create(self.root.clone())?, |parent, part| {
            Self::create(parent.root.join(part))
        })
    }

    pub(super) fn set_mode(&self, path: impl AsRef<Path>, mode: u32) -> Result<()> {
        let permissions = Permissions::from_mode(mode);
        Ok(fs::set_permissions(self.root.join(path), permissions)?)
    }

    pub(super) fn write(&self, path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> Result<()> {
        let path = path.as_ref();
        self.below(path.parent().context("a file needs a name")?)?;
        fs::write(self.root.join(path), bytes)
            .with_context(|| format!("cannot write {}", path.display()))?;
        self.set_mode(path, 0o644)
    }

    /// Copies the file or folder `source` to `path`. Links are followed.
    pub(super) fn copy(&self, path: impl AsRef<Path>, source: impl AsRef<Path>) -> Result<()> {
        let (path, source) = (path.as_ref(), source.as_ref());
        if source.is_dir() {
            return files(source)?
                .iter()
                .try_for_each(|file| self.copy(path.join(file), source.join(file)));
        }
        let bytes = fs::read(source).with_context(|| format!("cannot read {}", source.display()));
        self.write(path, bytes?)
    }

    pub(super) fn copy_program(&self, path: &str, source: impl AsRef<Path>) -> Result<()> {
        self.copy(path, source)?;
        self.set_mode(path, 0o755)
    }

    /// Replaces the file `path`, or each file in that folder, with its `.gz`.
    pub(super) fn compress(&self, path: &str) -> Result<()> {
        let mut gzip = Command::new("gzip");
        gzip.args(["--best", "--no-name", "--recursive"]);
        output(gzip.arg(self.root.join(path))).map(drop)
    }

    /// A `tar` in this folder that records the release's time and `owner`, in a fixed order.
    pub(super) fn tar(&self, release: &Release, owner: u32) -> Command {
        let mut tar = Command::new("tar");
        tar.current_dir(&self.root)
            .env_remove("TAR_OPTIONS")
            .args(["--format=gnu", "--sort=name", "--numeric-owner"])
            .arg(format!("--mtime=@{}", release.time_seconds))
            .args([format!("--owner={owner}"), format!("--group={owner}")]);
        tar
    }

    /// Writes `members`, owned by root, to the compressed archive `file`.
    pub(super) fn pack(&self, release: &Release, file: &Path, members: &[&str]) -> Result<()> {
        let mut tar = self.tar(release, 0);
        tar.args([
            "--use-compress-program=gzip --no-name",
            "--create",
            "--file",
        ]);
        output(tar.arg(file).args(members)).map(drop)
    }
}

/// All files below `folder`, relative to it, sorted.
pub(super) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let entries = fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()));
    for entry in entries? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path())?.iter().map(|file| name.join(file)));
        } else {
            found.push(name);
        }
    }
    found.sort();
    Ok(found)
}
