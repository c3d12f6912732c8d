//! What an operator runs beside the cluster: verify, restore and recover.
//!
//! They block and use threads, so they run outside the simulated world, on copies in memory.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kelp_backup::{Coverage, Destination, Goal, Repository, RepositoryError, Restored};
use kelp_raft::{NewCluster, RestoreAs, Until};
use kelp_seams::{
    BlockingWork, Executor, Job, JobHandle, ManualClock, SeededRng, SteppedExecutor,
    ThreadExecutor, WallMillis,
};
use kelp_server::node::GROUP;
use kelp_server::replica::features::KNOWN_FEATURES;
use kelp_server::replica::restored;
use kelp_state::{ClusterId, GroupId, Member, NodeId, StateReader, StateView};
use kelp_storage::seams::Vfs;
use kelp_storage::testing::MemFs;
use kelp_storage::{Database, DatabaseOptions, Seams};

use super::store::{Frozen, target};
use crate::sim::SimDisk;
use crate::sim::scenario::copies::copy_files;
use crate::sim::setup::DIRECTORY;

/// The id of every restored cluster.
pub(super) const RESTORED_CLUSTER: ClusterId = ClusterId::new([9; 16]);

/// A restore, and what is read from its result.
pub(in crate::sim) struct Restore {
    pub(in crate::sim) role: RestoreAs,
    pub(in crate::sim) until: Option<Until>,
    pub(in crate::sim) node: NodeId,
    pub(in crate::sim) now: WallMillis,
}

/// What `kelp backup verify` finds.
pub(in crate::sim) struct Verdict {
    /// Why a plain restore would fail.
    pub(in crate::sim) obstacle: Option<String>,
    pub(in crate::sim) coverage: Coverage,
}

impl Restore {
    /// Returns the end of the restored state, what `read` takes from that, and its files.
    pub(in crate::sim) fn run<T: Send>(
        &self,
        store: Frozen,
        read: impl FnOnce(&StateView) -> T + Send,
    ) -> Result<(Restored, T, MemFs), RepositoryError> {
        outside(self.now, self.node, async |seams: Seams, files: MemFs| {
            let repository =
                Repository::over(Arc::new(store), target(), &seams).of_shard(self.role.shard());
            let plan = repository
                .plan(self.until.map(Goal::Exact).as_ref())
                .await?;
            let new = &NewCluster {
                cluster: RESTORED_CLUSTER,
                group: GROUP,
                node: self.node,
                member: Member::default(),
            };
            let database = &open(seams);
            let into = Destination {
                database,
                new,
                role: self.role,
                known: KNOWN_FEATURES,
                keeps_users: true,
            };
            let outcome = repository.restore(plan, into, &|_| {}).await;
            let state = StateReader::open(database, GROUP).expect("the disk does not fail");
            let found = outcome.map(|outcome| (outcome.restored, read(&state.view())));
            database.close().expect("the disk does not fail");
            restored::mark(&files, Path::new(DIRECTORY)).expect("the disk does not fail");
            found.map(|(restored, found)| (restored, found, files))
        })
    }
}

impl Verdict {
    pub(in crate::sim) fn fault(&self) -> Option<&String> {
        self.obstacle.as_ref().or(self.coverage.faults.first())
    }
}

pub(in crate::sim) fn verify(store: Frozen, shard: GroupId) -> Result<Verdict, RepositoryError> {
    outside(
        WallMillis::new(0),
        NodeId::new(0),
        async |seams: Seams, _| {
            let repository = Repository::over(Arc::new(store), target(), &seams).of_shard(shard);
            let inventory = repository.verify(&|_| {}).await?;
            let obstacle = inventory.plan(None).err().map(|error| error.to_string());
            Ok(Verdict {
                obstacle,
                coverage: inventory.coverage(),
            })
        },
    )
}

/// The files of a stopped node, after `kelp recover --unsafe`.
pub(in crate::sim) fn recover(
    disk: &SimDisk,
    node: NodeId,
    now: WallMillis,
) -> Result<MemFs, Box<dyn Error>> {
    let copy = MemFs::new();
    copy_files(disk, &copy, Path::new(DIRECTORY))?;
    let recovered = outside(now, node, async |seams: Seams, _| {
        let database = open(Seams {
            vfs: Arc::new(copy.clone()),
            ..seams
        });
        let survivor = kelp_raft::survivor(&database, GROUP);
        let recovered =
            survivor.and_then(|survivor| kelp_raft::recover(&database, GROUP, &survivor));
        database.close().expect("the disk does not fail");
        recovered
    });
    recovered?;
    Ok(copy)
}

/// Puts `files` onto an empty disk.
pub(in crate::sim) fn install(files: &dyn Vfs, disk: &SimDisk) {
    copy_files(files, disk, Path::new(DIRECTORY)).expect("neither disk fails");
    disk.sync_dir(Path::new("/")).expect("it does not fail");
    disk.finish_all();
}

/// Runs `work` on another thread, so that the hash maps of the simulated one get the same keys in each run.
fn outside<T: Send>(
    now: WallMillis,
    node: NodeId,
    work: impl AsyncFnOnce(Seams, MemFs) -> T + Send,
) -> T {
    let run = move || {
        let (clock, files) = (Arc::new(ManualClock::new()), MemFs::new());
        clock.set_wall(now);
        let seams = Seams {
            vfs: Arc::new(files.clone()),
            executor: Arc::new(WithoutCompaction {
                threads: ThreadExecutor::new(clock.clone()).with_blocking_threads(1),
                never_stepped: SteppedExecutor::new(clock.clone()),
            }),
            rng: Arc::new(SeededRng::new(now.get() ^ u64::from(node.get()) << 48)),
            clock,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime
            .expect("it needs memory only")
            .block_on(work(seams, files))
    };
    let joined = kelp_sim_shims::outside(|| std::thread::scope(|scope| scope.spawn(run).join()));
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Nothing is compacted, so the files do not depend on the pace of the threads. No option ensures that.
struct WithoutCompaction {
    threads: ThreadExecutor,
    never_stepped: SteppedExecutor,
}

impl Executor for WithoutCompaction {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        if name == "compaction" {
            self.never_stepped.spawn(name, job)
        } else {
            self.threads.spawn(name, job)
        }
    }

    fn run_blocking(&self, work: BlockingWork) {
        self.threads.run_blocking(work);
    }
}

fn open(seams: Seams) -> Database {
    let options = DatabaseOptions {
        wal_file_bytes: 16 << 10,
        wal_mapped: false,
        flush_interval: Duration::from_hours(1),
        level_0_compaction_tables: 500,
        level_0_stop_tables: 1_000,
        scrub_interval: None,
        ..DatabaseOptions::default()
    };
    let database = Database::open(Path::new(DIRECTORY), options, seams);
    database.expect("the disk does not fail")
}
