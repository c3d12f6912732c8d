//! What the operator does in the runs `split` and `growth`, and the steps that all runs share.

use std::time::Duration;

use kelp_client::RequestOptions;
use kelp_state::GroupId;

use super::board::slot;
use super::end::UNSHARDED_KEY;
use super::groups::ALL_SLOTS;
use super::relay::{self, Route};
use super::sharded::Sharded;
use super::traffic::Traffic;
use super::{rejoin, tables};
use crate::sim::Failure;
use crate::sim::scenario::demand;

/// The time limit of each client. The short ones keep sending while some slots are suspended.
const CLIENT_MILLIS: [u64; 6] = [200, 300, 500, 1_000, 3_000, 6_000];

/// With three nodes each, more nodes than any limit of 64 peers allows.
const GROWN_SHARDS: usize = 33;

/// Six rounds of splits suffice for that if none is aborted.
const ROUNDS_MAX: usize = 16;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// The splits of a run, repeated by weight. Each makes all later ticks more expensive.
const SPLIT_COUNTS: [usize; 6] = [1, 1, 1, 2, 2, 3];

/// The run `split`. The last digit of the seed decides its ending.
pub(super) fn split_with_relay(run: &mut Sharded) -> Result<(), Failure> {
    prepare(run)?;
    run.start_loads();
    run.start_pipelines();
    split(run, use_relay)?;
    match (Route::draw(run), run.world.plan.seed % 10) {
        (Some(route), 0) => rejoin::run(run, &route),
        (Some(route), 1..=3) => relay::one(run, &route),
        _ => Ok(()),
    }
}

/// Follows each round of splits, with a fault while the clients are relayed.
fn use_relay(run: &mut Sharded) -> Result<(), Failure> {
    if run.is_upgrade_held {
        run.faults.strike_soon(run.world.cluster.now(), SECOND / 10);
        run.finish_upgrade()?;
    } else if run.rng.chance(200) {
        run.start_large_jobs(&run.rng.pick(&run.board.tags).clone());
    }
    run.faults.strike_soon(run.world.cluster.now(), SECOND / 2);
    run.pass(SECOND / 2)
}

/// Splits a prepared cluster under load, and makes the last checks.
pub(super) fn split(
    run: &mut Sharded,
    after_round: fn(&mut Sharded) -> Result<(), Failure>,
) -> Result<(), Failure> {
    start_clients(run)?;
    let rng = run.rng.fork("splits");
    let mut left = *rng.pick(&SPLIT_COUNTS);
    while left > 0 {
        let mut parents = run.shards();
        parents.retain(|shard| slots(run, *shard).len() > 1);
        rng.shuffle(&mut parents);
        parents.truncate(1 + rng.index(left));
        left -= parents.len();
        let aborted_count = run.groups.aborted.len();
        for parent in &parents {
            // At a slot with keys, or right above it.
            let at = slot(rng.pick(&run.board.tags)) + u16::from(rng.chance(500));
            let is_inside = slots(run, *parent).skip(1).any(|slot| slot == at);
            run.split(*parent, (is_inside && rng.chance(300)).then_some(at))?;
        }
        if run.groups.pending().len() > 1 {
            run.board.count("splits at once");
        }
        let cancels = rng.chance(200);
        if cancels {
            if rng.chance(700) {
                await_suspension(run, parents[0])?;
            }
            run.pass_up_to(SECOND / 4)?;
            run.cancel(parents[0])?;
        }
        run.await_decisions()?;
        let is_explained = run.groups.aborted.len() <= aborted_count + usize::from(cancels);
        demand(is_explained || run.faults.are_on(), || {
            "a split is aborted without a fault".to_owned()
        })?;
        after_round(run)?;
        run.pass_up_to(SECOND)?;
        if rng.chance(150) {
            run.replace_member(*rng.pick(&run.shards()))?;
        }
    }
    run.finish()
}

pub(super) fn growth(run: &mut Sharded) -> Result<(), Failure> {
    prepare(run)?;
    start_clients(run)?;
    grow(run, GROWN_SHARDS)?;
    run.finish()
}

/// Enables the slot rule, and writes to database 1.
pub(super) fn prepare(run: &mut Sharded) -> Result<(), Failure> {
    if run.is_upgrade_held {
        run.begin_upgrade()?;
    }
    run.enable_slot_rule()?;
    run.wait(|run| {
        let (router, node) = (run.router("database 1", SECOND), run.world.cluster.ids()[0]);
        run.complete("a write to database 1", async move {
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
pub(super) fn grow(run: &mut Sharded, count: usize) -> Result<(), Failure> {
    for _ in 0..ROUNDS_MAX {
        let mut shards = run.shards();
        shards.sort_by_key(|shard| slots(run, *shard).len());
        for parent in shards.iter().rev().take(count.saturating_sub(shards.len())) {
            run.split(*parent, None)?;
        }
        run.await_decisions()?;
    }
    let found = run.shards().len();
    demand(found == count, || {
        format!("{ROUNDS_MAX} rounds of splits gave {found} shards")
    })
}

pub(super) fn start_clients(run: &mut Sharded) -> Result<(), Failure> {
    let clients = run.world.cluster.clients();
    for millis in CLIENT_MILLIS {
        let router = run.router(&format!("client {millis}"), Duration::from_millis(millis));
        clients.spawn(Traffic::new(router).run());
    }
    clients.spawn(tables::change(run.router("tables", 3 * SECOND)));
    run.pass(2 * SECOND)
}

/// The slots of a shard in the newest map.
fn slots(run: &Sharded, shard: GroupId) -> std::ops::Range<u16> {
    run.groups
        .map()
        .map_or(ALL_SLOTS, |map| map.shards[&shard].slots.clone())
}

/// Waits until `parent` has suspended, or all splits are decided.
pub(super) fn await_suspension(run: &mut Sharded, parent: GroupId) -> Result<(), Failure> {
    run.until(
        "the parent does not suspend",
        |Sharded { groups, .. }| {
            groups.pending().is_empty()
                || groups
                    .state(parent)
                    .is_some_and(|state| state.suspension.is_some())
        },
    )
}
