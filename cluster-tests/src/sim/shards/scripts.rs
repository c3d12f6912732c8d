//! What the operator does in the runs `split` and `growth`, and the steps that all runs share.

use std::time::Duration;

use kelp_client::RequestOptions;
use kelp_raft::GroupId;

use super::board::slot;
use super::driver::Driver;
use super::end::UNSHARDED_KEY;
use super::groups::ALL_SLOTS;
use super::tables;
use super::traffic::Traffic;
use crate::sim::Failure;
use crate::sim::scenario::demand;

/// The time limit of each client. The short ones keep sending while some slots are suspended.
const CLIENT_MILLIS: [u64; 6] = [200, 300, 500, 1_000, 3_000, 6_000];

/// With three nodes each, more nodes than any limit of 64 peers allows.
const GROWN_SHARDS: usize = 33;

/// Six rounds of splits suffice for that if none is aborted.
const ROUNDS_MAX: usize = 16;

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) fn split(driver: &mut Driver) -> Result<(), Failure> {
    prepare(driver)?;
    start_clients(driver)?;
    let rng = driver.rng.fork("splits");
    let mut left = 1 + rng.index(3);
    while left > 0 {
        let mut parents = driver.shards();
        parents.retain(|shard| slots(driver, *shard).len() > 1);
        rng.shuffle(&mut parents);
        parents.truncate(1 + rng.index(left));
        left -= parents.len();
        let aborted_count = driver.groups.aborted.len();
        for parent in &parents {
            // At a slot with keys, or right above it.
            let at = slot(rng.pick(&driver.board.tags)) + u16::from(rng.chance(500));
            let is_inside = slots(driver, *parent).skip(1).any(|slot| slot == at);
            driver.split(*parent, (is_inside && rng.chance(300)).then_some(at))?;
        }
        if driver.groups.pending().len() > 1 {
            driver.board.count("splits at once");
        }
        let cancels = rng.chance(200);
        if cancels {
            if rng.chance(700) {
                await_suspension(driver, parents[0])?;
            }
            driver.pass_up_to(SECOND / 4)?;
            driver.cancel(parents[0])?;
        }
        driver.await_decisions()?;
        let is_explained = driver.groups.aborted.len() <= aborted_count + usize::from(cancels);
        demand(is_explained || driver.faults.are_on(), || {
            "a split is aborted without a fault".to_owned()
        })?;
        driver.pass_up_to(SECOND)?;
        if rng.chance(150) {
            driver.replace_member(*rng.pick(&driver.shards()))?;
        }
    }
    driver.finish()
}

pub(super) fn growth(driver: &mut Driver) -> Result<(), Failure> {
    prepare(driver)?;
    start_clients(driver)?;
    grow(driver, GROWN_SHARDS)?;
    driver.finish()
}

/// Enables the slot rule, and writes to database 1.
pub(super) fn prepare(driver: &mut Driver) -> Result<(), Failure> {
    driver.enable_slot_rule()?;
    driver.wait(|driver| {
        let (router, node) = (driver.router("database 1", SECOND), driver.cluster.ids()[0]);
        driver.complete("a write to database 1", async move {
            let options = RequestOptions {
                database: 1,
                ..RequestOptions::default()
            };
            let client = router.board.client(node, &router.rng);
            let written = client.increment_with(UNSHARDED_KEY, 1, &options).await;
            written.map(drop).map_err(|error| error.to_string())
        })
    })
}

/// Splits the widest shards, many at once, until there are `count`.
pub(super) fn grow(driver: &mut Driver, count: usize) -> Result<(), Failure> {
    for _ in 0..ROUNDS_MAX {
        let mut shards = driver.shards();
        shards.sort_by_key(|shard| slots(driver, *shard).len());
        for parent in shards.iter().rev().take(count.saturating_sub(shards.len())) {
            driver.split(*parent, None)?;
        }
        driver.await_decisions()?;
    }
    let found = driver.shards().len();
    demand(found == count, || {
        format!("{ROUNDS_MAX} rounds of splits gave {found} shards")
    })
}

pub(super) fn start_clients(driver: &mut Driver) -> Result<(), Failure> {
    let clients = driver.cluster.clients();
    for millis in CLIENT_MILLIS {
        let router = driver.router(&format!("client {millis}"), Duration::from_millis(millis));
        clients.spawn(Traffic::new(router).run());
    }
    clients.spawn(tables::change(driver.router("tables", 3 * SECOND)));
    driver.pass(2 * SECOND)
}

/// The slots of a shard in the newest map.
fn slots(driver: &Driver, shard: GroupId) -> std::ops::Range<u16> {
    driver
        .groups
        .map()
        .map_or(ALL_SLOTS, |map| map.shards[&shard].slots.clone())
}

/// Waits until `parent` has suspended, or all splits are decided.
pub(super) fn await_suspension(driver: &mut Driver, parent: GroupId) -> Result<(), Failure> {
    driver.until(
        "the parent does not suspend",
        |Driver { groups, .. }| {
            groups.pending().is_empty()
                || groups
                    .state(parent)
                    .is_some_and(|state| state.suspension.is_some())
        },
    )
}
