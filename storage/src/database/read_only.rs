//! Read-only access to a database, closed or beside the process that writes it.

mod refresher;
mod tail;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

pub use self::refresher::Refresher;
use self::tail::DatabaseTail;
use super::open::{Votes, check, refuse_locked, require_database};
use super::start::Recovered;
use super::{DatabaseOptions, Seams, lock};
use crate::base::damage::Quarantine;
use crate::base::error::OpenError;
use crate::base::guarded_clock::GuardedClock;
use crate::base::sync::Mutex;
use crate::disk::vfs::{ReadOnlyFs, absolute};
use crate::keyspace::read_view::ReadView;
use crate::keyspace::read_view::outdated::ViewOrigin;
use crate::keyspace::replay::ReplayedKeyspace;
use crate::tables::sstable::TableMemory;

/// The contents of a directory at the time of the open or of the last [`refresh`](Self::refresh).
/// Nothing is written, not even a lock file, so read-only media work. Unflushed writes are replayed
/// into memory. Clones share caches and files, but each keeps its state until it is refreshed.
///
/// ```
/// use kelp_storage::{Database, ReadOnlyDatabase};
///
/// # let directory = tempfile::tempdir()?;
/// # let path = directory.path();
/// // Usually in another process.
/// let writer = Database::builder(path).open()?;
/// let users = writer.keyspace("users")?;
///
/// let mut reader = ReadOnlyDatabase::follow(path)?;
/// users.insert("ada", "1815")?;
///
/// reader.refresh()?;
/// let view = reader.view("users").ok_or("no such keyspace")?;
/// assert_eq!(view.get(b"ada")?.as_deref(), Some(&b"1815"[..]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct ReadOnlyDatabase {
    contents: Arc<Contents>,
    tail: Arc<Mutex<DatabaseTail>>,
}

/// All keyspaces at one point in time.
#[derive(Default)]
struct Contents {
    views: BTreeMap<Arc<str>, ReadView>,
    /// If a writer may be running: the manifest of the views, and the clock for expiry.
    live: Option<(Arc<ViewOrigin>, Arc<GuardedClock>)>,
}

impl ReadOnlyDatabase {
    /// Opens `directory` whether or not another process is writing it. Never blocks that process.
    ///
    /// # Errors
    /// As for [`refresh`](Self::refresh). [`OpenError::Io`] of kind `NotFound`: no database has
    /// been created there yet.
    pub fn follow(directory: impl AsRef<Path>) -> Result<Self, OpenError> {
        let directory = directory.as_ref();
        let seams = Seams::system().map_err(OpenError::io("open", directory))?;
        Self::follow_with(directory, &DatabaseOptions::default(), &seams)
    }

    /// Like [`follow`](Self::follow). Of `options`, `block_cache_bytes` and `open_tables_max` apply.
    ///
    /// # Errors
    /// As for [`follow`](Self::follow).
    pub fn follow_with(
        directory: impl AsRef<Path>,
        options: &DatabaseOptions,
        seams: &Seams,
    ) -> Result<Self, OpenError> {
        let seams = read_only(seams);
        let directory = absolute(&*seams.vfs, directory.as_ref())?;
        let tail = DatabaseTail::new(&directory, options, seams);
        let mut database = Self::of(Contents::default(), tail);
        database.refresh()?;
        Ok(database)
    }

    /// Moves to the writer's newest state, and returns whether anything has changed. That state has
    /// every logged write that reached the operating system before this call, and whole batches
    /// only. Existing views keep their state. Blocks while it reads what is new.
    ///
    /// # Errors
    /// The state stays as it was.
    /// - [`OpenError::KeepsChanging`], [`OpenError::Io`]: the next call continues the work.
    /// - [`OpenError::Replaced`]: the directory must be opened again.
    /// - [`OpenError::Corruption`], [`OpenError::Quarantined`]: the directory is damaged.
    pub fn refresh(&mut self) -> Result<bool, OpenError> {
        let mut tail = lock(&self.tail);
        tail.refresh()?;
        let before = std::mem::replace(&mut self.contents, Arc::clone(&tail.contents));
        Ok(!Arc::ptr_eq(&before, &self.contents))
    }

    /// Opens `directory`, which must not be open for writing. Checks the lock file if it exists.
    ///
    /// # Errors
    /// See [`OpenError`]. A damaged directory stays as it is.
    pub fn open(
        directory: &Path,
        options: &DatabaseOptions,
        seams: &Seams,
    ) -> Result<Self, OpenError> {
        let seams = read_only(seams);
        let directory = &*absolute(&*seams.vfs, directory)?;
        require_database(&*seams.vfs, directory)?;
        refuse_locked(&*seams.vfs, directory)?;
        Quarantine::refuse(&*seams.vfs, directory)?;
        let (Recovered { keyspaces, .. }, catalog) = check(
            directory,
            options,
            &seams,
            Votes::OfLog,
            TableMemory::UNLIMITED,
        )?;
        let now = seams.clock.wall();
        let flushed = catalog.keyspaces();
        let mut views: BTreeMap<_, _> = flushed
            .map(|(name, version)| (name, ReadView::of_version(version)))
            .collect();
        for ReplayedKeyspace { name, sources } in keyspaces.into_keyspaces() {
            let last = sources.active().published();
            let view = ReadView::new(Arc::new(sources), last).at_time(now);
            views.insert(name, view);
        }
        let tail = DatabaseTail::new(directory, options, seams);
        Ok(Self::of(Contents { views, live: None }, tail))
    }

    /// The names of the keyspaces, sorted.
    pub fn keyspaces(&self) -> impl Iterator<Item = &str> {
        self.contents.views.keys().map(|name| &**name)
    }

    /// A view of keyspace `name`, or `None` if it does not exist. All views taken between two
    /// refreshes are of the same moment.
    pub fn view(&self, name: &str) -> Option<ReadView> {
        let view = self.contents.views.get(name)?.clone();
        Some(match &self.contents.live {
            Some((origin, clock)) => view.with_origin(origin, clock.now()),
            None => view,
        })
    }

    fn of(contents: Contents, tail: DatabaseTail) -> Self {
        Self {
            contents: Arc::new(contents),
            tail: Arc::new(Mutex::new(tail)),
        }
    }
}

/// The same seams with a disk that refuses changes.
fn read_only(seams: &Seams) -> Seams {
    Seams {
        vfs: Arc::new(ReadOnlyFs(Arc::clone(&seams.vfs))),
        ..seams.clone()
    }
}

impl fmt::Debug for ReadOnlyDatabase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ReadOnlyDatabase")
            .field("keyspaces", &self.contents.views.keys())
            .finish_non_exhaustive()
    }
}
