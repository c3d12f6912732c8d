//! A store in a directory. A file is written under another name, synced and renamed.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::Rng;
use kelp_storage::seams::Vfs;

use super::threads::BlockingStore;
use super::{Change, Object, PART_SUFFIX};
use crate::error::{RepositoryError, Result};
use crate::repository::{FOLDERS, IDLE, OWNER};
use crate::shard::is_shard_folder;

pub(crate) struct Directory {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) path: PathBuf,
}

impl Directory {
    fn names(&self, path: &Path) -> Result<Vec<String>> {
        Ok(if_present(self.vfs.list(path), path)?.unwrap_or_default())
    }

    /// Creates the file that will become `name`, and returns its name.
    fn begin(&self, name: &str) -> Result<String> {
        let path = self.path.join(name);
        let folder = path.parent().unwrap_or(&self.path);
        if !self.vfs.exists(folder).map_err(at(folder))? {
            self.vfs.create_dir_all(folder).map_err(at(folder))?;
            let above = folder.parent().filter(|_| folder != self.path);
            let above = above.unwrap_or(&self.path);
            self.vfs.sync_dir(above).map_err(at(above))?;
        }
        // Another backup may be writing the same table.
        let part = format!("{name}.{:016x}{PART_SUFFIX}", self.rng.next_u64());
        let path = self.path.join(&part);
        self.vfs.create(&path).map_err(at(&path))?;
        Ok(part)
    }

    /// Each part is synced, because a file that is opened again may miss an earlier error.
    fn write_part(&self, part: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        let path = self.path.join(part);
        let file = self.vfs.open(&path).map_err(at(&path))?;
        let written = file.write_at(bytes, offset).and_then(|()| file.sync_all());
        written.map_err(at(&path))
    }

    fn finish(&self, name: &str, part: &str, replaces: bool) -> Result<()> {
        let (path, from) = (self.path.join(name), self.path.join(part));
        match (!replaces).then(|| self.vfs.hard_link(&from, &path)) {
            Some(Ok(())) => return self.remove(part),
            Some(Err(error)) if error.kind() == ErrorKind::AlreadyExists => {
                return self.remove(part);
            }
            // Some file systems have no links.
            _ => self.vfs.rename(&from, &path).map_err(at(&path))?,
        }
        let folder = path.parent().unwrap_or(&self.path);
        self.vfs.sync_dir(folder).map_err(at(folder))
    }

    fn put(&self, name: &str, bytes: &[u8], replaces: bool) -> Result<()> {
        let part = self.begin(name)?;
        let written = self.write_part(&part, 0, bytes);
        let finished = written.and_then(|()| self.finish(name, &part, replaces));
        // It may have filled the disk.
        if finished.is_err()
            && let Err(error) = self.remove(&part)
        {
            tracing::warn!(%error, "a partial file stays");
        }
        finished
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
}

impl BlockingStore for Directory {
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

    fn change(&self, name: &str, change: Change) -> Result<String> {
        match change {
            Change::BeginUpload => return self.begin(name),
            Change::Put(bytes) => self.put(name, &bytes, true),
            Change::PutIfAbsent(bytes) => self.put(name, &bytes, false),
            Change::Remove => self.remove(name),
            Change::UploadPart {
                upload,
                offset,
                bytes,
                ..
            } => self.write_part(&upload, offset, &bytes),
            Change::FinishUpload { upload, .. } => self.finish(name, &upload, true),
            Change::AbortUpload(upload) => self.remove(&upload),
        }?;
        Ok(String::new())
    }

    fn check_unused(&self) -> Result<()> {
        let names = self.names(&self.path)?;
        // A volume's root has this folder.
        let is_own = |name: &String| {
            let mut own = FOLDERS.iter().chain(&[OWNER, IDLE, "lost+found"]);
            name.ends_with(PART_SUFFIX)
                || own.any(|own| own == name)
                || is_shard_folder(name) && names.iter().any(|name| name == OWNER)
        };
        let holds = if names.iter().any(|name| name == "BACKUP") {
            "a single backup, which has no generations"
        } else if !names.iter().all(is_own) {
            "other files"
        } else {
            return Ok(());
        };
        let text = format!(
            "{} holds {holds}: name an absent or empty directory",
            self.path.display()
        );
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
    move |error| {
        let is_full = matches!(
            error.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded
        );
        let way_out = if is_full {
            "; give the target more space, or keep fewer generations"
        } else {
            ""
        };
        RepositoryError::Refused(format!("{}: {error}{way_out}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_disk_gets_the_advice_to_free_space() {
        let has_advice = |kind: ErrorKind| {
            let error = at(Path::new("backups"))(kind.into());
            error.to_string().contains("more space")
        };
        assert!(has_advice(ErrorKind::StorageFull));
        assert!(!has_advice(ErrorKind::PermissionDenied));
    }
}
