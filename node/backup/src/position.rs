//! Reads from the tables of a generation which history it is of.

mod fetched_tables;

use std::sync::Arc;

use bytes::Bytes;
use kelp_state::{ClusterId, Lineage, Position, StateError, StateView};
use kelp_storage::{Backup, BackupFolder};

use crate::error::{RepositoryError, Result};
use crate::generation::{Generation, GenerationName, table_name};
use crate::repository::{GENERATIONS, Repository, TABLES, unless_damaged};
use fetched_tables::FetchedTables;

/// The least that is fetched from a store. Neighbouring blocks are usually read next.
const PIECE_BYTES_MIN: usize = 64 << 10;

/// A few for each table with metadata, and one for each MiB of audit records and epochs.
const PIECES_MAX: usize = 4_096;

impl Repository {
    /// The lineage of a state that is not in a repository yet. `read` returns bytes of the table with
    /// a 0-based index, from an offset; none only at its end.
    pub async fn lineage_of<F>(
        &self,
        backup: &Backup,
        mut read: impl FnMut(usize, u64) -> F,
    ) -> Result<Lineage>
    where
        F: Future<Output = Result<Bytes>>,
    {
        let lineage = self
            .inspect(backup, |file, offset, _| read(file, offset), Lineage::of)
            .await?;
        lineage.map_err(|error| {
            RepositoryError::Source(format!("the state of the node cannot be read: {error}"))
        })
    }

    /// The position of one of its generations; `None` if neither its note nor its list can be read.
    pub(crate) async fn position(&self, name: GenerationName) -> Result<Option<Position>> {
        if let Some(note) = self.note_of(name).await? {
            return Ok(Some(note.position));
        }
        match unless_damaged(self.generation(name).await)?.flatten() {
            Some(generation) => self.position_in_tables(&generation).await.map(Some),
            None => Ok(None),
        }
    }

    /// If the tables are damaged, the position has only the directories that the generation lists;
    /// without any, that is an error.
    async fn position_in_tables(&self, generation: &Generation) -> Result<Position> {
        let (name, files) = (generation.name(), generation.files()?);
        let read = |file: usize, offset, bytes: usize| {
            let name = format!("{TABLES}/{}", table_name(&files[file]));
            let piece = self.read(&name, offset, bytes.max(PIECE_BYTES_MIN));
            async { Ok(piece.await?.unwrap_or_default()) }
        };
        match self.inspect(&generation.backup, read, Position::of).await? {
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

    /// The engine reads synchronously, so `take` starts again after each piece that it has lacked.
    /// The outer error is one of `read`, and the inner one is about what that has returned.
    async fn inspect<T: Send + 'static, F: Future<Output = Result<Bytes>>>(
        &self,
        backup: &Backup,
        mut read: impl FnMut(usize, u64, usize) -> F,
        take: fn(ClusterId, &StateView) -> std::result::Result<T, StateError>,
    ) -> Result<std::result::Result<T, StateError>> {
        let files = backup
            .files()
            .map_err(|fault| RepositoryError::Source(format!("the list of tables: {fault}")))?;
        let (tables, backup) = (FetchedTables::new(files), Arc::new(backup.clone()));
        for _ in 0..PIECES_MAX {
            let (folder, backup) = (Arc::new(tables.clone()), Arc::clone(&backup));
            let taken = self.compute(move || {
                let folder = BackupFolder::new(folder, "/".as_ref());
                let view = folder.view_within(&backup, &Lineage::key_ranges())?;
                take(ClusterId::new(backup.owner), &StateView::new(view))
            });
            let taken = taken.await?;
            let Some((file, offset, bytes)) = tables.take_lacking() else {
                return Ok(taken);
            };
            tables.add(file, offset, read(file, offset, bytes).await?);
        }
        let text =
            format!("the history of a generation is not within {PIECES_MAX} pieces of its tables");
        Err(RepositoryError::Source(text))
    }
}
