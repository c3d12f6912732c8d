//! The directory of a backup.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::{Backup, BackupError, BackupFile, PIECE_BYTES};
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::database::Database;
use crate::disk::vfs::{Vfs, VfsFile, VfsLock, create_dir_synced, lock_exclusively};
use crate::keyspace::Keyspace;
use crate::tables::staged::StagedVersion;

/// The file that lists the tables.
const FILE_NAME: &str = "BACKUP";

/// The suffix of a file while it is being written.
const PART_SUFFIX: &str = ".part";

/// The suffix of a complete table that waits for its name, which the earlier backup still uses.
const WAITING_SUFFIX: &str = ".new";

/// Locked while a backup is being taken.
const LOCK_NAME: &str = "LOCK";

const TABLE_SUFFIX: &str = ".sst";
const STORE_SUFFIX: &str = ".store";

/// A directory that holds, or will hold, a backup.
#[derive(Clone)]
pub struct BackupFolder {
    pub(super) vfs: Arc<dyn Vfs>,
    pub(super) path: PathBuf,
    on_read: Option<OnRead>,
    is_ignored: fn(&str) -> bool,
}

/// Receives the size of each read of a file.
type OnRead = Arc<dyn Fn(u64) + Send + Sync>;

impl BackupFolder {
    /// The directory at `path`, which is not touched yet.
    pub fn new(vfs: Arc<dyn Vfs>, path: &Path) -> Self {
        // If the working directory is gone, the first use reports the error.
        let path = vfs.absolute(path).unwrap_or_else(|_| path.to_owned());
        Self {
            vfs,
            path,
            on_read: None,
            is_ignored: |_| false,
        }
    }

    /// Lets the directory also hold the names for which `is_ignored` is true, such as the folders of
    /// other backups.
    #[must_use]
    pub fn ignoring(self, is_ignored: fn(&str) -> bool) -> Self {
        Self { is_ignored, ..self }
    }

    /// Calls `on_read` with the size of each piece that is read from a table, to show progress.
    #[must_use]
    pub fn on_read(self, on_read: impl Fn(u64) + Send + Sync + 'static) -> Self {
        Self {
            on_read: Some(Arc::new(on_read)),
            ..self
        }
    }

    /// Creates the directory if needed, and returns an exclusive lock on it.
    ///
    /// # Errors
    /// [`BackupError::Foreign`] for one that holds something else, [`BackupError::Busy`], [`BackupError::Io`].
    pub fn prepare(&self) -> Result<Box<dyn VfsLock>, BackupError> {
        let made = create_dir_synced(&*self.vfs, &self.path);
        made.map_err(at(&self.path))?;
        let names = self.vfs.list(&self.path).map_err(at(&self.path))?;
        let is_expected = |name: &String| is_own(name) || (self.is_ignored)(name);
        if !names.iter().all(is_expected) {
            return Err(BackupError::Foreign(self.path.clone()));
        }
        let locked = lock_exclusively(&*self.vfs, &self.path, LOCK_NAME);
        locked.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => BackupError::Busy(self.path.clone()),
            _ => at(&self.path.join(LOCK_NAME))(error),
        })
    }

    /// Reads the BACKUP file.
    ///
    /// # Errors
    /// [`BackupError::Missing`], [`BackupError::Damaged`], [`BackupError::Io`].
    pub fn read(&self) -> Result<Backup, BackupError> {
        let path = self.path.join(FILE_NAME);
        if !self.vfs.exists(&path).map_err(at(&path))? {
            return Err(BackupError::Missing(self.path.clone()));
        }
        let mut bytes = Vec::new();
        let mut file = self.open(&path)?;
        file.read_to_end(&mut bytes).map_err(at(&path))?;
        Backup::decode(&bytes).map_err(|fault| damaged(&path, fault))
    }

    /// Whether there is an intact copy of `file` already. Reads all of that copy.
    ///
    /// # Errors
    /// [`BackupError::Io`].
    pub fn has(&self, file: &BackupFile) -> Result<bool, BackupError> {
        if !self.has_length_of(file)? {
            return Ok(false);
        }
        let path = self.path_of(file).map_err(at(&self.path))?;
        let fault = file.fault(&mut self.open(&path)?).map_err(at(&path))?;
        Ok(fault.is_none())
    }

    fn has_length_of(&self, file: &BackupFile) -> Result<bool, BackupError> {
        let path = self.path_of(file).map_err(at(&self.path))?;
        if !self.vfs.exists(&path).map_err(at(&path))? {
            return Ok(false);
        }
        let length = self.open(&path)?.file.len();
        Ok(length.map_err(at(&path))? == file.bytes)
    }

    /// Begins a copy of `file`.
    ///
    /// # Errors
    /// [`BackupError::Io`].
    pub fn copy(&self, file: &BackupFile) -> Result<CopyingFile, BackupError> {
        let part = self.part(&file.name)?;
        let made = self.vfs.create(&part).map_err(at(&part))?;
        Ok(CopyingFile {
            folder: self.clone(),
            wanted: file.clone(),
            file: made,
            part,
            written: 0,
            hasher: Xxh3::new(),
            finished: false,
        })
    }

    /// Commits `backup`, whose files must all be present, and removes files it does not need.
    ///
    /// # Errors
    /// [`BackupError::Io`]: the previous backup stays current, unless only the cleanup failed.
    pub fn seal(&self, backup: &Backup) -> Result<(), BackupError> {
        let path = self.path.join(FILE_NAME);
        let files = backup.files().map_err(|fault| damaged(&path, fault))?;
        for file in &files {
            if !self.has_length_of(file)? {
                return Err(damaged(&self.path.join(&file.name), "it is missing"));
            }
        }
        let sync_names = || self.vfs.sync_dir(&self.path).map_err(at(&self.path));
        sync_names()?;
        let part = self.part(FILE_NAME)?;
        let made = self.vfs.create(&part).map_err(at(&part))?;
        let written = made.write_at(&backup.encode(), 0);
        let written = written.and_then(|()| made.sync_all());
        written.map_err(at(&part))?;
        self.vfs.rename(&part, &path).map_err(at(&path))?;
        sync_names()?;
        // Only now may a table of the earlier backup be overwritten.
        for file in &files {
            let found = self.path_of(file).map_err(at(&self.path))?;
            let named = self.path.join(&file.name);
            if found != named {
                self.vfs.rename(&found, &named).map_err(at(&named))?;
            }
        }
        for name in self.vfs.list(&self.path).map_err(at(&self.path))? {
            let is_needed = name == FILE_NAME
                || name == LOCK_NAME
                || files.iter().any(|file| file.name == name);
            if is_own(&name) && !is_needed {
                let path = self.path.join(name);
                self.vfs.remove(&path).map_err(at(&path))?;
            }
        }
        Ok(())
    }

    /// Verifies all files and returns the contents of BACKUP.
    ///
    /// # Errors
    /// As for [`BackupFolder::read`].
    pub fn verify(&self) -> Result<Backup, BackupError> {
        let backup = self.read()?;
        for (path, file) in self.files(&backup)? {
            let mut copy = self.open(&path)?;
            if let Some(fault) = file.fault(&mut copy).map_err(at(&path))? {
                return Err(damaged(&path, fault));
            }
        }
        Ok(backup)
    }

    /// Copies the state into `database`, checked, ready to be installed as `keyspace`. Blocks.
    ///
    /// # Errors
    /// As for [`BackupFolder::read`], and [`BackupError::Storage`].
    pub fn stage(
        &self,
        backup: &Backup,
        database: &Database,
        keyspace: &Keyspace,
    ) -> Result<StagedVersion, BackupError> {
        let mut staging = database.stage(keyspace, &backup.description)?;
        let mut piece = vec![0; PIECE_BYTES];
        for (number, (path, file)) in self.files(backup)?.into_iter().enumerate() {
            let mut copy = self.open(&path)?;
            if copy.file.len().map_err(at(&path))? != file.bytes {
                return Err(damaged(&path, "it has another length"));
            }
            loop {
                let offset = copy.offset;
                let count = copy.read(&mut piece).map_err(at(&path))?;
                if count == 0 {
                    break;
                }
                match staging.write(number, offset, &piece[..count]) {
                    Err(StorageError::Corruption(_)) => {
                        return Err(damaged(&path, "it has other bytes"));
                    }
                    written => written?,
                }
            }
        }
        Ok(staging.finish()?)
    }

    fn files(&self, backup: &Backup) -> Result<Vec<(PathBuf, BackupFile)>, BackupError> {
        let list = self.path.join(FILE_NAME);
        let files = backup.files().map_err(|fault| damaged(&list, fault))?;
        let mut placed = Vec::with_capacity(files.len());
        for file in files {
            let path = self.path_of(&file).map_err(at(&self.path))?;
            if !self.vfs.exists(&path).map_err(at(&path))? {
                return Err(damaged(&path, "it is missing"));
            }
            placed.push((path, file));
        }
        Ok(placed)
    }

    /// Where `file` is to be read. A database whose disk was rolled back gives the same name to
    /// other contents, and both backups must be complete until one rename decides between them.
    pub(super) fn path_of(&self, file: &BackupFile) -> io::Result<PathBuf> {
        let waiting = self.waiting_path(file);
        if self.vfs.exists(&waiting)? {
            return Ok(waiting);
        }
        Ok(self.path.join(&file.name))
    }

    fn waiting_path(&self, file: &BackupFile) -> PathBuf {
        let BackupFile { name, hash, .. } = file;
        self.path
            .join(format!("{name}.{hash:016x}{WAITING_SUFFIX}"))
    }

    /// Returns the temporary path for `name`, removing any leftover of an earlier attempt.
    fn part(&self, name: &str) -> Result<PathBuf, BackupError> {
        let part = self.path.join(format!("{name}{PART_SUFFIX}"));
        if self.vfs.exists(&part).map_err(at(&part))? {
            self.vfs.remove(&part).map_err(at(&part))?;
        }
        Ok(part)
    }

    fn open(&self, path: &Path) -> Result<Cursor, BackupError> {
        let file = self.vfs.open_to_read(path).map_err(at(path))?;
        Ok(Cursor {
            file,
            offset: 0,
            on_read: self.on_read.clone(),
        })
    }
}

/// A file of a backup that is being written.
pub struct CopyingFile {
    folder: BackupFolder,
    wanted: BackupFile,
    file: Arc<dyn VfsFile>,
    part: PathBuf,
    written: u64,
    hasher: Xxh3,
    finished: bool,
}

impl Drop for CopyingFile {
    /// Removes an unfinished copy immediately, since it may have filled the disk.
    fn drop(&mut self) {
        if !self.finished
            && let Err(error) = self.folder.vfs.remove(&self.part)
        {
            let part = self.part.display();
            tracing::warn!(%part, %error, "a partial file stays until the next backup");
        }
    }
}

impl CopyingFile {
    /// The number of bytes written so far.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Writes the next bytes.
    ///
    /// # Errors
    /// [`BackupError::Io`].
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        let written = self.file.write_at(bytes, self.written);
        written.map_err(at(&self.part))?;
        self.hasher.update(bytes);
        self.written += long(bytes.len());
        Ok(())
    }

    /// Checks length and hash, syncs the copy and gives it its final name. If another file has that
    /// name, [`BackupFolder::seal`] replaces it.
    ///
    /// # Errors
    /// [`BackupError::Damaged`], [`BackupError::Io`].
    pub fn finish(mut self) -> Result<(), BackupError> {
        if let Some(fault) = self.wanted.mismatch(self.written, self.hasher.digest()) {
            return Err(damaged(&self.part, fault));
        }
        self.file.sync_all().map_err(at(&self.part))?;
        let folder = &self.folder;
        let mut path = folder.path_of(&self.wanted).map_err(at(&folder.path))?;
        if folder.vfs.exists(&path).map_err(at(&path))? {
            path = folder.waiting_path(&self.wanted);
        }
        folder.vfs.rename(&self.part, &path).map_err(at(&path))?;
        self.finished = true;
        Ok(())
    }
}

/// A sequential file reader.
struct Cursor {
    file: Arc<dyn VfsFile>,
    offset: u64,
    on_read: Option<OnRead>,
}

impl Read for Cursor {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(out, self.offset)?;
        self.offset += long(count);
        if let Some(on_read) = &self.on_read {
            on_read(long(count));
        }
        Ok(count)
    }
}

/// Whether backups create files of this name. Other files are never removed.
fn is_own(name: &str) -> bool {
    let name = name.strip_suffix(PART_SUFFIX).unwrap_or(name);
    let waiting = name.strip_suffix(WAITING_SUFFIX);
    let waiting = waiting.and_then(|stem| stem.rsplit_once('.'));
    let file = waiting.map_or(name, |(file, _hash)| file);
    let of_store = || {
        let (birth, edition) = file.strip_suffix(STORE_SUFFIX)?.rsplit_once('-')?;
        edition.parse::<u64>().is_ok().then_some(birth)
    };
    let birth = file
        .strip_suffix(TABLE_SUFFIX)
        .or_else(of_store)
        .and_then(|stem| stem.split_once('-'));
    let is_data = birth.is_some_and(|(origin, number)| {
        origin.len() == 32
            && u128::from_str_radix(origin, 16).is_ok()
            && number.parse::<u64>().is_ok()
    });
    name == FILE_NAME || name == LOCK_NAME || is_data
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> BackupError + use<> {
    let path = path.to_owned();
    move |source| BackupError::Io { path, source }
}

fn damaged(path: &Path, fault: &'static str) -> BackupError {
    let path = path.to_owned();
    BackupError::Damaged { path, fault }
}
