//! A store in a directory. A file is written under another name, synced and renamed.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::Rng;
use kelp_storage::Vfs;

use super::{Fill, Object, PART_SUFFIX, Store, parts};
use crate::error::{RepositoryError, Result};
use crate::repository::FOLDERS;

const PART_BYTES: usize = 1 << 20;

pub(crate) struct Directory {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) path: PathBuf,
    /// Why `path` must not be created, if it must not.
    pub(crate) near_miss: Option<&'static str>,
}

impl Directory {
    fn names(&self, path: &Path) -> Result<Vec<String>> {
        Ok(if_present(self.vfs.list(path), path)?.unwrap_or_default())
    }

    fn write_part(&self, part: &Path, length: u64, fill: Fill<'_>) -> Result<()> {
        let output = self.vfs.create(part).map_err(at(part))?;
        let (mut buffer, mut offset) = (Vec::new(), 0);
        for count in parts(length, PART_BYTES) {
            buffer.clear();
            fill(&mut buffer, count)?;
            output.write_at(&buffer, offset).map_err(at(part))?;
            offset += count as u64;
        }
        output.sync_all().map_err(at(part))
    }
}

impl Store for Directory {
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>> {
        let (folder, mut objects) = (self.path.join(folder), Vec::new());
        for name in self
            .names(&folder)?
            .into_iter()
            .filter(|name| **name > *after)
        {
            let path = folder.join(&name);
            let length = self.vfs.open_to_read(&path).and_then(|file| file.len());
            objects.extend(if_present(length, &path)?.map(|bytes| Object { name, bytes }));
        }
        Ok(objects)
    }

    fn read(&self, name: &str, offset: u64, bytes_max: usize) -> Result<Option<Bytes>> {
        let path = self.path.join(name);
        let read = self.vfs.open_to_read(&path).and_then(|file| {
            let left = usize::try_from(file.len()?.saturating_sub(offset));
            let mut bytes = vec![0; left.map_or(bytes_max, |left| left.min(bytes_max))];
            let count = file.read_at(&mut bytes, offset)?;
            bytes.truncate(count);
            Ok(bytes.into())
        });
        if_present(read, &path)
    }

    fn write(&self, name: &str, length: u64, fill: Fill<'_>) -> Result<()> {
        let path = self.path.join(name);
        let folder = path.parent().unwrap_or(&self.path);
        if !self.vfs.exists(folder).map_err(at(folder))? {
            if let Some(cause) = self.near_miss
                && !self.vfs.exists(&self.path).map_err(at(&self.path))?
            {
                return Err(RepositoryError::Configuration(cause.to_owned()));
            }
            self.vfs.create_dir_all(folder).map_err(at(folder))?;
            let above = folder
                .parent()
                .filter(|_| folder != self.path)
                .unwrap_or(&self.path);
            self.vfs.sync_dir(above).map_err(at(above))?;
        }
        // Another backup may be writing the same table.
        let part = format!("{name}.{:016x}{PART_SUFFIX}", self.rng.next_u64());
        let part = self.path.join(part);
        let written = self.write_part(&part, length, fill);
        let renamed = written.and_then(|()| self.vfs.rename(&part, &path).map_err(at(&path)));
        if renamed.is_err()
            // It may have filled the disk.
            && let Err(error) = if_present(self.vfs.remove(&part), &part)
        {
            tracing::warn!(%error, "a partial file stays");
        }
        renamed.and_then(|()| self.vfs.sync_dir(folder).map_err(at(folder)))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let path = self.path.join(name);
        if if_present(self.vfs.remove(&path), &path)?.is_none() {
            return Ok(());
        }
        // The list of a generation must be gone for good before its tables are.
        let folder = path.parent().unwrap_or(&self.path);
        self.vfs.sync_dir(folder).map_err(at(folder))
    }

    fn check_unused(&self) -> Result<()> {
        let names = self.names(&self.path)?;
        // A volume's root has this folder.
        let is_own = |name: &String| {
            name.ends_with(PART_SUFFIX) || name == "lost+found" || FOLDERS.contains(&name.as_str())
        };
        let holds = if names.iter().any(|name| name == "BACKUP") {
            "a single backup, which has no generations"
        } else if !names.iter().all(is_own) {
            "other files"
        } else {
            return Ok(());
        };
        let text = format!("{} holds {holds}", self.path.display());
        Err(RepositoryError::Refused(text))
    }
}

fn if_present<T>(result: io::Result<T>, path: &Path) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(at(path)),
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> RepositoryError {
    move |error| RepositoryError::Refused(format!("{}: {error}", path.display()))
}
