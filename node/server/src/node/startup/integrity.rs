//! Starts replica comparison and feature version upgrades.

use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::node::NodeOptions;
use crate::node::core::Core;
use crate::replica::features::raise;
use crate::replica::integrity::{CompareParts, compare, pass};

/// Returns the tasks that write. They must stop before the node does.
pub(crate) fn start(core: &Core, options: &NodeOptions) -> [JoinHandle<()>; 2] {
    let parts = CompareParts {
        node: options.node,
        replica: Arc::clone(&core.replica),
        bus: Arc::new(core.links.clone()),
        database: core.database.clone(),
        comparison: Arc::clone(&core.comparison),
    };
    core.vitals.spawn("comparison", compare(parts));
    let replica = || Arc::clone(&core.replica);
    let scrub = &options.database;
    let passes = pass(
        replica(),
        scrub.scrub_interval,
        scrub.scrub_bytes_per_second,
    );
    let bus = Arc::new(core.links.clone());
    let (raising, gate) = (raise(replica(), bus), Arc::clone(&core.gate));
    let raising = async move {
        gate.opened().await;
        raising.await;
    };
    [
        core.spawn_writer("hash pass", passes),
        core.vitals.spawn("feature version", raising),
    ]
}
