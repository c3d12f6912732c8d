//! The metrics of shards. A cluster that was never split is shard 0.

use kelp_raft::RaftStatus;
use kelp_state::shard::ShardState;

use crate::observe::metrics;
use crate::observe::samples::{Samples, count};

pub(super) fn samples(
    group: &str,
    state: Option<&ShardState>,
    status: &RaftStatus,
) -> [Samples; 2] {
    let undivided = ShardState::undivided(&status.members);
    let state = state.unwrap_or(&undivided);
    let (mut nodes, mut slots) = (
        Samples::new(metrics::SHARD_NODES),
        Samples::new(metrics::SHARD_SLOTS),
    );
    for (number, shard) in &state.map.shards {
        let (number, new) = (number.to_string(), shard.split.as_ref());
        nodes.add(&[&number, "member"], count(shard.members.len()));
        nodes.add(
            &[&number, "new"],
            count(new.map_or(0, |split| split.members.len())),
        );
    }
    let served = state.served();
    slots.add(&[group, "served"], f64::from(served.end - served.first));
    slots.add(
        &[group, "suspended"],
        f64::from(served.paused_end - served.end),
    );
    [nodes, slots]
}
