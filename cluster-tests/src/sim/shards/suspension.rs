//! A scripted split, for the situations that random faults rarely reach.

use std::sync::Arc;

use kelp_raft::shard::{FIRST_SHARD, ShardCommand, SharedTable};
use kelp_raft::{NodeId, Revision, StateReader};

use super::driver::Driver;
use super::faults;
use super::repeats::{self, EarlyWrite};
use super::router::Unserved;
use super::scripts::{SECOND, await_suspension, prepare, start_clients};
use super::traffic::list;
use crate::sim::plan::FaultKind;
use crate::sim::scenario::{copies, demand};
use crate::sim::{Cut, Failure};

/// The new hosts' clocks are an hour ahead, and one of them pauses at `suspend`. The parent must
/// serve its own half and refuse a flush. Then the split is cancelled, times out or commits.
pub(super) fn hold(driver: &mut Driver) -> Result<(), Failure> {
    prepare(driver)?;
    start_clients(driver)?;
    let old = driver.cluster.ids();
    let early = EarlyWrite::make(driver, &old)?;
    driver.split(FIRST_SHARD, None)?;
    let new = driver.cluster.ids().split_off(old.len());
    for node in &new {
        driver.cluster.node_mut(*node).skew(3_600_000);
    }
    recover_copy(driver, old[0])?;
    await_suspension(driver, FIRST_SHARD)?;
    driver.cluster.freeze(new[0], true);
    read_from_lagging(driver, &old)?;
    early.repeat_in_parent(driver, &old)?;
    repeats::check_order(driver, old[0])?;
    ask_while_suspended(driver, old[0])?;
    let ending = driver.rng.below(4);
    match ending {
        0 => driver.await_decisions()?,
        1 => driver.cancel(FIRST_SHARD)?,
        _ => {}
    }
    let listing = keep_listing(driver);
    driver.cluster.freeze(new[0], false);
    driver.await_decisions()?;
    driver.pass(SECOND / 4)?;
    drop(listing);
    if driver.shards().len() > 1 {
        copy_older_table(driver, &new)?;
        early.repeat_in_child(driver, &new)?;
        repeats::check_broken_relay(driver, old[0], &new)?;
    }
    driver.finish()?;
    let (found, expected) = (driver.shards().len(), if ending < 2 { 1 } else { 2 });
    demand(found == expected, || {
        format!("there are {found} shards instead of {expected}")
    })
}

/// Recovers a copy of a disk that has the plan, and will never learn whether the child serves.
fn recover_copy(driver: &mut Driver, node: NodeId) -> Result<(), Failure> {
    driver.until("a member lacks the plan", |driver| {
        let replica = driver.cluster.node(node).replica();
        // The new nodes are added after the plan is committed.
        replica.is_some_and(|raft| raft.shard_state().is_some() && raft.status().members.len() > 3)
    })?;
    let served = copies::recover(&driver.cluster, node).and_then(|database| {
        let state = StateReader::open(&database, FIRST_SHARD)?
            .view()
            .shard_state()?;
        database.close();
        Ok(state.map(|state| state.served().slots()))
    });
    demand(
        matches!(&served, Ok(Some(slots)) if slots.is_empty()),
        || format!("a survivor from before `suspend` serves {served:?}"),
    )
}

/// Reads a suspended slot through followers that learn of `suspend` only while the read waits.
fn read_from_lagging(driver: &mut Driver, parent: &[NodeId]) -> Result<(), Failure> {
    for node in parent.iter().copied() {
        faults::set(
            &mut driver.cluster,
            FaultKind::Isolation,
            &[node],
            Some(Cut::Late),
        );
        let mut router = driver.router("lagging", 3 * SECOND);
        let key = driver.board.tags.last().expect("a run has tags").clone();
        driver.cluster.clients().spawn(async move {
            drop(router.call_about(node, &key, &["GET", &key]).await);
        });
    }
    // Less than an election timeout.
    driver.pass(SECOND / 20)?;
    driver.cluster.network().heal_all();
    Ok(())
}

fn ask_while_suspended(driver: &mut Driver, node: NodeId) -> Result<(), Failure> {
    let (mut router, kept) = (
        driver.router("flush", 8 * SECOND),
        driver.board.tags[0].clone(),
    );
    let replies = driver.complete("a write and a flush", async move {
        let write = router.call_about(node, &kept, &["SET", &kept, "v"]).await;
        (write, router.call_node(node, &["FLUSHDB"]).await)
    })?;
    demand(
        matches!(replies, (Ok(_), Err(Unserved::Refused(_)))),
        || format!("during the suspension, a write to a kept slot and FLUSHDB get {replies:?}"),
    )
}

/// Lists keys until the result is dropped. Foreign keys exist only until the cleanup, so each
/// node of parent and child gets a client that hardly pauses.
fn keep_listing(driver: &Driver) -> Arc<()> {
    let listing = Arc::new(());
    for node in driver.cluster.ids() {
        let mut router = driver.router(&format!("listings {node}"), 3 * SECOND);
        let listing = Arc::downgrade(&listing);
        driver.cluster.clients().spawn(async move {
            while listing.strong_count() > 0 {
                let tag = router.any_tag();
                list(&mut router, node, &tag).await;
                tokio::time::sleep(SECOND / 500).await;
            }
        });
    }
    listing
}

/// Logs the first version of each table in the child, as a former leader of shard 0 might.
fn copy_older_table(driver: &mut Driver, child: &[NodeId]) -> Result<(), Failure> {
    let copy = |table| ShardCommand::CopyTable {
        table,
        version: Revision::ABSENT,
        rows: Vec::new(),
    };
    let copies = SharedTable::ALL.map(|table| copy(table).operation().command(0));
    repeats::log(driver, child, 0, &copies).map(drop)
}
