//! Adds generations and segments to a target that has admitted their history.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kelp_raft::ArchivedEntries;
use kelp_state::shard::Origin;
use kelp_state::{ClusterId, Epoch, Position, Revision};
use kelp_storage::{Backup, BackupFile};

use crate::error::{RepositoryError, Result};
use crate::generation::{Generation, GenerationName, History, table_name};
use crate::marker::VERSION_WITH_EPOCHS;
use crate::note::Note;
use crate::repository::{
    GENERATIONS, IDLE, LOG, PENDING, PIECE_BYTES, POSITIONS, Repository, TABLES, TableCheck,
};
use crate::segment::{Segment, SegmentName};
use crate::shard::{self, ORIGIN};
use crate::store::Change;

/// The most parts of an upload in S3. A table over 78 GiB gets larger ones.
const PART_COUNT_MAX: u64 = 10_000;

/// The right to change a target. It ends with [`RepositoryError::Changed`].
pub struct Writer {
    pub(crate) repository: Repository,
    /// The state that was admitted.
    own: Position,
    /// The segments that end after `floor`, in order. Any other there is of another writer.
    segments: Vec<SegmentName>,
    floor: Revision,
    has_marked_epochs: bool,
}

/// A state that is to become a generation.
pub struct NewGeneration {
    /// Its time and tables.
    pub backup: Backup,
    /// Its end.
    pub position: Position,
    /// Whether the log archive is to continue it.
    pub is_archived: bool,
}

/// A generation that was added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Added {
    /// The bytes of the tables that the repository lacked.
    pub copied_bytes: u64,
}

/// An upload in parts. It is aborted unless it was finished.
struct Upload<'a> {
    repository: &'a Repository,
    object: &'a str,
    id: Option<String>,
}

impl Writer {
    pub(crate) fn new(
        repository: Repository,
        own: Position,
        (floor, segments): (Revision, Vec<SegmentName>),
    ) -> Self {
        Self {
            repository,
            own,
            segments,
            floor,
            has_marked_epochs: false,
        }
    }

    /// Copies the tables that the repository lacks, and then adds the generation. `read` returns
    /// bytes of the table with a 0-based index, from an offset; none only at its end. `show` gets the
    /// bytes that the repository has so far, and those of all tables.
    pub async fn add<F: Future<Output = Result<Bytes>>>(
        &self,
        new: NewGeneration,
        read: impl FnMut(usize, u64) -> F,
        show: impl Fn(u64, u64),
    ) -> Result<Added> {
        let history = History::of_directories(&new.position.directories);
        let note = Note {
            position: new.position,
            time_ms: new.backup.taken.get(),
            is_archived: new.is_archived,
        };
        let generation = Generation {
            backup: new.backup,
            history,
        };
        let (repository, name) = (&self.repository, generation.name());
        let (own, encoded) = (
            format!("-{:016x}", repository.id),
            Bytes::from(generation.encode()),
        );
        let pending = format!("{PENDING}/{}{own}", name.taken_ms);
        // Those of earlier tries go first, because the target may be full.
        for earlier in repository.list(PENDING, "").await? {
            if earlier.name.ends_with(&own) {
                repository
                    .remove(&format!("{PENDING}/{}", earlier.name))
                    .await?;
            }
        }
        // After a failure it stays, so that the next try finds the tables. It expires by itself.
        repository.put(&pending, encoded.clone()).await?;
        let added = self.copy_tables(&generation, read, show).await?;
        // It is gone if this backup took so long that another one gave up on it.
        if repository.read(&pending, 0, 1).await?.is_none() {
            let text = "the backup took too long, and its files may have been removed";
            return Err(RepositoryError::Refused(text.to_owned()));
        }
        self.check_owner().await?;
        repository
            .put(
                &format!("{POSITIONS}/{}", name.of_position()),
                note.encode(),
            )
            .await?;
        repository
            .put(&format!("{GENERATIONS}/{name}"), encoded)
            .await?;
        if let Err(error) = repository.remove(&pending).await {
            tracing::warn!(%error, "the marker of a finished backup stays for a day");
        }
        Ok(added)
    }

    /// Adds entries to the archive. `epoch` is the newest one after the last of them.
    pub fn archive(
        &mut self,
        cluster: ClusterId,
        archived: ArchivedEntries,
        epoch: Option<Epoch>,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (repository, name) = (&self.repository, SegmentName::of(&archived));
            if epoch.is_some() && !self.has_marked_epochs {
                repository.mark(VERSION_WITH_EPOCHS).await?;
                self.has_marked_epochs = true;
            }
            let history = epoch.map(|epoch| (repository.shard(), epoch));
            let encoded = repository.compute(move || {
                Segment {
                    cluster,
                    history,
                    archived,
                }
                .encode()
            });
            repository
                .put(&format!("{LOG}/{name}"), encoded.await?)
                .await?;
            self.floor = name.after;
            self.segments
                .retain(|own| own.through > name.after && *own != name);
            self.segments
                .insert(self.segments.partition_point(|own| *own < name), name);
            Ok(())
        })
    }

    /// Records that the history still ended with `position` at this Unix time.
    pub fn note_idle(&self, position: Position, time_ms: u64) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let note = Note {
                position,
                time_ms,
                is_archived: true,
            };
            self.repository.put(IDLE, note.encode()).await
        })
    }

    /// Lets the archive of a child continue that of its parent.
    pub fn continue_parent(&self, origin: Origin) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.repository.put(ORIGIN, shard::encode(origin)).await })
    }

    /// Checks that the target is still the own one, and has the generation `newest` or a later one.
    /// A volume may have been unmounted, or mounted again.
    pub fn check(&self, newest: Option<GenerationName>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.check_owner().await?;
            match newest {
                Some(name) if self.repository.generations().await?.last() < Some(&name) => {
                    Err(self.changed("has lost its newest generation"))
                }
                _ => Ok(()),
            }
        })
    }

    /// Checks that the archive ends as this writer knows it, which is at `archived` or later.
    pub fn check_archive(&self, archived: Revision) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let listed = self.repository.segments_after(self.floor).await?;
            let is_foreign = |name: &SegmentName| self.segments.binary_search(name).is_err();
            // Pruning may have removed earlier ones.
            let is_lost = |name: &SegmentName| {
                name.through >= archived && listed.binary_search(name).is_err()
            };
            if listed.iter().any(is_foreign) || self.segments.iter().any(is_lost) {
                return Err(self.changed("has other segments than before"));
            }
            Ok(())
        })
    }

    pub(crate) fn check_owner(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match self.repository.owner().await?.check(&self.own) {
                Ok(true) => Ok(()),
                _ => Err(self.changed("has another owner than before, or none")),
            }
        })
    }

    async fn copy_tables<F: Future<Output = Result<Bytes>>>(
        &self,
        generation: &Generation,
        mut read: impl FnMut(usize, u64) -> F,
        show: impl Fn(u64, u64),
    ) -> Result<Added> {
        self.wait_for_pruning().await?;
        let present = self.repository.list(TABLES, "").await?.into_iter();
        let present: BTreeMap<_, _> = present.map(|object| (object.name, object.bytes)).collect();
        let files = generation.files()?;
        let total_bytes = files.iter().map(|file| file.bytes).sum();
        let (mut done_bytes, mut copied_bytes) = (0, 0);
        for (number, file) in files.iter().enumerate() {
            if present.get(&table_name(file)) != Some(&file.bytes) {
                let read = |offset| {
                    show(done_bytes + offset, total_bytes);
                    read(number, offset)
                };
                self.copy_table(file, read).await?;
                copied_bytes += file.bytes;
            }
            done_bytes += file.bytes;
            show(done_bytes, total_bytes);
        }
        Ok(Added { copied_bytes })
    }

    async fn copy_table<F: Future<Output = Result<Bytes>>>(
        &self,
        file: &BackupFile,
        mut read: impl FnMut(u64) -> F,
    ) -> Result<()> {
        let (repository, object) = (&self.repository, &format!("{TABLES}/{}", table_name(file)));
        let part_bytes = file.bytes.div_ceil(PART_COUNT_MAX).max(PIECE_BYTES as u64);
        let mut check = TableCheck::new(file);
        if file.bytes <= part_bytes {
            return repository
                .put(
                    object,
                    read_part(file, &mut check, file.bytes, &mut read).await?,
                )
                .await;
        }
        let id = repository.change(object, Change::BeginUpload).await?;
        let mut unfinished = Upload {
            repository,
            object,
            id: Some(id.clone()),
        };
        let (mut tags, mut number) = (Vec::new(), 0);
        while check.offset < file.bytes {
            let (offset, upload) = (check.offset, id.clone());
            let end = file.bytes.min(offset + part_bytes);
            let bytes = read_part(file, &mut check, end, &mut read).await?;
            number += 1;
            tags.push(
                repository
                    .change(
                        object,
                        Change::UploadPart {
                            upload,
                            number,
                            offset,
                            bytes,
                        },
                    )
                    .await?,
            );
        }
        let finish = Change::FinishUpload {
            upload: id,
            tags,
            bytes: file.bytes,
        };
        repository.change(object, finish).await?;
        unfinished.id = None;
        Ok(())
    }

    fn changed(&self, what: &str) -> RepositoryError {
        RepositoryError::Changed(format!("{} {what}", self.repository.target()))
    }
}

/// The request runs by itself. If it fails too, the parts stay until the bucket or a pruning removes them.
impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let abort = self.id.take().map(Change::AbortUpload);
        drop(abort.map(|abort| self.repository.change(self.object, abort)));
    }
}

/// The bytes of a table from where `check` is, up to `end`.
async fn read_part<F: Future<Output = Result<Bytes>>>(
    file: &BackupFile,
    check: &mut TableCheck<'_>,
    end: u64,
    read: &mut impl FnMut(u64) -> F,
) -> Result<Bytes> {
    let left = |offset| usize::try_from(end - offset).unwrap_or(usize::MAX);
    let mut part = Vec::with_capacity(left(check.offset));
    while check.offset < end {
        let mut piece = read(check.offset).await?;
        piece.truncate(left(check.offset));
        check.add(&piece).map_err(|fault| {
            RepositoryError::Source(format!("{} of the node is damaged: {fault}", file.name))
        })?;
        part.extend_from_slice(&piece);
    }
    Ok(part.into())
}
