//! Starts replica comparison and feature version upgrades.

use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::node::NodeOptions;
use crate::node::core::Core;
use crate::replica::features::{RaiseParts, raise};
use crate::replica::integrity::{CompareParts, PassParts, compare, pass};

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
    let parts = PassParts {
        replica: Arc::clone(&core.replica),
        interval: options.database.scrub_interval,
        bytes_per_second: options.database.scrub_bytes_per_second,
    };
    let raising = RaiseParts {
        replica: Arc::clone(&core.replica),
        database: core.database.clone(),
        bus: Arc::new(core.links.clone()),
    };
    [
        core.vitals.spawn("hash pass", pass(parts)),
        core.vitals.spawn("feature version", raise(raising)),
    ]
}
