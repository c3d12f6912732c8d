//! Fits a node's options to its memory ceiling, and starts the task that keeps it.

use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::base::memory_plan::MemoryPlan;
use crate::node::NodeOptions;
use crate::node::vital::VitalTasks;
use crate::observe::MemoryMetrics;
use crate::ports::connections::{self, PortContext};

/// Divides the memory ceiling into shares, and sets the sizes of the storage engine to theirs.
pub(crate) fn plan(options: &mut NodeOptions) -> Arc<MemoryMetrics> {
    let Some(ceiling) = options.memory_bytes else {
        return Arc::default();
    };
    let client_count_max = options.limits.connection_count_max;
    let plan = MemoryPlan::new(ceiling, client_count_max);
    if !plan.is_sufficient() {
        tracing::warn!(
            mebibytes = ceiling >> 20,
            mebibytes_min = plan.ceiling_min.div_ceil(1 << 20),
            client_count_max,
            "the memory ceiling is too low, and the node may exceed it under load; raise the \
             option memory"
        );
    }
    plan.fit(&mut options.database);
    Arc::new(MemoryMetrics::new(plan))
}

/// Starts the task that closes stalled connections, if there is a ceiling.
pub(crate) fn reclaim(
    port: &Arc<PortContext>,
    options: &NodeOptions,
    vitals: &VitalTasks,
) -> Option<JoinHandle<()>> {
    port.budget.plan().ceiling?;
    let reclaiming = connections::reclaim::run(Arc::clone(port), options.memory);
    Some(vitals.spawn("memory", reclaiming))
}
