//! A scripted split, for the situations that random faults rarely reach.

use std::sync::Arc;

use kelp_state::shard::{FIRST_SHARD, ShardCommand, SharedTable};
use kelp_state::{NodeId, Revision, StateReader};

use super::faults;
use super::repeats::{self, EarlyWrite};
use super::router::Unserved;
use super::scripts::{SECOND, await_suspension, prepare, start_clients};
use super::sharded::Sharded;
use super::traffic::list;
use crate::sim::plan::FaultKind;
use crate::sim::scenario::{copies, demand};
use crate::sim::{Cut, Failure};

/// The new hosts' clocks are an hour ahead, and one of them pauses at `suspend`. The parent must
/// serve its own half and refuse a flush. Then the split is cancelled, times out or commits.
pub(super) fn hold(run: &mut Sharded) -> Result<(), Failure> {
    prepare(run)?;
    start_clients(run)?;
    let old = run.world.cluster.ids();
    let early = EarlyWrite::make(run, &old)?;
    run.split(FIRST_SHARD, None)?;
    let new = run.world.cluster.ids().split_off(old.len());
    for node in &new {
        run.world.cluster.node_mut(*node).skew(3_600_000);
    }
    recover_copy(run, old[0])?;
    await_suspension(run, FIRST_SHARD)?;
    run.world.cluster.freeze(new[0], true);
    read_from_lagging(run, &old)?;
    early.repeat_in_parent(run, &old)?;
    repeats::check_order(run, old[0])?;
    ask_while_suspended(run, old[0])?;
    let ending = run.rng.below(4);
    match ending {
        0 => run.await_decisions()?,
        1 => run.cancel(FIRST_SHARD)?,
        _ => {}
    }
    let listing = keep_listing(run);
    run.world.cluster.freeze(new[0], false);
    run.await_decisions()?;
    run.pass(SECOND / 4)?;
    drop(listing);
    if run.shards().len() > 1 {
        copy_older_table(run, &new)?;
        early.repeat_in_child(run, &new)?;
        repeats::check_broken_relay(run, old[0], &new)?;
    }
    run.finish()?;
    let (found, expected) = (run.shards().len(), if ending < 2 { 1 } else { 2 });
    demand(found == expected, || {
        format!("there are {found} shards instead of {expected}")
    })
}

/// Recovers a copy of a disk that has the plan, and will never learn whether the child serves.
fn recover_copy(run: &mut Sharded, node: NodeId) -> Result<(), Failure> {
    run.until("a member lacks the plan", |run| {
        let replica = run.world.cluster.node(node).replica();
        // The new nodes are added after the plan is committed.
        replica.is_some_and(|raft| raft.shard_state().is_some() && raft.status().members.len() > 3)
    })?;
    let served = copies::recover(&run.world.cluster, node).and_then(|database| {
        let state = StateReader::open(&database, FIRST_SHARD)?
            .view()
            .shard_state()?;
        database.close()?;
        Ok(state.map(|state| state.served().slots()))
    });
    demand(
        matches!(&served, Ok(Some(slots)) if slots.is_empty()),
        || format!("a survivor from before `suspend` serves {served:?}"),
    )
}

/// Reads a suspended slot through followers that learn of `suspend` only while the read waits.
fn read_from_lagging(run: &mut Sharded, parent: &[NodeId]) -> Result<(), Failure> {
    for node in parent.iter().copied() {
        faults::set(
            &mut run.world.cluster,
            FaultKind::Isolation,
            &[node],
            Some(Cut::Late),
        );
        let mut router = run.router("lagging", 3 * SECOND);
        let key = run.board.tags.last().expect("a run has tags").clone();
        run.world.cluster.clients().spawn(async move {
            drop(router.call_about(node, &key, &["GET", &key]).await);
        });
    }
    // Less than an election timeout.
    run.pass(SECOND / 20)?;
    run.world.cluster.network().heal_all();
    Ok(())
}

fn ask_while_suspended(run: &mut Sharded, node: NodeId) -> Result<(), Failure> {
    let (mut router, kept) = (run.router("flush", 8 * SECOND), run.board.tags[0].clone());
    let replies = run.complete("a write and a flush", async move {
        let write = router.call_from(node, &kept, &["SET", &kept, "v"]).await;
        (write, router.call_node(node, &["FLUSHDB"]).await)
    })?;
    demand(
        matches!(replies, (Ok(_), Err(Unserved::Refused(_)))),
        || format!("during the suspension, a write to a kept slot and FLUSHDB get {replies:?}"),
    )
}

/// Lists keys until the result is dropped. Foreign keys exist only until the cleanup, so each
/// node of parent and child gets a client that hardly pauses.
fn keep_listing(run: &Sharded) -> Arc<()> {
    let listing = Arc::new(());
    for node in run.world.cluster.ids() {
        let mut router = run.router(&format!("listings {node}"), 3 * SECOND);
        let listing = Arc::downgrade(&listing);
        run.world.cluster.clients().spawn(async move {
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
fn copy_older_table(run: &mut Sharded, child: &[NodeId]) -> Result<(), Failure> {
    let copy = |table| ShardCommand::CopyTable {
        table,
        version: Revision::ABSENT,
        rows: Vec::new(),
    };
    let copies = SharedTable::ALL.map(|table| copy(table).operation().command(0));
    repeats::log(run, child, 0, &copies).map(drop)
}
