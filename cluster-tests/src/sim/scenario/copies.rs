//! Backup, restore, and recovery from a lost majority.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kelp_raft::{NewCluster, PinnedState};
use kelp_seams::{Clock, SeededRng, SystemClock, ThreadExecutor, WallMillis};
use kelp_state::{ClusterId, GroupId, LogIndex, Member, NodeId, StateReader, StateView};
use kelp_storage::seams::Vfs;
use kelp_storage::testing::MemFs;
use kelp_storage::{Backup, BackupFolder, Database, DatabaseOptions, Seams};

use super::asking::ask;
use super::{
    Scenario, demand, follower, isolate, leader, not_staged, reach_enough_load, reconnect, staged,
};
use crate::sim::cluster::Cluster;
use crate::sim::net::Death;
use crate::sim::setup::DIRECTORY;
use crate::sim::states::{Held, difference, records};
use crate::sim::world::World;
use crate::sim::{Cut, Failure, NetProfile};

/// The keys of audit records begin with this (docs/formats/access.md).
const AUDIT: &[u8] = &[0x08, 0x04];

/// Backups are taken from all nodes, also from one that is cut off and does not know what was acknowledged
/// since. The last one is restored into a new cluster.
pub(super) const BACKUP: Scenario = Scenario {
    name: "backup-of-a-straggler",
    about: "a backup has all that was acknowledged before, or is refused, and holds what the node held",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.profile = NetProfile::CALM;
        plan.add_redis_workload();
    },
    script: backup,
};

/// All nodes lose their power, and one of them is made the only member of its cluster.
pub(super) const SURVIVOR: Scenario = Scenario {
    name: "lost-majority",
    about: "what the survivor of a lost majority has in its log is not lost with the others",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.profile = NetProfile::CALM;
        // No expiring keys, which would make states at different times differ.
        plan.workloads = ["register", "append"].map(str::to_owned).into();
        // Much of the log must lie beyond what is flushed.
        plan.knobs.database.flush_interval = Duration::from_mins(10);
        plan.knobs.database.memtable_bytes = 1 << 20;
        plan.knobs.retention.flush_bytes = 1 << 20;
    },
    script: survivor,
};

const GROUP: GroupId = GroupId::new(0);

/// Revisions that the old cluster may have used after its last backup.
const REVISIONS_SINCE: u64 = 1 << 40;

/// How often a backup is asked for.
const ROUNDS: usize = 12;

/// Timeout for pinning the state.
const PIN_TIME_MAX: Duration = Duration::from_secs(2);

/// Time limit for acknowledging enough operations to check.
const LOAD_MAX: Duration = Duration::from_mins(1);

/// How long nodes may take to apply what they know.
const APPLY_TIME_MAX: Duration = Duration::from_secs(10);

fn backup(world: &mut World) -> Result<(), Failure> {
    let mut newest: Option<PinnedState> = None;
    for round in 0..ROUNDS {
        let first = leader(world)?;
        let node = world.cluster.others(first)[round % 2];
        let is_cut = round % 3 == 1;
        if is_cut {
            isolate(world, node, Cut::Silent);
            world.pass(PIN_TIME_MAX / 4)?;
        }
        let committed = world.committed().end();
        let answer = ask(world, node, |inside| async move {
            inside.raft.pin_state(PIN_TIME_MAX).await
        });
        let pinned = answer.wait(world, PIN_TIME_MAX * 2)?;
        reconnect(world, node);
        if let Some(Ok(state)) = pinned {
            let applied = StateView::new(state.files.view()).applied().ok().flatten();
            let end = applied.map_or(LogIndex::new(0), LogIndex::next);
            demand(end >= committed, || {
                format!(
                    "a backup of node {node} ends before entry {end}, and {committed} was committed"
                )
            })?;
            newest = Some(state);
        }
    }
    let state = newest.ok_or_else(|| not_staged("a backup", Duration::ZERO))?;
    restore(&state).map_err(|error| Failure::Demand(format!("the backup is of no use: {error}")))
}

/// Copies the files of a state as a backup, and begins a cluster with them.
fn restore(state: &PinnedState) -> Result<(), Box<dyn Error>> {
    let backup = Backup {
        owner: [1; 16],
        taken: WallMillis::new(1),
        revision: state.revision.get(),
        description: state.files.description(),
    };
    let folder = BackupFolder::new(Arc::new(MemFs::new()), Path::new("/backup"));
    let _lock = folder.prepare()?;
    for (number, file) in backup.files()?.iter().enumerate() {
        let length = usize::try_from(file.bytes)?;
        let bytes = state.files.read(number, 0, length)?;
        let mut copy = folder.copy(file)?;
        copy.write(&bytes)?;
        copy.finish()?;
    }
    folder.seal(&backup)?;
    let database = open(Arc::new(MemFs::new()), Path::new("/new"))?;
    let founder = NewCluster {
        cluster: ClusterId::new([2; 16]),
        group: GROUP,
        node: NodeId::new(1),
        member: Member::default(),
    };
    let begins = kelp_raft::restore(&database, &folder, &founder)?;
    if begins.get() < state.revision.get() + REVISIONS_SINCE {
        return Err(format!("the old cluster may have given the first revision, {begins}").into());
    }
    let held = StateView::new(state.files.view());
    same(&held, &database)
}

fn survivor(world: &mut World) -> Result<(), Failure> {
    reach_enough_load(world, LOAD_MAX)?;
    world.end_clients();
    let still = world.pass_until(APPLY_TIME_MAX, |world| {
        let end = world.committed().end();
        let statuses = world.cluster.statuses();
        let mut ends = statuses
            .values()
            .map(|status| status.applied.map(LogIndex::next));
        statuses.len() == 3 && ends.all(|own| own == Some(end))
    })?;
    staged(still, "nodes that have applied all there is")?;
    // A follower may apply entries before they are durable on its disk.
    world.pass(APPLY_TIME_MAX / 4)?;
    let node = follower(world)?;
    let view = world
        .cluster
        .node(node)
        .observe(|inside| inside.raft.state().view());
    let held = view.ok_or_else(|| Failure::Demand(format!("node {node} does not serve")))?;
    world.cluster.kill(node, Death::Power);
    let recovered = recover(&world.cluster, node).and_then(|database| same(&held, &database));
    world.cluster.start(node);
    recovered.map_err(|error| Failure::Demand(format!("the survivor is of no use: {error}")))
}

/// Makes a copy of the node's disk the data of a cluster of one.
pub(in crate::sim) fn recover(cluster: &Cluster, node: NodeId) -> Result<Database, Box<dyn Error>> {
    let directory = Path::new(DIRECTORY);
    let copy = MemFs::new();
    copy_files(cluster.disk(node), &copy, directory)?;
    let database = open(Arc::new(copy), directory)?;
    let survivor = kelp_raft::survivor(&database, GROUP)?;
    kelp_raft::recover(&database, GROUP, &survivor)?;
    Ok(database)
}

/// Copies the files of `directory` durably.
pub(in crate::sim) fn copy_files(
    disk: &dyn Vfs,
    copy: &dyn Vfs,
    directory: &Path,
) -> std::io::Result<()> {
    copy.create_dir_all(directory)?;
    for name in disk.list(directory)? {
        let path = directory.join(name);
        let file = disk.open(&path)?;
        let length = usize::try_from(file.len()?).map_err(std::io::Error::other)?;
        let mut bytes = vec![0; length];
        let mut done = 0;
        while done < length {
            let offset = u64::try_from(done).map_err(std::io::Error::other)?;
            match file.read_at(&mut bytes[done..], offset)? {
                0 => break,
                count => done += count,
            }
        }
        let made = copy.create(&path)?;
        made.write_at(&bytes, 0)?;
        made.sync_all()?;
    }
    copy.sync_dir(directory)
}

/// Opens a database outside of the simulated world: on threads, with a clock of their own.
fn open(disk: Arc<dyn Vfs>, directory: &Path) -> Result<Database, String> {
    let clock = Arc::new(SystemClock::new()) as Arc<dyn Clock>;
    let seams = Seams {
        vfs: disk,
        executor: Arc::new(ThreadExecutor::new(Arc::clone(&clock))),
        rng: Arc::new(SeededRng::new(1)),
        clock,
    };
    let database = Database::open(directory, DatabaseOptions::default(), seams);
    database.map_err(|error| format!("the database does not open: {error}"))
}

/// Checks that `database` has the records of `held` and one more audit record, that of the restore or
/// recovery. Closes the database.
fn same(held: &StateView, database: &Database) -> Result<(), Box<dyn Error>> {
    let state = StateReader::open(database, GROUP)?;
    let mut expected = records(held)?;
    let mut found = records(&state.view())?;
    database.close()?;
    let is_audit = |held: &Held| matches!(held, Held::Row((key, _)) if key.starts_with(AUDIT));
    let newest = found.iter().rposition(is_audit);
    found.remove(newest.ok_or("the copy has no audit record")?);
    // The counts of subscribers describe connections of the old nodes, and a restore drops them.
    let counts = kelp_redis::subscribers::span();
    for all in [&mut expected, &mut found] {
        all.retain(|held| !matches!(held, Held::Row((key, _)) if counts.contains(key)));
    }
    difference(&expected, &found).map_or(Ok(()), |difference| {
        Err(format!("the copy holds something else: {difference}").into())
    })
}
