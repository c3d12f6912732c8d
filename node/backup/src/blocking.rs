//! The blocking interface of release 0.3.0. Its callers check the history themselves.

use std::cell::RefCell;
use std::num::NonZeroUsize;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use kelp_raft::shard::{FIRST_SHARD, Origin};
use kelp_raft::{
    ArchivedEntries, ClusterId, GroupId, KnownFeatures, NewCluster, RestoreAs, Revision, Until,
};
use kelp_seams::{BlockingWork, Clock, Executor, Job, JobHandle, Rng, ThreadExecutor};
use kelp_storage::{Database, Seams, Vfs};

use crate::error::{RepositoryError, Result};
use crate::generation::{Generation, GenerationName};
use crate::inventory::Scope;
use crate::marker::{MARKER, Marker};
use crate::plan::{Reach, RestorePlan};
use crate::repository::AsyncRepository;
use crate::restore::{Destination, Restored};
use crate::retention::Retention;
use crate::segment;
use crate::target::Target;
use crate::until::Goal;
use crate::writer::{Added, Writer};

/// The tables of the state that is being added.
pub trait Source {
    /// Bytes of the table with this 0-based index, from `offset`; none only at its end.
    fn read(&mut self, file: usize, offset: u64) -> std::result::Result<Bytes, String>;

    /// Called with the bytes that the repository has so far, and those of all tables.
    fn reached(&mut self, _bytes: u64, _total_bytes: u64) {}
}

/// An [`AsyncRepository`] whose calls block.
#[derive(Clone)]
pub struct Repository {
    pub(crate) inner: AsyncRepository,
}

/// What a restore reads.
pub struct Plan {
    /// The generation that it starts from.
    pub generation: Generation,
    repository: AsyncRepository,
    inner: RestorePlan,
}

/// Runs blocking work on the caller's thread, so that no future ever waits.
struct OnCaller(ThreadExecutor);

impl Repository {
    /// The repository at `target`, which is not touched yet. `environment` has the variables of a bucket.
    pub fn new(
        target: Target,
        environment: &dyn Fn(&str) -> Option<String>,
        vfs: Arc<dyn Vfs>,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
    ) -> Result<Self> {
        let executor = Arc::new(OnCaller(ThreadExecutor::new(Arc::clone(&clock))));
        let inner = AsyncRepository::open(
            target,
            environment,
            &Seams {
                vfs,
                clock,
                rng,
                executor,
            },
        )?;
        Ok(Self { inner })
    }

    /// Where it is.
    pub fn target(&self) -> &Target {
        self.inner.target()
    }

    /// Whether the target has the marker of a repository.
    pub fn exists(&self) -> Result<bool> {
        match now(self.inner.marker())? {
            Marker::Damaged => Err(self.inner.damaged(MARKER, "it was changed")),
            marker => Ok(marker != Marker::Absent),
        }
    }

    /// Makes the target a repository, unless it is one.
    pub fn prepare(&self) -> Result<()> {
        now(self.inner.of_shard(FIRST_SHARD).mark(1))?;
        now(self.inner.register())?;
        now(self.inner.mark(1))
    }

    /// The finished generations, oldest first.
    pub fn generations(&self) -> Result<Vec<GenerationName>> {
        now(self.inner.generations())
    }

    /// Reads a generation; `None` if it has been removed.
    pub fn generation(&self, name: GenerationName) -> Result<Option<Generation>> {
        now(self.inner.generation(name))
    }

    /// Whether the generation exists.
    pub fn has(&self, name: GenerationName) -> Result<bool> {
        now(self.inner.has(name))
    }

    /// The newest generation whose list is intact.
    pub fn newest(&self) -> Result<Option<Generation>> {
        now(self.inner.newest())
    }

    /// Copies the tables that the repository lacks, and then adds `generation`. The caller has
    /// checked it with [`Generation::check_next`].
    pub fn add(&self, generation: &Generation, source: &mut dyn Source) -> Result<Added> {
        let source = RefCell::new(source);
        let read = |file, offset| {
            let piece = source.borrow_mut().read(file, offset);
            std::future::ready(piece.map_err(RepositoryError::Source))
        };
        let show = |bytes, total_bytes| source.borrow_mut().reached(bytes, total_bytes);
        now(self.writer().add_noted(generation, None, read, show))
    }

    /// Adds entries of `cluster` to the archive.
    pub fn archive(&self, cluster: ClusterId, entries: &ArchivedEntries) -> Result<()> {
        now(self.writer().archive(cluster, entries.clone(), None))
    }

    /// The last segment of the archive that continues `generation` without a gap, if any, and the
    /// highest revision in the whole archive.
    pub fn archive_end(
        &self,
        generation: GenerationName,
    ) -> Result<(Option<ArchivedEntries>, Revision)> {
        let segments = now(self.inner.segments_after(generation.revision))?;
        let highest = segments
            .last()
            .map_or(generation.revision, |last| last.through);
        let last = segment::chain(generation.revision, &segments).last();
        let last = last.map(|name| now(self.inner.segment(name))).transpose()?;
        Ok((last.map(|segment| segment.archived), highest))
    }

    /// Reads every table of every generation and every segment, and checks them. Returns the newest
    /// generation. `on_read` gets the size of each piece.
    pub fn verify(&self, on_read: &dyn Fn(u64)) -> Result<Generation> {
        let inventory = now(self.inner.verify(on_read))?;
        let of_generations = inventory
            .listed
            .iter()
            .filter_map(|own| own.damage.as_ref());
        let of_segments = inventory.damaged_segments.iter().map(|(_, damage)| damage);
        match of_generations.chain(of_segments).next() {
            Some(damage) => Err(damage.clone().into()),
            None => Ok(inventory.plan(None)?.generation().clone()),
        }
    }

    /// The reach of each generation, oldest first.
    pub fn reaches(&self) -> Result<Vec<Reach>> {
        Ok(now(self.inner.inventory(Scope::All))?.reaches())
    }

    /// Plans a restore up to `until`, or of all that the repository has.
    pub fn plan(&self, until: Option<Until>) -> Result<Plan> {
        let inner = now(self.inner.plan(until.map(Goal::Exact).as_ref()))?;
        let (generation, repository) = (inner.generation().clone(), self.inner.clone());
        Ok(Plan {
            generation,
            repository,
            inner,
        })
    }

    /// Keeps the newest `keep` generations, those that a new shard builds on, and the archive from
    /// the oldest of them on. Returns how many generations were removed.
    pub fn prune(&self, keep: NonZeroUsize) -> Result<usize> {
        now(self.writer().prune(Retention { keep, every: None }))
    }

    /// The repository of a shard of the same cluster, which is not touched yet.
    #[must_use]
    pub fn of_shard(&self, shard: GroupId) -> Self {
        Self {
            inner: self.inner.of_shard(shard),
        }
    }

    /// Shard 0, and the shards that have prepared a repository here, in order.
    pub fn shards(&self) -> Result<Vec<GroupId>> {
        now(self.inner.shards())
    }

    /// Refuses a target whose shard 0 is of another cluster.
    pub fn check_cluster(&self, cluster: ClusterId) -> Result<()> {
        let newest = self.of_shard(FIRST_SHARD).newest()?;
        newest.map_or(Ok(()), |own| {
            own.check_next(cluster, own.name().revision, &own.history)
        })
    }

    /// Lets the archive of a child continue that of its parent.
    pub fn continue_parent(&self, origin: Origin) -> Result<()> {
        now(self.writer().continue_parent(origin))
    }

    /// Where the archive continues that of a parent, if it does.
    pub fn origin(&self) -> Result<Option<Origin>> {
        now(self.inner.origin())
    }

    pub(crate) fn writer(&self) -> Writer {
        Writer::new(self.inner.clone(), None, Default::default())
    }
}

impl Plan {
    /// Restores into an empty `database`, and blocks until that is durable. `on_read` gets the size
    /// of each piece of a table.
    pub fn restore(
        &self,
        database: &Database,
        new: &NewCluster,
        role: RestoreAs,
        known: KnownFeatures,
        keeps_users: bool,
        on_read: &dyn Fn(u64),
    ) -> Result<Restored> {
        let into = Destination {
            database,
            new,
            role,
            known,
            keeps_users,
        };
        Ok(now(self.repository.restore(self.inner.clone(), into, on_read))?.restored)
    }
}

impl Executor for OnCaller {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        self.0.spawn(name, job)
    }

    fn run_blocking(&self, work: BlockingWork) {
        work()();
    }
}

pub(crate) fn now<T>(call: impl Future<Output = T>) -> T {
    call.now_or_never()
        .expect("all work runs on the caller's thread")
}
