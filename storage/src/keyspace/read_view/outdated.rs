//! Views of a database that another process writes.
//!
//! That process may remove and overwrite what these views need. This is
//! the one place that tells such a failed read from corruption.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::ReadView;
use crate::base::error::StorageError;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::vfs::Vfs;
use crate::tables::manifest::ManifestPosition;

/// The manifest that a view was made from.
pub(crate) struct ViewOrigin {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) directory: PathBuf,
    pub(crate) database: DatabaseId,
    pub(crate) position: ManifestPosition,
}

impl ReadView {
    /// Marks the view as one of another process's database, read at time `now`.
    pub(crate) fn with_origin(mut self, origin: &Arc<ViewOrigin>, now: WallMillis) -> Self {
        self.origin = Some(Arc::clone(origin));
        if self.sources.version().options().is_logged {
            self.time = now;
        }
        self
    }

    /// Whether it lacks operations that `other`, a view of the same keyspace, has.
    pub(crate) fn is_before(&self, other: &Self) -> bool {
        let id = |view: &Self| view.sources.version().id();
        id(self) == id(other) && self.sequence < other.sequence
    }
}

/// Turns the `error` of a read into [`StorageError::Outdated`] if the writer may have caused it.
#[cold]
pub(crate) fn explain(origin: Option<&ViewOrigin>, error: StorageError) -> StorageError {
    match origin {
        Some(origin) if may_be_caused_by_writer(&error) && !origin.is_newest() => {
            StorageError::Outdated
        }
        _ => error,
    }
}

fn may_be_caused_by_writer(error: &StorageError) -> bool {
    match error {
        StorageError::Io(error) => error.kind() == io::ErrorKind::NotFound,
        // A table is removed, but never changed. Other files are changed in place.
        StorageError::Corruption(corruption) => {
            let name = corruption.path.file_name().unwrap_or_default();
            FileNumber::from_sstable_name(&name.to_string_lossy()).is_none()
        }
        _ => false,
    }
}

impl ViewOrigin {
    /// False also if the manifest cannot be read: the refresh reports why.
    fn is_newest(&self) -> bool {
        let newest = self
            .position
            .is_newest(&*self.vfs, &self.directory, self.database);
        matches!(newest, Ok(true))
    }
}
