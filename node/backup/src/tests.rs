#![expect(
    clippy::disallowed_methods,
    reason = "golden files and the mock of S3 are outside every seam"
)]

mod admissions;
mod formats;
mod interruptions;
mod plans;
mod s3;
mod shards;

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::{Arc, mpsc};

use futures_util::FutureExt as _;
use kelp_seams::{
    BlockingWork, Clock, Executor, Job, JobHandle, OsRng, SystemClock, ThreadExecutor, WallMillis,
};
use kelp_state::{ClusterId, Position, Relation, Revision};
use kelp_storage::raft::PinnedVersion;
use kelp_storage::seams::RealFs;
use kelp_storage::{Backup, Database, DatabaseOptions, Seams, WriteBatch};

use crate::error::Result;
use crate::{Added, Generation, History, NewGeneration, Repository, Retention, Target, Writer};

/// The cluster of each [`state`].
const CLUSTER: ClusterId = ClusterId::new([7; 16]);

/// Runs blocking work on the caller's thread, so that no future ever waits.
struct OnCaller(ThreadExecutor);

impl Executor for OnCaller {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        self.0.spawn(name, job)
    }

    fn run_blocking(&self, work: BlockingWork) {
        work()();
    }
}

fn now<T>(call: impl Future<Output = T>) -> T {
    call.now_or_never()
        .expect("all work runs on the caller's thread")
}

fn open(target: &Path, variables: &[(&str, &str)], clock: Arc<dyn Clock>) -> Result<Repository> {
    let environment = |name: &str| {
        let found = variables.iter().find(|(own, _)| *own == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    let seams = Seams {
        vfs: Arc::new(RealFs),
        executor: Arc::new(OnCaller(ThreadExecutor::new(Arc::clone(&clock)))),
        rng: Arc::new(OsRng::open().unwrap()),
        clock,
    };
    Repository::open(Target::parse(target).unwrap(), &environment, &seams)
}

fn repository(target: &Path) -> Repository {
    open(target, &[], Arc::new(SystemClock::new())).unwrap()
}

/// Admits a state of `cluster` that continues all that the target has.
fn admit(store: &Repository, cluster: ClusterId) -> Result<Writer> {
    let own = Position::new(cluster, store.shard(), Revision::new(1 << 40));
    let admission = now(store.end(None))?.admit(own, false, |_| Ok(Relation::Past))?;
    now(admission.open())
}

fn writer(store: &Repository) -> Writer {
    admit(store, CLUSTER).unwrap()
}

fn add(writer: &Writer, generation: &Generation, tables: &PinnedVersion) -> Result<Added> {
    let new = NewGeneration {
        backup: generation.backup.clone(),
        position: generation.listed_position(writer.repository.shard()),
        is_archived: false,
    };
    let read = |file, offset| std::future::ready(Ok(tables.read(file, offset, 100).unwrap()));
    now(writer.add(new, read, |_, _| {}))
}

fn prune(writer: &Writer, keep: NonZeroUsize) -> Result<usize> {
    now(writer.prune(Retention { keep, every: None }))
}

/// A database with two tables, and the generation of them at `revision`.
fn state(folder: &Path, revision: u64) -> (Database, Generation, PinnedVersion) {
    let clock = Arc::new(SystemClock::new());
    let seams = Seams {
        vfs: Arc::new(RealFs),
        executor: Arc::new(ThreadExecutor::new(clock.clone())),
        rng: Arc::new(OsRng::open().unwrap()),
        clock: clock.clone(),
    };
    let directory = folder.join(format!("data{revision}"));
    let database = Database::open(&directory, DatabaseOptions::default(), seams).unwrap();
    let keyspace = database.unlogged_keyspace("state").unwrap();
    let (sender, flushed) = mpsc::channel();
    keyspace.on_flushed(Arc::new(move || _ = sender.send(())));
    for (count, key) in [(1, "a"), (2, "b")] {
        let mut batch = WriteBatch::new();
        batch.put(key, "value");
        keyspace.write(batch).unwrap();
        keyspace.flush();
        while keyspace.pin().file_count() < count {
            flushed.recv().unwrap();
        }
    }
    let files = keyspace.pin();
    let backup = Backup {
        owner: [7; 16],
        taken: WallMillis::new(clock.wall().get()),
        revision,
        description: files.description(),
    };
    let history = History::default();
    (database, Generation { backup, history }, files)
}
