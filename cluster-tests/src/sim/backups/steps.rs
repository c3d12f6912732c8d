//! The script of a run, and the steps of an ordinary life. None of those may end the backups.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kelp_backup::Retention;
use kelp_raft::SyncMode;
use kelp_seams::Clock;
use kelp_server::ports::services::backup::{TakeError, Wanted, add_generation};
use kelp_server::replica::features::KNOWN_FEATURES;
use kelp_storage::Seams;
use kelp_storage::testing::MemFs;
use kelp_workloads::{RedisConnection, Target};
use tokio::time::{Instant, timeout_at};

use super::driver::Driver;
use super::store::StoreFaults;
use super::{Bucket, forks};
use crate::sim::net::Death;
use crate::sim::scenario::demand;
use crate::sim::setup::{RESP_PORT, address};
use crate::sim::{Cut, Failure, Host, SimExecutor, lock};

type Step = fn(&mut Driver) -> Result<(), Failure>;

/// Each with the number of running nodes that it needs, or 0 for any.
const STEPS: [(&str, usize, Step); 15] = [
    ("failovers", 0, failovers),
    ("store faults", 0, store_faults),
    ("lost object", 0, lost_object),
    ("damaged bytes", 0, damaged_bytes),
    ("saves", 0, saves),
    ("client backup", 0, client_backup),
    ("clean stop", 0, clean_stop),
    ("private directory", 3, private_directory),
    ("upgrade", 0, upgrade),
    ("relaxed sync", 1, relaxed_sync),
    ("rollback", 0, forks::rollback),
    ("wipe", 0, forks::wipe),
    ("recovery", 3, forks::recovery),
    ("second cluster", 0, forks::second_cluster),
    ("restore on each node", 0, forks::restore_on_each_node),
];

const STEP_COUNT: usize = 4;

/// After this the leader has planned from a listing that began after a loss.
const PLAN_TIME: Duration = Duration::from_secs(70);

pub(super) fn run(driver: &mut Driver) -> Result<(), Failure> {
    driver.site.start(true);
    driver.expect_health()?;
    for _ in 0..STEP_COUNT {
        let suits =
            |(_, nodes, _): &&(&str, usize, Step)| [0, driver.site.nodes.len()].contains(nodes);
        let (name, _, step) = **driver
            .rng
            .pick(&STEPS.iter().filter(suits).collect::<Vec<_>>());
        driver.site.cluster.note("step", format_args!("{name}"));
        tracing::warn!(name, "step");
        *driver.steps.entry(name.to_owned()).or_default() += 1;
        step(driver).map_err(|failure| match failure {
            Failure::Demand(text) => Failure::Demand(format!("{name}: {text}")),
            failure => failure,
        })?;
    }
    Ok(())
}

fn failovers(driver: &mut Driver) -> Result<(), Failure> {
    for _ in 0..driver.rng.within(1, 4) {
        disturb_leader(driver)?;
    }
    driver.expect_health()
}

/// A leader that is paused or cut off goes on with its requests to the target afterwards.
fn disturb_leader(driver: &mut Driver) -> Result<(), Failure> {
    driver.pass_within(0, 6)?;
    let (site, rng) = (&mut driver.site, &driver.rng);
    let node = site.cluster.leader().unwrap_or(site.nodes[0]);
    match rng.below(4) {
        0 => site
            .cluster
            .kill(node, *rng.pick(&[Death::Process, Death::Power])),
        1 => site.kill(Death::Power),
        2 => site.cluster.freeze(node, true),
        _ => isolate(driver, node),
    }
    driver.pass_within(0, 12)?;
    driver.site.cluster.network().heal_all();
    driver.site.cluster.freeze(node, false);
    driver.site.start(true);
    Ok(())
}

pub(super) fn isolate(driver: &Driver, node: kelp_state::NodeId) {
    let cluster = &driver.site.cluster;
    for other in cluster.others(node) {
        cluster
            .network()
            .cut(Host::Node(node), Host::Node(other), Cut::Silent);
        cluster
            .network()
            .cut(Host::Node(other), Host::Node(node), Cut::Silent);
    }
}

fn store_faults(driver: &mut Driver) -> Result<(), Failure> {
    let rng = &driver.rng;
    driver.site.schedule.bucket.contents().faults = StoreFaults {
        refused_permille: *rng.pick(&[0, 20, 100, 1_000]),
        lost_reply_permille: *rng.pick(&[0, 20, 100]),
        hang_permille: *rng.pick(&[0, 0, 30]),
        is_full: rng.chance(200),
    };
    for _ in 0..driver.rng.within(2, 5) {
        save(driver)?;
        if driver.rng.chance(300) {
            disturb_leader(driver)?;
        }
        driver.pass_within(1, 12)?;
    }
    driver.site.schedule.bucket.contents().faults = StoreFaults::default();
    driver.expect_health()
}

/// The store loses an object, or cuts it short. The leader notices, and mends the target.
fn lost_object(driver: &mut Driver) -> Result<(), Failure> {
    // The next scheduled generation would hide a leader that notices nothing.
    let every = reschedule(driver, Duration::from_hours(1))?;
    let (name, bytes) = choose_object(driver)?;
    let mut contents = driver.site.schedule.bucket.contents();
    // A listing does not show that a segment is too short.
    if driver.rng.chance(500) || name.starts_with("log/") {
        contents.objects.remove(&name);
    } else {
        contents
            .objects
            .insert(name, bytes.slice(..bytes.len() / 2));
    }
    drop(contents);
    drop(driver.check_target()?);
    driver.pass(PLAN_TIME)?;
    driver.expect_health()?;
    reschedule(driver, every).map(drop)
}

/// Restarts the nodes with another `backup_every`, and returns the former one.
fn reschedule(driver: &mut Driver, every: Duration) -> Result<Duration, Failure> {
    let former = std::mem::replace(&mut driver.site.schedule.every, every);
    driver.record.is_disturbed = true;
    driver.site.kill(Death::Process);
    driver.site.start(true);
    driver.expect_health().map(|()| former)
}

/// Only verify and a restore notice this, so the operator names another target.
fn damaged_bytes(driver: &mut Driver) -> Result<(), Failure> {
    let (name, bytes) = choose_object(driver)?;
    let (mut damaged, at) = (bytes.to_vec(), driver.rng.index(bytes.len()));
    damaged[at] ^= 0x10;
    driver
        .site
        .schedule
        .bucket
        .contents()
        .objects
        .insert(name, damaged.into());
    drop(driver.check_target()?);
    forks::move_to_new_target(driver)
}

fn choose_object(driver: &mut Driver) -> Result<(String, Bytes), Failure> {
    driver.pass_within(5, 30)?;
    (driver.record.is_disturbed, driver.record.restored) = (true, <_>::default());
    let kinds = [
        "KELP-BACKUPS",
        "OWNER",
        "generations/",
        "generations/",
        "positions/",
        "tables/",
        "tables/",
        "log/",
        "log/",
    ];
    let (kind, objects) = (
        *driver.rng.pick(&kinds),
        driver.site.schedule.bucket.contents().objects.clone(),
    );
    let mut found: Vec<_> = objects
        .into_iter()
        .filter(|(name, _)| name.starts_with(kind))
        .collect();
    demand(!found.is_empty(), || format!("the target has no {kind}"))?;
    // The newest ones matter most.
    let at = (found.len() - 1).saturating_sub(driver.rng.index(3));
    tracing::warn!(name = found[at].0, "the store damages an object");
    Ok(found.swap_remove(at))
}

fn saves(driver: &mut Driver) -> Result<(), Failure> {
    for _ in 0..driver.site.schedule.keep.get() + 3 {
        save(driver)?;
        driver.pass_within(1, 3)?;
    }
    driver.expect_health()
}

/// Sends BGSAVE to any node. A refusal is no fault.
fn save(driver: &mut Driver) -> Result<(), Failure> {
    let endpoint = address(*driver.rng.pick(&driver.site.nodes), RESP_PORT).to_string();
    let transport = driver.site.cluster.network().transport(Host::Client(0));
    let sent = async move {
        let deadline = Instant::now() + Duration::from_secs(5);
        let mut connection =
            RedisConnection::dial(&*transport, &endpoint, &Target::default(), deadline)
                .await
                .ok()?;
        connection.send(&[&["BGSAVE"]]).await.ok()?;
        timeout_at(deadline, connection.reply())
            .await
            .ok()
            .map(drop)
    };
    driver.complete(sent).map(drop)
}

fn client_backup(driver: &mut Driver) -> Result<(), Failure> {
    let keep = driver
        .rng
        .chance(500)
        .then(|| NonZeroUsize::MIN.saturating_add(driver.rng.index(2)));
    let taken = take(driver, keep)?;
    demand(taken.is_ok(), || format!("`kelp backup` fails: {taken:?}"))?;
    driver.expect_health()
}

/// Runs `kelp backup` against any node.
pub(super) fn take(
    driver: &mut Driver,
    keep: Option<NonZeroUsize>,
) -> Result<Result<(), TakeError>, Failure> {
    let (site, rng) = (&driver.site, driver.new_rng());
    let (machine, node) = (site.cluster.clients(), *rng.pick(&site.nodes));
    let clock = Arc::new(site.cluster.clock().clone()) as Arc<dyn Clock>;
    let disk = crate::sim::SimDisk::new(
        node,
        rng.fork("disk"),
        site.cluster.trace().clone(),
        Arc::clone(&clock),
    );
    let executor = SimExecutor::new(
        machine.handle().clone(),
        Arc::clone(machine.clock()),
        disk,
        rng.fork("executor"),
    );
    let seams = Seams {
        vfs: Arc::new(MemFs::new()),
        clock,
        rng: Arc::new(rng.fork("names")),
        executor: Arc::new(executor),
    };
    let repository = site
        .schedule
        .bucket
        .repository(site.cluster.setup().knobs.cluster, &seams);
    let client = site.client(&[node], &rng);
    let taken = driver.complete(async move {
        let added = add_generation(&client, &repository, Wanted::default(), |_, _| {}).await?;
        if let Some(keep) = keep {
            // A damaged list keeps the tables, and the generations are pruned all the same.
            drop(added.writer.prune(Retention { keep, every: None }).await);
        }
        Ok(())
    })?;
    if taken.is_ok() && keep.is_some() {
        driver.record.ends.clear();
    }
    Ok(taken)
}

/// All nodes are stopped, at once or in turn, while the writer goes on.
fn clean_stop(driver: &mut Driver) -> Result<(), Failure> {
    driver.pass_within(0, 5)?;
    let (mut left, mut stopping) = (driver.site.nodes.clone(), Vec::new());
    driver.rng.shuffle(&mut left);
    let chance = *driver.rng.pick(&[10, 100, 1_000]);
    while !(left.is_empty() && stopping.is_empty()) {
        while let Some(node) = left.pop_if(|_| driver.rng.chance(chance)) {
            driver.site.cluster.stop(node, Duration::from_secs(10));
            stopping.push(node);
        }
        driver.tick()?;
        // This cancels the restart.
        let cluster = &mut driver.site.cluster;
        let ended: Vec<_> = stopping
            .extract_if(.., |node| !cluster.node(*node).is_up())
            .collect();
        cluster.kill_all(&ended, Death::Process);
    }
    let (_, plain) = driver.check_target()?;
    let writes = plain
        .map_err(|cause| Failure::Demand(format!("after a clean stop: {cause}")))?
        .1;
    let mut lost = lock(&driver.site.acknowledged).clone();
    // The reply to a write that a fork has undone may arrive after that fork.
    let ended = driver.branches.iter().flat_map(|own| own.writes.values());
    let undone = ended.filter(|key| !driver.site.branch.writes.values().any(|own| own == *key));
    for key in writes.values().chain(undone) {
        lost.remove(key);
    }
    demand(lost.is_empty(), || {
        format!("a clean stop has not archived {lost:?}")
    })?;
    driver.site.start(true);
    driver.expect_health()
}

fn private_directory(driver: &mut Driver) -> Result<(), Failure> {
    let leader =
        driver.wait(|driver| driver.site.cluster.leader().ok_or("no leader".to_owned()))?;
    let node = *driver.rng.pick(&driver.site.cluster.others(leader));
    for private in [Some((node, Bucket::new(driver.new_rng()))), None] {
        let is_private = private.is_some();
        driver.site.schedule.private = private;
        driver.site.cluster.kill(node, Death::Process);
        driver.site.start(true);
        driver.until(
            "a directory that is not shared is not reported, or one that is",
            |driver| {
                let report = driver
                    .site
                    .report_of(node)
                    .filter(|report| report.last_ms.is_some());
                report.is_some_and(|report| report.unshared.is_some() == is_private)
            },
        )?;
    }
    driver.expect_health()
}

fn upgrade(driver: &mut Driver) -> Result<(), Failure> {
    for node in driver.site.nodes.clone() {
        driver.site.cluster.node_mut(node).install(KNOWN_FEATURES);
        driver.site.cluster.stop(node, Duration::from_secs(5));
        driver.pass_within(8, 10)?;
    }
    driver.until("the upgrade does not finish", |driver| {
        driver.site.features() == KNOWN_FEATURES.newest
    })?;
    driver.expect_health()
}

/// The node loses acknowledged writes, but none that its target has.
fn relaxed_sync(driver: &mut Driver) -> Result<(), Failure> {
    let node = driver.site.cluster.node(driver.site.nodes[0]);
    node.spawn_inside(|inside| async move { drop(inside.raft.set_sync_mode(SyncMode::No).await) });
    driver.pass_within(3, 20)?;
    // No request is in flight, which the next history could execute.
    driver.site.is_writing.store(false, Ordering::Relaxed);
    driver.pass_within(1, 2)?;
    driver.site.kill(Death::Power);
    driver.end_branch();
    driver.site.is_writing.store(true, Ordering::Relaxed);
    driver.site.start(true);
    driver.expect_health()
}
