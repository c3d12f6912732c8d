//! Adds generations and segments to a target, and reads them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::{ArchivedEntries, ClusterId, GroupId, Revision};
use kelp_seams::{Clock, Rng};
use kelp_storage::{BackupFile, Vfs};
use xxhash_rust::xxh3::Xxh3;

use crate::error::{RepositoryError, Result};
use crate::generation::{self, Generation, GenerationName, table_name};
use crate::segment::{self, SegmentName};
use crate::store::directory::Directory;
use crate::store::{Store, s3};
use crate::target::Target;

/// This object marks a repository, and holds `FORMAT`.
const MARKER: &str = "KELP-BACKUPS";
const FORMAT: &str = "kelp backups 1\n";

pub(crate) const GENERATIONS: &str = "generations";
/// The generations that are being added. Their tables must not be removed.
pub(crate) const PENDING: &str = "pending";
pub(crate) const TABLES: &str = "tables";
pub(crate) const LOG: &str = "log";
pub(crate) const PRUNING: &str = "pruning";
pub(crate) const FOLDERS: [&str; 5] = [GENERATIONS, PENDING, TABLES, LOG, PRUNING];

/// The size of one read of a table.
const PIECE_BYTES: usize = 8 << 20;

/// The tables of the state that is being added.
pub trait Source {
    /// Bytes of the table with this 0-based index, from `offset`; none only at its end.
    fn read(&mut self, file: usize, offset: u64) -> std::result::Result<Bytes, String>;

    /// Called with the bytes that the repository has so far, and those of all tables.
    fn reached(&mut self, _bytes: u64, _total_bytes: u64) {}
}

/// A generation that was added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Added {
    /// The bytes of the tables that the repository lacked.
    pub copied_bytes: u64,
}

/// The generations and the log archive of one shard. Any number of processes may use it at once.
#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) target: Target,
    /// Ends the names of its pending markers.
    pub(crate) id: u64,
    /// The repository of shard 0, and the number of this shard if it is another.
    pub(crate) part_of: Option<(Arc<Self>, GroupId)>,
}

impl Repository {
    /// The repository at `target`, which is not touched yet. `environment` has the `AWS_*` variables.
    pub fn new(
        target: Target,
        environment: &dyn Fn(&str) -> Option<String>,
        vfs: Arc<dyn Vfs>,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
    ) -> Result<Self> {
        let store: Arc<dyn Store> = match &target {
            Target::Directory(path) => Arc::new(Directory {
                vfs,
                rng: Arc::clone(&rng),
                path: path.clone(),
                near_miss: target.near_miss(),
            }),
            Target::Bucket { bucket, prefix } => Arc::new(s3::connect(
                bucket,
                prefix,
                environment,
                Arc::clone(&clock),
            )?),
        };
        Ok(Self {
            store,
            id: rng.next_u64(),
            part_of: None,
            clock,
            rng,
            target,
        })
    }

    /// Where it is.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Whether the target is a repository already.
    pub fn exists(&self) -> Result<bool> {
        match self.store.read(MARKER, 0, FORMAT.len() + 1)? {
            Some(found) if found != FORMAT => {
                Err(self.damaged(MARKER, "it is of a newer format, or was changed"))
            }
            found => Ok(found.is_some()),
        }
    }

    /// Makes the target a repository, unless it is one.
    pub fn prepare(&self) -> Result<()> {
        if self.exists()? {
            return Ok(());
        }
        self.register()?;
        // Another process may have made it meanwhile.
        if let Err(error) = self.store.check_unused() {
            return self.exists()?.then_some(()).ok_or(error);
        }
        self.store.put(MARKER, FORMAT.as_bytes())
    }

    /// The finished generations, oldest first.
    pub fn generations(&self) -> Result<Vec<GenerationName>> {
        let objects = self.store.list(GENERATIONS, "")?.into_iter();
        let mut names: Vec<_> = objects
            .filter_map(|object| GenerationName::parse(&object.name))
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Reads a generation; `None` if it has been removed.
    pub fn generation(&self, name: GenerationName) -> Result<Option<Generation>> {
        self.read_generation(&format!("{GENERATIONS}/{name}"))
    }

    /// Whether the generation exists.
    pub fn has(&self, name: GenerationName) -> Result<bool> {
        let first = self.store.read(&format!("{GENERATIONS}/{name}"), 0, 1)?;
        Ok(first.is_some())
    }

    /// The newest generation whose list is intact. A damaged one must not keep later ones out.
    pub fn newest(&self) -> Result<Option<Generation>> {
        for name in self.generations()?.into_iter().rev() {
            match self.generation(name) {
                Err(error @ RepositoryError::Damaged { .. }) => {
                    tracing::error!(%error, "a generation is passed over");
                }
                Ok(None) => {}
                found => return found,
            }
        }
        Ok(None)
    }

    /// Copies the tables that the repository lacks, and then adds `generation`. The caller has
    /// checked it with [`check_relation`](crate::check_relation).
    pub fn add(&self, generation: &Generation, source: &mut dyn Source) -> Result<Added> {
        let (name, encoded) = (generation.name(), generation.encode());
        let own = format!("-{:016x}", self.id);
        let pending = format!("{PENDING}/{}{own}", name.taken_ms);
        // Those of earlier tries go first, because the target may be full.
        for earlier in self.store.list(PENDING, "")? {
            if earlier.name.ends_with(&own) {
                self.store.remove(&format!("{PENDING}/{}", earlier.name))?;
            }
        }
        self.store.put(&pending, &encoded)?;
        let added = self.copy_tables(generation, source).and_then(|added| {
            // It is gone if this backup took so long that another one gave up on it.
            if self.store.read(&pending, 0, 1)?.is_none() {
                let text = "the backup took too long, and its files may have been removed";
                return Err(RepositoryError::Refused(text.to_owned()));
            }
            self.store.put(&format!("{GENERATIONS}/{name}"), &encoded)?;
            Ok(added)
        });
        // After a failure it stays, so that the next try finds the tables. It expires by itself.
        if added.is_ok()
            && let Err(error) = self.store.remove(&pending)
        {
            tracing::warn!(%error, "the marker of a finished backup stays for a day");
        }
        added
    }

    /// Adds entries of `cluster` to the archive.
    pub fn archive(&self, cluster: ClusterId, entries: &ArchivedEntries) -> Result<()> {
        let name = format!("{LOG}/{}", SegmentName::of(entries));
        self.store.put(&name, &segment::encode(cluster, entries))
    }

    /// The last segment of the archive that continues `generation` without a gap, if any, and the
    /// highest revision in the whole archive.
    pub fn archive_end(
        &self,
        generation: GenerationName,
    ) -> Result<(Option<ArchivedEntries>, Revision)> {
        let segments = self.segments_after(generation.revision)?;
        let highest = segments
            .last()
            .map_or(generation.revision, |last| last.through);
        let last = crate::restore::chain(generation.revision, &segments).pop();
        let last = last.map(|name| self.segment(name)).transpose()?;
        Ok((last.map(|(_, entries)| entries), highest))
    }

    /// The highest revision in the archive, or `revision` if it has no higher one.
    pub fn highest_revision(&self, revision: Revision) -> Result<Revision> {
        let segments = self.segments_after(revision)?;
        Ok(segments.last().map_or(revision, |last| last.through))
    }

    /// Reads every table of every generation and every segment, and checks them. Returns the newest
    /// generation. `on_read` gets the size of each piece.
    pub fn verify(&self, on_read: &dyn Fn(u64)) -> Result<Generation> {
        let (mut files, mut newest) = (BTreeMap::new(), None);
        let names = self.generations()?;
        for name in &names {
            newest = self.generation(*name)?.or(newest);
            for file in newest.as_ref().map_or(Ok(Vec::new()), Generation::files)? {
                files.insert(table_name(&file), file);
            }
        }
        let (newest, oldest) = match (newest, self.origin()?) {
            (Some(newest), _) => (newest, names[0]),
            // Its tables are checked with the parent.
            (None, Some(origin)) => (self.plan(None)?.generation, origin.into()),
            (None, None) => return Err(self.no_generation()),
        };
        for file in files.values() {
            self.read_table(file, &mut |_, piece| {
                on_read(piece.len() as u64);
                Ok(())
            })?;
        }
        for name in self.segments_after(oldest.revision)? {
            self.segment(name)?;
        }
        Ok(newest)
    }

    /// Passes each piece of a table with its offset to `take`. The last one is checked first.
    pub(crate) fn read_table(
        &self,
        file: &BackupFile,
        take: &mut dyn FnMut(u64, Bytes) -> Result<()>,
    ) -> Result<()> {
        let name = format!("{TABLES}/{}", table_name(file));
        let mut check = TableCheck::new(file);
        while check.offset < file.bytes {
            let offset = check.offset;
            let piece = self.store.read(&name, offset, PIECE_BYTES)?;
            let piece = piece.ok_or_else(|| self.damaged(&name, "it is missing"))?;
            check
                .add(&piece)
                .map_err(|fault| self.damaged(&name, fault))?;
            take(offset, piece)?;
        }
        Ok(())
    }

    /// The segments that end after `revision`, by their last revision.
    pub(crate) fn segments_after(&self, revision: Revision) -> Result<Vec<SegmentName>> {
        let objects = self.store.list(LOG, &SegmentName::bound(revision))?;
        Ok(objects
            .iter()
            .filter_map(|object| SegmentName::parse(&object.name))
            .collect())
    }

    pub(crate) fn segment(&self, name: SegmentName) -> Result<(ClusterId, ArchivedEntries)> {
        let object = format!("{LOG}/{name}");
        let bytes = self.store.read(&object, 0, segment::BYTES_MAX)?;
        let decoded = bytes.map_or(Err("it is missing"), |bytes| segment::decode(&bytes));
        let is_named = |(_, entries): &(_, ArchivedEntries)| SegmentName::of(entries) == name;
        let checked =
            decoded.and_then(|read| is_named(&read).then_some(read).ok_or("it was renamed"));
        checked.map_err(|fault| self.damaged(&object, fault))
    }

    pub(crate) fn read_generation(&self, object: &str) -> Result<Option<Generation>> {
        let bytes = self.store.read(object, 0, generation::BYTES_MAX)?;
        let decoded = bytes.map(|bytes| Generation::decode(&bytes)).transpose();
        decoded.map_err(|fault| self.damaged(object, fault))
    }

    pub(crate) fn no_generation(&self) -> RepositoryError {
        RepositoryError::NotCovered(format!("{} holds no finished backup", self.target))
    }

    pub(crate) fn damaged(&self, object: &str, fault: &'static str) -> RepositoryError {
        let object = format!("{}/{object}", self.target);
        RepositoryError::Damaged { object, fault }
    }

    fn copy_tables(&self, generation: &Generation, source: &mut dyn Source) -> Result<Added> {
        self.wait_for_pruning()?;
        let present = self.store.list(TABLES, "")?.into_iter();
        let present: BTreeMap<_, _> = present.map(|object| (object.name, object.bytes)).collect();
        let files = generation.files()?;
        let total_bytes = files.iter().map(|file| file.bytes).sum();
        let (mut done_bytes, mut copied_bytes) = (0, 0);
        for (number, file) in files.iter().enumerate() {
            let name = table_name(file);
            if present.get(&name) != Some(&file.bytes) {
                let mut check = TableCheck::new(file);
                let mut fill = |buffer: &mut Vec<u8>, count: usize| {
                    let end = buffer.len() + count;
                    while buffer.len() < end {
                        let read = source.read(number, check.offset);
                        let mut piece = read.map_err(RepositoryError::Source)?;
                        piece.truncate(end - buffer.len());
                        check.add(&piece).map_err(|fault| {
                            RepositoryError::Source(format!(
                                "{} of the node is damaged: {fault}",
                                file.name
                            ))
                        })?;
                        buffer.extend_from_slice(&piece);
                    }
                    source.reached(done_bytes + check.offset, total_bytes);
                    Ok(())
                };
                self.store
                    .write(&format!("{TABLES}/{name}"), file.bytes, &mut fill)?;
                copied_bytes += file.bytes;
            }
            done_bytes += file.bytes;
            source.reached(done_bytes, total_bytes);
        }
        Ok(Added { copied_bytes })
    }
}

/// Compares the pieces of a table with its length and hash.
struct TableCheck<'a> {
    file: &'a BackupFile,
    offset: u64,
    hasher: Xxh3,
}

impl<'a> TableCheck<'a> {
    fn new(file: &'a BackupFile) -> Self {
        let (offset, hasher) = (0, Xxh3::new());
        Self {
            file,
            offset,
            hasher,
        }
    }

    fn add(&mut self, piece: &[u8]) -> std::result::Result<(), &'static str> {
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

#[expect(
    clippy::disallowed_methods,
    reason = "a repository is used from a thread that may block"
)]
pub(crate) fn pause(time: Duration) {
    std::thread::sleep(time);
}
