//! Starts the replica and its rollback check.

use std::sync::Arc;

use kelp_raft::{ApplyObserver, CHANGES_BYTES_MAX, Raft, RaftOptions, RaftParts};
use kelp_storage::{Database, Seams, StorageError};

use super::StartedParts;
use crate::base::memory_plan::MemoryPlan;
use crate::node::{GROUP, NodeOptions, ReplicaWatcher, StartError};
use crate::replica::proposer::Proposer;
use crate::replica::restored::RestoreCheck;
use crate::replica::rollback::{Exchange, ExchangeParts, GatedBus, PeerPositions, RaftGate};
use crate::replica::shard::{Host, Shards};

/// Starts the replica. It sends nothing until the gate opens.
pub(crate) async fn start(
    options: &NodeOptions,
    seams: &Seams,
    database: &Database,
    bus: GatedBus,
    proposer: &Arc<Proposer>,
    watcher: Option<ReplicaWatcher>,
    (plan, is_archived): (&MemoryPlan, bool),
) -> Result<Raft, StartError> {
    let parts = RaftParts {
        database: database.clone(),
        seams: seams.clone(),
        bus: Arc::new(bus),
        observer: Arc::clone(proposer) as Arc<dyn ApplyObserver>,
    };
    let options = raft_options(options, plan);
    let raft = if is_archived {
        Raft::start_archived(options, parts).await?
    } else {
        Raft::start(options, parts).await?
    };
    if let Some(watcher) = watcher {
        watcher(&raft);
    }
    Ok(raft)
}

/// Starts the disk rollback check and the exchange of disk positions.
pub(in crate::node) fn exchange(
    started: &StartedParts<'_>,
    gate: &Arc<RaftGate>,
    is_new: bool,
) -> Result<Arc<Exchange>, StartError> {
    let (options, seams, vitals) = (started.options, started.seams, started.vitals);
    let vfs = Arc::clone(&seams.vfs);
    let exchange = Exchange::new(ExchangeParts {
        node: options.node,
        group: started.raft.group(),
        raft: started.raft.clone(),
        database: started.database.clone(),
        is_new,
        bus: started.bus(),
        clock: Arc::clone(&seams.clock),
        executor: Arc::clone(&seams.executor),
        election_max: options.timing.election_max,
        named: options.members.keys().copied().collect(),
        memory: PeerPositions::open(vfs, &options.directory, started.database.id()),
        gate: Arc::clone(gate),
    });
    exchange.begin()?;
    let exchange = Arc::new(exchange);
    vitals.spawn("positions of disks", Arc::clone(&exchange).run());
    Ok(exchange)
}

/// Finds out whether a restore has made the data directory.
pub(in crate::node) fn restore_check(
    started: &StartedParts<'_>,
) -> Result<Arc<RestoreCheck>, StorageError> {
    let (raft, seams) = (started.raft.clone(), started.seams.clone());
    Ok(RestoreCheck::open(raft, seams, &started.options.directory)?)
}

/// Prepares this node's part among shards.
pub(in crate::node) fn shards(started: &StartedParts<'_>, proposer: &Arc<Proposer>) -> Arc<Shards> {
    let options = started.options;
    let ports = [
        ("resp", options.resp.is_some()),
        ("resp_cluster", options.resp_cluster.is_some()),
        ("resp_sentinel", options.resp_sentinel.is_some()),
        ("resp_socket", options.resp_socket.is_some()),
        // The process serves this one.
        (
            "health",
            options.inherited.iter().any(|(name, _)| name == "health"),
        ),
    ];
    let open = ports.into_iter().filter(|(_, is_open)| *is_open);
    let host = Host {
        directory: options.directory.clone(),
        disk_free_min: options.disk_free_min,
        snapshot_rate: options.snapshot_bytes_per_second,
        takes_backups: options.backups.is_some(),
        ports: open.map(|(name, _)| name.to_owned()).collect(),
        inherited: options.inherited.clone(),
    };
    let (raft, seams) = (started.raft.clone(), started.seams.clone());
    Shards::new(raft, started.bus(), Arc::clone(proposer), seams, host)
}

fn raft_options(options: &NodeOptions, plan: &MemoryPlan) -> RaftOptions {
    RaftOptions {
        node: options.node,
        cluster: options.cluster,
        group: GROUP,
        timing: options.timing,
        retention: options.retention,
        changes_bytes_max: plan.storage(CHANGES_BYTES_MAX),
        append_entries_max: options.entries.per_append_max,
        near_time_max: options.entries.near_time_max,
        snapshot_bytes_per_second: options.snapshot_bytes_per_second,
        features: options.features,
        serves_from: options.serves_from,
    }
}
