//! Opens a database with defaults for all that the caller does not set.

use std::path::{Path, PathBuf};

use super::{Database, DatabaseOptions, ReadOnlyDatabase, RepairError, Seams};
use crate::base::durability::Durability;
use crate::base::error::OpenError;

/// The path and the options of a database to open, from [`Database::builder`].
///
/// ```
/// use kelp_storage::{Database, Durability};
///
/// # let path = tempfile::tempdir()?;
/// let database = Database::builder(&path)
///     .cache_bytes(256 << 20)
///     .durability(Durability::Os)
///     .open()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until `open` is called"]
pub struct DatabaseBuilder {
    directory: PathBuf,
    options: DatabaseOptions,
    cache_bytes: Option<u64>,
    memtable_bytes: Option<usize>,
    durability: Durability,
    seams: Option<Seams>,
}

impl Database {
    /// Begins to open the database in `directory`.
    pub fn builder(directory: impl AsRef<Path>) -> DatabaseBuilder {
        DatabaseBuilder {
            directory: directory.as_ref().to_owned(),
            options: DatabaseOptions::default(),
            cache_bytes: None,
            memtable_bytes: None,
            durability: Durability::default(),
            seams: None,
        }
    }
}

impl DatabaseBuilder {
    /// Sets the size of the cache that all keyspaces share. Default 64 MiB.
    #[doc(alias = "cache_size")]
    pub fn cache_bytes(mut self, bytes: u64) -> Self {
        self.cache_bytes = Some(bytes);
        self
    }

    /// Sets the size at which a keyspace's memtable is flushed. Default 32 MiB.
    #[doc(alias = "write_buffer_size")]
    pub fn memtable_bytes(mut self, bytes: usize) -> Self {
        self.memtable_bytes = Some(bytes);
        self
    }

    /// Sets the durability of the writes that take no options. Default [`Durability::Always`].
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = durability;
        self
    }

    /// Sets all options. [`cache_bytes`](Self::cache_bytes) and
    /// [`memtable_bytes`](Self::memtable_bytes) take precedence, in any order of the calls.
    pub fn options(mut self, options: DatabaseOptions) -> Self {
        self.options = options;
        self
    }

    /// Sets the disk, clock, randomness and threads. Default [`Seams::system`].
    pub fn seams(mut self, seams: Seams) -> Self {
        self.seams = Some(seams);
        self
    }

    /// Opens the database, or creates one if the directory is missing or empty. It stays open
    /// until [`Database::close`], or until it and all handles of its keyspaces are dropped.
    ///
    /// # Errors
    /// See [`OpenError`]. A directory that is refused is not changed.
    pub fn open(self) -> Result<Database, OpenError> {
        let (options, seams) = self.resolve()?;
        let mut database = Database::open(&self.directory, options, seams)?;
        database.durability = self.durability;
        database.is_held_by_keyspaces = true;
        Ok(database)
    }

    /// Opens a directory that no process is writing, and changes nothing in it.
    ///
    /// # Errors
    /// As for [`ReadOnlyDatabase::open`].
    pub fn open_read_only(self) -> Result<ReadOnlyDatabase, OpenError> {
        let (options, seams) = self.resolve()?;
        ReadOnlyDatabase::open(&self.directory, &options, &seams)
    }

    /// Rebuilds a damaged database from its readable data, and returns one line per loss.
    ///
    /// # Errors
    /// As for [`Database::repair`].
    pub fn repair(self) -> Result<Vec<String>, RepairError> {
        let (options, seams) = self.resolve()?;
        Database::repair(&self.directory, options, &seams)
    }

    fn resolve(&self) -> Result<(DatabaseOptions, Seams), OpenError> {
        let mut options = self.options.clone();
        options.block_cache_bytes = self.cache_bytes.unwrap_or(options.block_cache_bytes);
        options.memtable_bytes = self.memtable_bytes.unwrap_or(options.memtable_bytes);
        let seams = self.seams.clone().map_or_else(Seams::system, Ok);
        let seams = seams.map_err(OpenError::io("get random numbers for", &self.directory))?;
        Ok((options, seams))
    }
}
