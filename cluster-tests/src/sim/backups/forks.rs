//! The steps after which a target may hold another history than its cluster.

use std::num::NonZeroUsize;
use std::time::Duration;

use kelp_raft::{ENTRY_REVISIONS, Until};
use kelp_state::{ClusterId, NodeId, Revision};

use super::driver::Driver;
use super::offline::{self, RESTORED_CLUSTER};
use super::oracle::Health;
use super::steps::{isolate, take};
use super::store::Frozen;
use crate::sim::Failure;
use crate::sim::net::Death;
use crate::sim::node::{Phase, SimNode};
use crate::sim::scenario::demand;
use crate::sim::setup::Knobs;

/// All disks return to a snapshot.
pub(super) fn rollback(driver: &mut Driver) -> Result<(), Failure> {
    let snapshot_of = |node: &NodeId| (*node, driver.site.cluster.disk(*node).snapshot());
    let snapshots: Vec<_> = driver.site.nodes.iter().map(snapshot_of).collect();
    driver.pass_within(0, 50)?;
    let mixes = driver.rng.chance(300) && take(driver, None)?.is_ok();
    driver.site.kill(Death::Power);
    let (_, plain) = driver.check_target()?;
    let end = driver.site.branch.end;
    driver.end_branch();
    for (node, snapshot) in &snapshots {
        driver.site.cluster.roll_back(*node, snapshot);
    }
    if mixes && plain.is_ok() {
        return mix_archives(driver, end);
    }
    continue_after_fork(driver, end)
}

/// The cluster starts again on empty disks, with its old node ids or with others.
pub(super) fn wipe(driver: &mut Driver) -> Result<(), Failure> {
    let knobs = driver.site.cluster.setup().knobs.clone();
    let first_node = *driver.rng.pick(&[knobs.first_node, 1, 50, 200]);
    driver.site.kill(Death::Power);
    drop(driver.check_target()?);
    let end = driver.site.branch.end;
    driver.end_branch();
    driver.site = driver.new_site(Knobs {
        first_node,
        ..knobs
    });
    continue_after_fork(driver, end)
}

/// Two nodes are lost. The survivor has all writes, or was cut off for a while.
pub(super) fn recovery(driver: &mut Driver) -> Result<(), Failure> {
    let leader =
        driver.wait(|driver| driver.site.cluster.leader().ok_or("no leader".to_owned()))?;
    let lags = driver.rng.chance(600);
    let survivor = if lags {
        driver.site.cluster.others(leader)[0]
    } else {
        leader
    };
    if lags {
        isolate(driver, survivor);
    }
    driver.pass_within(5, 20)?;
    let is_complete = driver.site.cluster.leader() == Some(survivor);
    driver.site.kill(Death::Process);
    driver.site.cluster.network().heal_all();
    drop(driver.check_target()?);
    driver.end_branch();
    let files = offline::recover(driver.site.cluster.disk(survivor), survivor, driver.wall());
    let files = files.map_err(|error| Failure::Demand(format!("the recovery fails: {error}")))?;
    driver.site.cluster.wipe(survivor);
    offline::install(&files, driver.site.cluster.disk(survivor));
    driver.site.nodes = vec![survivor];
    if !is_complete {
        return continue_after_fork(driver, Revision::ABSENT);
    }
    // The archive lacks its last few seconds, and the revisions skip.
    driver.record.is_disturbed = true;
    driver.site.start(true);
    driver.expect_health()
}

/// The old history has reached `end`. The cluster keeps all that the target has of it.
fn continue_after_fork(driver: &mut Driver, end: Revision) -> Result<(), Failure> {
    driver.record.is_disturbed = true;
    if driver.rng.chance(600) {
        driver.site.start(false);
        pass_revision(driver, end)?;
        driver.check_relations()?;
        if driver.rng.chance(500) && take(driver, Some(NonZeroUsize::MIN))?.is_err() {
            driver.count("refused commands");
        }
        driver.site.kill(Death::Process);
    }
    driver.site.start(true);
    match driver.settle()? {
        Health::Restorable(revision) => driver.check_healthy(revision),
        Health::Refused(_) => {
            driver.count("refused targets");
            let before = driver.site.schedule.bucket.contents().objects.clone();
            driver.pass_within(5, 30)?;
            driver.check_relations()?;
            drop(driver.check_target()?);
            let is_unchanged = before == driver.site.schedule.bucket.contents().objects;
            demand(is_unchanged, || "a refused target has changed".to_owned())?;
            move_to_new_target(driver)
        }
    }
}

/// Writes until the revisions of the old history are used again. Those of a recovery never are.
fn pass_revision(driver: &mut Driver, end: Revision) -> Result<(), Failure> {
    let client = driver.site.client(&driver.site.nodes, &driver.new_rng());
    driver.until("no write is applied", |driver| {
        !driver.site.branch.writes.is_empty()
    })?;
    let count = end.get().saturating_sub(driver.site.branch.end.get()) / ENTRY_REVISIONS;
    let deletes = async move {
        for _ in 0..if count < 1_000 { count + 2 } else { 0 } {
            drop(client.delete("absent").await);
        }
    };
    driver.complete(deletes)
}

pub(super) fn move_to_new_target(driver: &mut Driver) -> Result<(), Failure> {
    driver.site.kill(Death::Process);
    driver.change_target();
    driver.site.start(true);
    driver.expect_health()
}

/// Release 0.3.0 has put the segments of a cluster behind the generation of its other history. A
/// restore of that must fail, or give a state of one of them.
fn mix_archives(driver: &mut Driver, end: Revision) -> Result<(), Failure> {
    let mut mixed = driver.site.schedule.bucket.contents().objects.clone();
    driver.change_target();
    driver.site.start(true);
    driver.expect_health()?;
    pass_revision(driver, end)?;
    driver.pass_within(10, 12)?;
    mixed.retain(|name, _| !name.starts_with("log/") && name != "IDLE");
    let own = driver.site.schedule.bucket.contents().objects.clone();
    mixed.extend(own.into_iter().filter(|(name, _)| name.starts_with("log/")));
    let generations = mixed
        .keys()
        .filter_map(|name| name.strip_prefix("generations/")?.get(..20)?.parse().ok());
    let within = Revision::new(generations.max().unwrap_or(0) + ENTRY_REVISIONS);
    for until in [None, Some(Until::Revision(within))] {
        if driver.restore(Frozen::of(mixed.clone()), until)?.is_err() {
            driver.count("refused mixtures");
        }
    }
    driver.expect_health()
}

/// Another cluster gets the same target: the site's, or an empty one at the same time as the site.
pub(super) fn second_cluster(driver: &mut Driver) -> Result<(), Failure> {
    let is_race = driver.rng.chance(700);
    if is_race {
        driver.site.kill(Death::Process);
        driver.change_target();
        let mut contents = driver.site.schedule.bucket.contents();
        contents.delay_max = Duration::from_millis(400);
        contents.owner_delay = Duration::from_secs(*driver.rng.pick(&[0, 3, 15]));
    }
    let knobs = Knobs {
        cluster: ClusterId::new([8; 16]),
        ..driver.plan.knobs.clone()
    };
    let mut other = driver.new_site(knobs);
    other.start(false);
    driver.other = Some(other);
    driver.pass_within(5, 6)?;
    if let Some(site) = &mut driver.other {
        site.kill(Death::Process);
        site.start(true);
    }
    driver.site.start(true);
    if is_race && driver.rng.chance(400) {
        // One of them dies somewhere in its claim.
        driver.pass_within(2, 9)?;
        let sites = [&mut driver.site].into_iter().chain(&mut driver.other);
        for site in sites.skip(driver.rng.index(2)).take(1) {
            site.kill(Death::Process);
            site.start(true);
        }
    }
    let own = driver.settle()?;
    let other = driver.wait(|driver| {
        driver
            .other
            .as_ref()
            .ok_or(String::new())?
            .health(Revision::ABSENT)
    })?;
    let writer_count = driver.site.schedule.bucket.contents().writers.len();
    demand(writer_count == 1, || {
        format!("{writer_count} clusters have taken one target")
    })?;
    let has_lost = match (own, other) {
        (Health::Restorable(revision), Health::Refused(_)) => {
            driver.check_healthy(revision).map(|()| false)
        }
        (Health::Refused(_), Health::Restorable(_)) if is_race => {
            driver.check_target().map(|_| true)
        }
        both => Err(Failure::Demand(format!(
            "two clusters share a target: {both:?}"
        ))),
    }?;
    driver
        .branches
        .extend(driver.other.take().map(|other| other.branch));
    driver.site.schedule.bucket.contents().delay_max = Duration::from_millis(20);
    if has_lost {
        move_to_new_target(driver)
    } else {
        Ok(())
    }
}

/// The backup is restored on three nodes, which start in any order within a few seconds.
pub(super) fn restore_on_each_node(driver: &mut Driver) -> Result<(), Failure> {
    let knobs = Knobs {
        cluster: RESTORED_CLUSTER,
        nodes: 3,
        features: kelp_server::replica::features::KNOWN_FEATURES,
        ..driver.plan.knobs.clone()
    };
    let mut other = driver.new_site(knobs);
    for node in &other.nodes {
        let restored = driver.restore_as(*node, driver.site.schedule.bucket.frozen(), None);
        let (_, _, files) = restored.map_err(|error| {
            Failure::Demand(format!("a healthy target cannot be restored: {error}"))
        })?;
        offline::install(&files, other.cluster.disk(*node));
    }
    let mut left = other.nodes.clone();
    driver.rng.shuffle(&mut left);
    let (chance, mut served) = (*driver.rng.pick(&[20, 1_000]), Vec::new());
    let end = driver.site.cluster.now() + Duration::from_secs(25);
    let all_started = driver.site.cluster.now() + Duration::from_secs(5);
    while driver.site.cluster.now() < end {
        while let Some(node) =
            left.pop_if(|_| driver.rng.chance(chance) || driver.site.cluster.now() > all_started)
        {
            other.cluster.start(node);
        }
        driver.tick()?;
        other.cluster.tick();
        for node in other.cluster.ids() {
            if matches!(other.cluster.node(node).phase(), Some(Phase::Running(_)))
                && !served.contains(&node)
            {
                served.push(node);
            } else if other.cluster.exits(node).next().is_some() {
                // No supervisor repeats the exit code of a refusal.
                other.cluster.kill(node, Death::Process);
            }
        }
    }
    let running: Vec<_> = other
        .cluster
        .nodes()
        .filter(|node| node.is_serving())
        .map(SimNode::id)
        .collect();
    demand(running.len() == 1 && served == running, || {
        format!(
            "of three restored nodes {served:?} have served, and {running:?} still do: {:?}",
            other.cluster.ended()
        )
    })?;
    driver.expect_health()
}
