//! Finds the files of the log and their order.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::scan::{Witness, find_witness, is_early, read_header};
use crate::base::codec::FormatFault;
use crate::base::error::{Corruption, OpenError};
use crate::base::ids::Lsn;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::Vfs;
use crate::log::wal::files::WalFile;
use crate::log::wal::format::{self, FileHeader};
use crate::log::wal::handle::FileHandle;

/// The files of the log before they are read.
pub(super) struct ListedFiles {
    directory: PathBuf,
    pub(super) highest: FileNumber,
    headed: BTreeMap<FileNumber, (FileHeader, WalFile)>,
    /// Files without a valid header, with the evidence from their frames.
    headless: BTreeMap<FileNumber, (PathBuf, Witness)>,
}

pub(super) struct Chain {
    /// Oldest first.
    pub(super) files: Vec<(FileHeader, WalFile)>,
    pub(super) leftovers: Vec<PathBuf>,
    /// Whether the newest file may have been begun before the one before it was durable.
    pub(super) is_newest_early: bool,
    /// Evidence from frames in files after the chain whose header was lost.
    pub(super) torn_witness: Witness,
}

impl ListedFiles {
    pub(super) fn list(
        vfs: &Arc<dyn Vfs>,
        directory: &Path,
        database: DatabaseId,
    ) -> Result<Self, OpenError> {
        let names = vfs
            .list(directory)
            .map_err(OpenError::io("list", directory))?;
        let mut found = Self {
            directory: directory.to_owned(),
            highest: FileNumber::new(0),
            headed: BTreeMap::new(),
            headless: BTreeMap::new(),
        };
        for number in names
            .iter()
            .filter_map(|name| FileNumber::from_wal_name(name))
        {
            found.highest = found.highest.max(number);
            found.add(vfs, number, database)?;
        }
        Ok(found)
    }

    fn add(
        &mut self,
        vfs: &Arc<dyn Vfs>,
        number: FileNumber,
        database: DatabaseId,
    ) -> Result<(), OpenError> {
        let path = self.directory.join(number.wal_name());
        let file = vfs.open(&path).map_err(OpenError::io("open", &path))?;
        let salt = Salt::new(database, number);
        match read_header(&*file).map_err(OpenError::io("read", &path))? {
            Ok(header) if header.database != database => {
                return Err(OpenError::ForeignFile { path });
            }
            Ok(header) if header.number != number => {
                return Err(Corruption::new(path, 0, "the header is that of another file").into());
            }
            Ok(header) => {
                let wal_file = WalFile {
                    number,
                    handle: Arc::new(FileHandle::new(vfs, path, None)),
                    salt,
                    start: Lsn(0),
                };
                self.headed.insert(number, (header, wal_file));
            }
            Err(FormatFault::Newer(version)) => {
                return Err(OpenError::newer_format(path, version, format::VERSION));
            }
            Err(FormatFault::Damaged) => {
                let witness =
                    find_witness(&*file, salt, 0).map_err(OpenError::io("read", &path))?;
                self.headless.insert(number, (path, witness));
            }
        }
        Ok(())
    }

    /// Follows the chain back from the newest file that has a header. `durable` is the newest file
    /// of which HARDSTATE knows a sync.
    pub(super) fn chain(mut self, durable: Option<FileNumber>) -> Result<Chain, OpenError> {
        for (path, witness) in self.headless.values() {
            // A header is written with the first frames; once they were durable, so was it.
            if witness.synced_upto > 0 {
                return Err(Corruption::new(path, 0, "the file header is damaged").into());
            }
        }
        let mut leftovers = Vec::new();
        let mut is_newest_early = self.is_newest_early(durable)?;
        if is_newest_early && self.has_headless_predecessor() {
            leftovers.extend(self.headed.pop_last().map(|(_, (_, file))| path_of(&file)));
            is_newest_early = self.is_newest_early(durable)?;
        }
        let mut files = Vec::new();
        let newest = self.headed.keys().next_back().copied();
        let mut wanted = newest;
        while let Some(number) = wanted {
            let Some((header, file)) = self.headed.remove(&number) else {
                if let Some((path, _)) = self.headless.get(&number) {
                    return Err(Corruption::new(path, 0, "the file header is damaged").into());
                }
                break;
            };
            wanted = header.predecessor.map(|known| known.number);
            if wanted.is_some_and(|before| before >= number) {
                return Err(
                    Corruption::new(path_of(&file), 0, "the chain of files is broken").into(),
                );
            }
            files.push((header, file));
        }
        files.reverse();
        let torn_witness = self.witness_after(newest.unwrap_or(FileNumber::new(0)));
        leftovers.extend(self.headed.values().map(|(_, file)| path_of(file)));
        leftovers.extend(self.headless.into_values().map(|(path, _)| path));
        Ok(Chain {
            files,
            leftovers,
            is_newest_early,
            torn_witness,
        })
    }

    /// Whether nothing proves that the predecessor of the newest file was durable.
    fn is_newest_early(&self, durable: Option<FileNumber>) -> Result<bool, OpenError> {
        let Some((&number, (header, file))) = self.headed.last_key_value() else {
            return Ok(false);
        };
        if header.predecessor.is_none()
            || durable >= Some(number)
            || self.witness_after(number).predecessor_durable
        {
            return Ok(false);
        }
        let early = file.handle.get().and_then(|own| is_early(&*own, file.salt));
        early.map_err(OpenError::io("read", file.handle.path()))
    }

    fn has_headless_predecessor(&self) -> bool {
        let newest = self.headed.values().next_back();
        let before = newest.and_then(|(header, _)| header.predecessor);
        before.is_some_and(|before| self.headless.contains_key(&before.number))
    }

    /// What the files after `number` that have lost their headers prove.
    fn witness_after(&self, number: FileNumber) -> Witness {
        let mut behind = self.headless.range(number..);
        Witness {
            synced_upto: 0,
            predecessor_durable: behind.any(|(_, (_, witness))| witness.predecessor_durable),
        }
    }
}

pub(super) fn path_of(file: &WalFile) -> PathBuf {
    file.handle.path().to_owned()
}
