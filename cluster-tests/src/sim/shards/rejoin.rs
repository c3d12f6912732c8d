//! A shard loses its majority under relayed load, and rejoins from a survivor.

use kelp_seams::Clock;
use kelp_state::NodeId;

use super::relay::Route;
use super::scripts::SECOND;
use super::sharded::Sharded;
use crate::sim::backups::offline;
use crate::sim::{Death, Failure};

/// The survivor has the newest log, so no acknowledged write may be lost. The recovery ends the log
/// of that shard, so the checks of the logs must come first.
pub(super) fn run(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    run.board.notes().is_stopped = false;
    run.start_large_jobs(&route.tag);
    run.start_pipelines();
    run.pass(SECOND)?;
    run.pass_up_to(SECOND)?;
    run.world.stop_checking(route.shard);
    let cluster = &mut run.world.cluster;
    let log_end = |node: &&NodeId| {
        let seen = cluster.node(**node).replica()?.inspect();
        seen.durable
            .or(seen.purged)
            .map(|last| (last.term, last.index))
    };
    let survivor = *route
        .serving
        .iter()
        .max_by_key(log_end)
        .expect("a shard has members");
    cluster.kill_all(&route.serving, Death::Process);
    for node in route.serving.iter().filter(|node| **node != survivor) {
        cluster.destroy(*node);
    }
    let files = offline::recover(cluster.disk(survivor), survivor, cluster.clock().wall());
    let files = files.map_err(|error| Failure::Demand(format!("the recovery fails: {error}")))?;
    cluster.wipe(survivor);
    offline::install(&files, cluster.disk(survivor));
    cluster.start(survivor);
    run.settle()?;
    run.board.count("rejoins");
    run.stop_clients()?;
    run.last_reads()?;
    run.check_history()
}
