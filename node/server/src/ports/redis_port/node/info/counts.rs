//! The INFO fields that come from the node's counters and estimates.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_redis::DATABASE_COUNT;
use kelp_redis::acl::Rights;
use kelp_seams::Monotonic;
use kelp_state::{DatabaseCounts, Estimate};

use crate::observe::{Activity, HandshakeRefusal};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::node::cluster::topology::{own_slots, served_slots};

/// The rates are means over the last 1.25 to 1.5 seconds. In Redis it is 1.6.
const SAMPLE_PERIOD: Duration = Duration::from_millis(250);
const SAMPLE_COUNT: usize = 6;

/// INFO waits this long for a walk over the state, which reads millions of keys meanwhile. Clients
/// ask for INFO when they connect, so later calls during the same walk do not wait.
const WALK_WAIT_MAX: Duration = Duration::from_millis(1_500);
const WALK_POLL_PERIOD: Duration = Duration::from_millis(10);

/// The counters that CONFIG RESETSTAT clears. Their metrics must not decrease.
const COUNTER_NAMES: [&str; 7] = [
    "total_net_input_bytes",
    "total_net_output_bytes",
    "rejected_connections",
    "expired_keys",
    "evicted_keys",
    "keyspace_hits",
    "keyspace_misses",
];

/// What INFO remembers between calls.
#[derive(Default)]
pub(crate) struct InfoCounts {
    /// The counters at the last reset.
    at_reset: Mutex<[u64; COUNTER_NAMES.len()]>,
    /// The oldest first.
    recent: Mutex<VecDeque<(Monotonic, Activity)>>,
    /// The last walk that a call has waited for, and when the wait ends.
    awaited: Mutex<Option<(u64, Monotonic)>>,
}

/// Runs until the port closes.
pub(crate) async fn sample_rates(context: Arc<RedisContext>) {
    loop {
        let sample = (
            context.port.clock.monotonic(),
            context.metrics.activity.load(),
        );
        {
            let mut recent = lock(&context.info_counts.recent);
            if recent.len() == SAMPLE_COUNT {
                recent.pop_front();
            }
            recent.push_back(sample);
        }
        context.replica().raft.ticks().next(SAMPLE_PERIOD).await;
    }
}

pub(crate) fn reset_counters(context: &RedisContext) {
    let mut at_reset = lock(&context.info_counts.at_reset);
    *at_reset = current_counters(context);
}

pub(super) fn counter_lines(context: &RedisContext) -> Vec<String> {
    let at_reset = lock(&context.info_counts.at_reset);
    let counters = COUNTER_NAMES
        .iter()
        .zip(current_counters(context))
        .zip(*at_reset);
    let lines = counters.map(|((name, now), before)| format!("{name}:{}", now - before));
    lines.collect()
}

pub(super) fn rate_lines(context: &RedisContext) -> [String; 3] {
    let oldest = lock(&context.info_counts.recent).front().copied();
    let now = context.port.clock.monotonic();
    let activity = context.metrics.activity.load();
    let (since, before) = oldest.unwrap_or((now, activity));
    let elapsed = now.saturating_duration_since(since).max(SAMPLE_PERIOD);
    let per_second = |count: u64| u128::from(count) * 1_000_000 / elapsed.as_micros();
    let kibibytes = |bytes: u64| {
        let hundredths = per_second(bytes) * 100 / 1_024;
        format!("{}.{:02}", hundredths / 100, hundredths % 100)
    };
    let commands = per_second(activity.commands - before.commands);
    let input = kibibytes(activity.input_bytes - before.input_bytes);
    let output = kibibytes(activity.output_bytes - before.output_bytes);
    [
        format!("instantaneous_ops_per_sec:{commands}"),
        format!("instantaneous_input_kbps:{input}"),
        format!("instantaneous_output_kbps:{output}"),
    ]
}

pub(super) fn known_estimate(context: &RedisContext) -> Estimate {
    let raft = &context.replica().raft;
    raft.counts().estimate(raft.now())
}

/// Waits briefly if a walk is about to improve the estimate.
pub(super) async fn wait_for_estimate(context: &RedisContext) {
    let Some(walk) = known_estimate(context).awaited_walk else {
        return;
    };
    let now = || context.port.clock.monotonic();
    let until = {
        let mut awaited = lock(&context.info_counts.awaited);
        awaited.take_if(|(number, _)| *number != walk);
        awaited.get_or_insert((walk, now() + WALK_WAIT_MAX)).1
    };
    while now() < until && known_estimate(context).awaited_walk.is_some() {
        tokio::time::sleep(WALK_POLL_PERIOD).await;
    }
}

/// The databases in which the user may read all keys. Cluster clients add the counts of all nodes,
/// so each reports its share of the shard's.
pub(super) fn keyspace_lines(
    context: &RedisContext,
    rights: &Rights,
    is_cluster: bool,
) -> Vec<String> {
    let served = served_slots(context);
    let own = if is_cluster {
        own_slots(context)
    } else {
        served.clone()
    };
    let share = |count: u64| {
        let below = |slot: usize| {
            count * slot.saturating_sub(served.start) as u64 / served.len().max(1) as u64
        };
        below(own.end) - below(own.start)
    };
    let is_readable = |counts: &&DatabaseCounts| {
        counts.database < DATABASE_COUNT && rights.read_all_keys_in(counts.database)
    };
    let line = |counts: &DatabaseCounts| {
        format!(
            "db{}:keys={},expires={},avg_ttl={},subexpiry={},exact={}",
            counts.database,
            share(counts.keys),
            share(counts.expiring_keys),
            counts.ttl_mean.as_millis(),
            share(counts.keys_with_expiring_fields),
            u8::from(counts.is_exact && own == served)
        )
    };
    let databases = known_estimate(context).databases;
    databases.iter().filter(is_readable).map(line).collect()
}

/// In the order of [`COUNTER_NAMES`].
fn current_counters(context: &RedisContext) -> [u64; COUNTER_NAMES.len()] {
    let port = context.metrics.activity.load();
    let applied = context.replica().raft.counts().totals();
    let refused = |reason| context.port.slots.metrics().refused_count(reason);
    [
        port.input_bytes,
        port.output_bytes,
        refused(HandshakeRefusal::Full) + refused(HandshakeRefusal::Crowded),
        applied.expired_keys,
        applied.evicted_keys,
        port.lookups.hits + applied.lookups.hits,
        port.lookups.misses + applied.lookups.misses,
    ]
}
