//! Read-only access to a database.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use super::open::{Checked, Votes, check, refuse_locked};
use super::{DatabaseOptions, Seams};
use crate::base::damage::Quarantine;
use crate::base::error::OpenError;
use crate::disk::vfs::{ReadOnlyFs, absolute};
use crate::keyspace::read_view::ReadView;
use crate::keyspace::replay::ReplayedKeyspace;

/// The contents of a directory at the time of the open. Nothing is written, not even a lock file,
/// so read-only media work. Unflushed writes are replayed into memory.
pub struct ReadOnlyDatabase {
    views: BTreeMap<String, ReadView>,
}

impl ReadOnlyDatabase {
    /// Opens `directory`, which must not be open for writing. Checks the lock file if it exists.
    ///
    /// # Errors
    /// See [`OpenError`]. A damaged directory stays as it is.
    pub fn open(
        directory: &Path,
        options: &DatabaseOptions,
        seams: &Seams,
    ) -> Result<Self, OpenError> {
        let seams = Seams {
            vfs: Arc::new(ReadOnlyFs(Arc::clone(&seams.vfs))),
            ..seams.clone()
        };
        let directory = &*absolute(&*seams.vfs, directory)?;
        refuse_locked(&*seams.vfs, directory)?;
        Quarantine::refuse(&*seams.vfs, directory)?;
        let Checked {
            catalog, keyspaces, ..
        } = check(directory, options, &seams, Votes::OfLog)?;
        let now = seams.clock.wall();
        let flushed = catalog.keyspaces();
        let mut views: BTreeMap<_, _> = flushed
            .map(|(name, version)| (name.to_string(), ReadView::of_version(version)))
            .collect();
        for ReplayedKeyspace { name, sources } in keyspaces.into_keyspaces() {
            let last = sources.active().published();
            let view = ReadView::new(Arc::new(sources), last).at_time(now);
            views.insert(name.to_string(), view);
        }
        Ok(Self { views })
    }

    /// The names of the keyspaces, sorted.
    pub fn keyspaces(&self) -> impl Iterator<Item = &str> {
        self.views.keys().map(String::as_str)
    }

    /// A view of keyspace `name`, or `None` if it does not exist.
    pub fn view(&self, name: &str) -> Option<ReadView> {
        self.views.get(name).cloned()
    }
}

impl fmt::Debug for ReadOnlyDatabase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ReadOnlyDatabase")
            .field("keyspaces", &self.views.keys())
            .finish_non_exhaustive()
    }
}
