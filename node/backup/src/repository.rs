//! Names and reads the objects of a target.

use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::{Clock, Executor, Rng};
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, Revision};
use kelp_storage::{BackupFile, Seams};
use xxhash_rust::xxh3::Xxh3;

use crate::error::{RepositoryError, Result};
use crate::generation::{self, Generation, GenerationName, table_name};
use crate::note::{self, Note};
use crate::prune::lease::DroppedLeases;
use crate::segment::{self, Segment, SegmentName};
use crate::shard::{SHARDS, shard_folder, shard_path};
use crate::store::directory::Directory;
use crate::store::threads::{BlockingStore, Threads};
use crate::store::{Change, Object, Pending, Store, s3};
use crate::target::Target;

pub(crate) const GENERATIONS: &str = "generations";
pub(crate) const POSITIONS: &str = "positions";
/// The generations that are being added. Their tables must not be removed.
pub(crate) const PENDING: &str = "pending";
pub(crate) const TABLES: &str = "tables";
pub(crate) const LOG: &str = "log";
pub(crate) const PRUNING: &str = "pruning";
pub(crate) const CLAIMS: &str = "claims";
pub(crate) const FOLDERS: [&str; 8] = [
    GENERATIONS,
    POSITIONS,
    PENDING,
    TABLES,
    LOG,
    PRUNING,
    CLAIMS,
    SHARDS,
];

pub(crate) const OWNER: &str = "OWNER";
/// The last time at which the archive was known to have all entries.
pub(crate) const IDLE: &str = "IDLE";

/// The size of one read of a table, and of a part of its upload. S3 demands at least 5 MiB.
pub(crate) const PIECE_BYTES: usize = 8 << 20;

/// The fault of an object that is absent.
pub(crate) const MISSING: &str = "it is missing";

/// The generations and the log archive of one shard. Any number of processes may use it at once.
#[derive(Clone)]
pub struct Repository {
    /// That of the whole cluster.
    pub(crate) store: Arc<dyn Store>,
    executor: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    /// That of shard 0.
    first_target: Target,
    target: Target,
    shard: GroupId,
    /// Ends the names of its pending markers.
    pub(crate) id: u64,
    pub(crate) dropped_leases: DroppedLeases,
}

impl Repository {
    /// The repository at `target`, which is not touched yet. `environment` has the variables of a bucket.
    /// A thread of the executor waits for each request, and may hang.
    pub fn open(
        target: Target,
        environment: &dyn Fn(&str) -> Option<String>,
        seams: &Seams,
    ) -> Result<Self> {
        let store: Arc<dyn BlockingStore> = match &target {
            Target::Directory(path) => Arc::new(Directory {
                vfs: Arc::clone(&seams.vfs),
                rng: Arc::clone(&seams.rng),
                path: path.clone(),
            }),
            Target::Bucket { bucket, prefix } => {
                Arc::new(s3::connect(bucket, prefix, environment, seams)?)
            }
        };
        let (executor, clock) = (Arc::clone(&seams.executor), Arc::clone(&seams.clock));
        Ok(Self::over(
            Arc::new(Threads {
                store,
                executor,
                clock,
            }),
            target,
            seams,
        ))
    }

    /// The repository in any store. `target` names it in messages.
    pub fn over(store: Arc<dyn Store>, target: Target, seams: &Seams) -> Self {
        Self {
            store,
            executor: Arc::clone(&seams.executor),
            clock: Arc::clone(&seams.clock),
            rng: Arc::clone(&seams.rng),
            first_target: target.clone(),
            target,
            shard: FIRST_SHARD,
            id: seams.rng.next_u64(),
            dropped_leases: DroppedLeases::default(),
        }
    }

    /// The repository of a shard of the same cluster, which is not touched yet.
    #[must_use]
    pub fn of_shard(&self, shard: GroupId) -> Self {
        let mut target = self.first_target.clone();
        match &mut target {
            Target::Directory(path) => *path = shard_path(path, shard),
            Target::Bucket { prefix, .. } => prefix.push_str(&shard_folder(shard)),
        }
        Self {
            target,
            shard,
            ..self.clone()
        }
    }

    /// Where it is.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Whose it is.
    pub fn shard(&self) -> GroupId {
        self.shard
    }

    /// The finished generations, oldest first.
    pub async fn generations(&self) -> Result<Vec<GenerationName>> {
        let objects = self.list(GENERATIONS, "").await?.into_iter();
        let mut names: Vec<_> = objects
            .filter_map(|object| GenerationName::parse(&object.name))
            .collect();
        names.sort();
        Ok(names)
    }

    /// Reads a generation; `None` if it has been removed.
    pub async fn generation(&self, name: GenerationName) -> Result<Option<Generation>> {
        let object = format!("{GENERATIONS}/{name}");
        match self.read_generation(&object).await? {
            Some(found) if found.name() != name => Err(self.damaged(&object, "it was renamed")),
            found => Ok(found),
        }
    }

    pub(crate) async fn has(&self, name: GenerationName) -> Result<bool> {
        Ok(self
            .read(&format!("{GENERATIONS}/{name}"), 0, 1)
            .await?
            .is_some())
    }

    /// The newest generation whose list is intact. A damaged one must not keep later ones out.
    pub(crate) async fn newest(&self) -> Result<Option<Generation>> {
        for name in self.generations().await?.into_iter().rev() {
            if let Some(found) = unless_damaged(self.generation(name).await)?.flatten() {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    pub(crate) async fn read_generation(&self, object: &str) -> Result<Option<Generation>> {
        self.decoded(object, generation::BYTES_MAX, Generation::decode)
            .await
    }

    pub(crate) async fn note(&self, object: &str) -> Result<Option<Note>> {
        self.decoded(object, note::BYTES_MAX, Note::decode).await
    }

    /// A note that a restore can do without; `None` also if it is damaged.
    pub(crate) async fn intact_note(&self, object: &str) -> Result<Option<Note>> {
        Ok(unless_damaged(self.note(object).await)?.flatten())
    }

    /// The note beside a generation. Release 0.3.0 has written none.
    pub(crate) async fn note_of(&self, name: GenerationName) -> Result<Option<Note>> {
        let note = self
            .intact_note(&format!("{POSITIONS}/{}", name.of_position()))
            .await?;
        Ok(note
            .filter(|own| (own.position.revision, own.time_ms) == (name.revision, name.taken_ms)))
    }

    /// The segments that end after `revision`, by their last revision.
    pub(crate) async fn segments_after(&self, revision: Revision) -> Result<Vec<SegmentName>> {
        let objects = self.list(LOG, &SegmentName::bound(revision)).await?;
        let parse = move || {
            objects
                .iter()
                .filter_map(|object| SegmentName::parse(&object.name))
                .collect()
        };
        self.compute(parse).await
    }

    pub(crate) async fn segment(&self, name: SegmentName) -> Result<Segment> {
        let object = format!("{LOG}/{name}");
        match self
            .decoded(&object, segment::BYTES_MAX, Segment::decode)
            .await?
        {
            Some(read) if SegmentName::of(&read.archived) == name => Ok(read),
            Some(_) => Err(self.damaged(&object, "it was renamed")),
            None => Err(self.damaged(&object, MISSING)),
        }
    }

    /// Passes each piece of a table with its offset to `take`, while the next one is read. The last
    /// one is checked first.
    pub(crate) async fn read_table(
        &self,
        file: &BackupFile,
        mut take: impl FnMut(u64, Bytes) -> Result<()>,
    ) -> Result<()> {
        let name = format!("{TABLES}/{}", table_name(file));
        let request = |offset| (offset < file.bytes).then(|| self.read(&name, offset, PIECE_BYTES));
        let (mut check, mut next) = (TableCheck::new(file), request(0));
        while let Some(piece) = next {
            let piece = piece.await?.ok_or_else(|| self.damaged(&name, MISSING))?;
            let offset = check.offset;
            next = request(offset + piece.len() as u64);
            check
                .add(&piece)
                .map_err(|fault| self.damaged(&name, fault))?;
            take(offset, piece)?;
        }
        Ok(())
    }

    pub(crate) fn list(&self, folder: &str, after: &str) -> Pending<Vec<Object>> {
        self.store.list(self.path(folder), after.to_owned())
    }

    pub(crate) fn read(
        &self,
        object: &str,
        offset: u64,
        bytes_max: usize,
    ) -> Pending<Option<Bytes>> {
        self.store.read(self.path(object), offset, bytes_max)
    }

    pub(crate) fn change(&self, object: &str, change: Change) -> Pending<String> {
        self.store.change(self.path(object), change)
    }

    pub(crate) async fn put(&self, object: &str, bytes: impl Into<Bytes>) -> Result<()> {
        self.change(object, Change::Put(bytes.into()))
            .await
            .map(drop)
    }

    pub(crate) async fn remove(&self, object: &str) -> Result<()> {
        self.change(object, Change::Remove).await.map(drop)
    }

    /// Runs work that would hold up the other tasks of a node.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        Ok(kelp_seams::blocking(&*self.executor, work).await?)
    }

    pub(crate) fn damaged(&self, object: &str, fault: &'static str) -> RepositoryError {
        let object = format!("{}/{object}", self.target);
        RepositoryError::Damaged { object, fault }
    }

    async fn decoded<T: Send + 'static>(
        &self,
        object: &str,
        bytes_max: usize,
        decode: fn(&[u8]) -> std::result::Result<T, &'static str>,
    ) -> Result<Option<T>> {
        let Some(bytes) = self.read(object, 0, bytes_max).await? else {
            return Ok(None);
        };
        let decoded = self.compute(move || decode(&bytes)).await?;
        decoded
            .map(Some)
            .map_err(|fault| self.damaged(object, fault))
    }

    pub(crate) fn path(&self, object: &str) -> String {
        shard_folder(self.shard) + object
    }
}

/// `None` for a damaged object, which the caller passes over.
pub(crate) fn unless_damaged<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error @ RepositoryError::Damaged { .. }) => {
            tracing::warn!(%error, "an object of the backups is passed over");
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// Compares the pieces of a table with its length and hash.
pub(crate) struct TableCheck<'a> {
    file: &'a BackupFile,
    pub(crate) offset: u64,
    hasher: Xxh3,
}

impl<'a> TableCheck<'a> {
    pub(crate) fn new(file: &'a BackupFile) -> Self {
        let (offset, hasher) = (0, Xxh3::new());
        Self {
            file,
            offset,
            hasher,
        }
    }

    pub(crate) fn add(&mut self, piece: &[u8]) -> std::result::Result<(), &'static str> {
        self.offset += piece.len() as u64;
        self.hasher.update(piece);
        if piece.is_empty() || self.offset > self.file.bytes {
            Err("it has another length")
        } else if self.offset == self.file.bytes && self.hasher.digest() != self.file.hash() {
            Err("it has other bytes")
        } else {
            Ok(())
        }
    }
}
