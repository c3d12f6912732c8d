//! Reads from the tables of a generation which history it is of, and refuses another history.
//!
//! New generations in time displace the old ones, which may be the only copy of the data.

mod remote_tables;

use std::sync::Arc;

use bytes::Bytes;
use kelp_raft::{
    ClusterId, Divergence, Lineage, Position, Relation, Revision, StateError, StateView,
};
use kelp_storage::BackupFolder;

use crate::error::{RepositoryError, Result};
use crate::generation::{Generation, table_name};
use crate::repository::{GENERATIONS, Repository, TABLES};
use remote_tables::{ReadPiece, RemoteTables};

/// The least that is fetched from a store. Neighbouring blocks are usually read next.
const PIECE_BYTES_MIN: usize = 64 << 10;

/// Refuses a state that has `relation` to the newest generation, unless it continues that.
pub fn check_relation(generation: &Position, relation: Relation) -> Result<()> {
    Err(RepositoryError::OtherHistory(match relation {
        Relation::Past | Relation::Likely => return Ok(()),
        Relation::Ahead(own) => format!(
            "they reach revision {}, and the node only {own}: it has lost data, or is behind",
            generation.revision
        ),
        Relation::Other(cause @ Divergence::Cluster(_)) => {
            format!("they are of cluster {}, and {cause}", generation.cluster)
        }
        Relation::Other(cause) => format!("the cluster does not continue their history: {cause}"),
    }))
}

/// Refuses a cluster that has all committed entries, and yet ends before the archive does.
pub fn check_reach(archived: Revision, own: Revision) -> Result<()> {
    if archived <= own {
        return Ok(());
    }
    Err(RepositoryError::OtherHistory(format!(
        "the archive reaches revision {archived}, and the cluster only {own}: it has lost data"
    )))
}

impl Repository {
    /// The position of one of its generations. It reads parts of a few tables. If they are damaged,
    /// the position has only the directories that the generation lists; without any, that is an error.
    pub fn position(&self, generation: &Generation) -> Result<Position> {
        let (repository, files) = (self.clone(), generation.files()?);
        let read = move |file: usize, offset, bytes: usize| {
            let name = format!("{TABLES}/{}", table_name(&files[file]));
            let piece = repository
                .store
                .read(&name, offset, bytes.max(PIECE_BYTES_MIN))?;
            Ok(piece.unwrap_or_default())
        };
        let read = generation.inspect(Box::new(read), Position::of)?;
        let name = generation.name();
        match read {
            Ok(position) => Ok(position),
            Err(error) if generation.history.0.is_empty() => {
                Err(RepositoryError::OtherHistory(format!(
                    "{GENERATIONS}/{name} has a damaged table, so its history is not known: {error}"
                )))
            }
            Err(error) => {
                tracing::warn!(%error, %name, "a generation has a damaged table");
                Ok(generation.listed_position(self.shard()))
            }
        }
    }
}

impl Generation {
    /// The lineage of a state that is not in a repository yet. `read` is as [`Source::read`](crate::Source::read).
    pub fn lineage(
        &self,
        read: impl Fn(usize, u64) -> std::result::Result<Bytes, String> + Send + Sync + 'static,
    ) -> Result<Lineage> {
        let read = move |file, offset, _| read(file, offset).map_err(RepositoryError::Source);
        let lineage = self.inspect(Box::new(read), Lineage::of)?;
        lineage.map_err(|error| {
            RepositoryError::Source(format!("the state of the node cannot be read: {error}"))
        })
    }

    /// The outer error is one of `read`, and the inner one is about what that has returned.
    fn inspect<T>(
        &self,
        read: ReadPiece,
        take: fn(ClusterId, &StateView) -> std::result::Result<T, StateError>,
    ) -> Result<std::result::Result<T, StateError>> {
        let tables = RemoteTables::new(self.files()?, read);
        let folder = BackupFolder::new(Arc::new(tables.clone()), "/".as_ref());
        let view = folder.view_within(&self.backup, &Lineage::key_ranges());
        let taken = view
            .map_err(StateError::from)
            .and_then(|view| take(ClusterId::new(self.backup.owner), &StateView::new(view)));
        tables.take_failure().map_or(Ok(taken), Err)
    }
}
