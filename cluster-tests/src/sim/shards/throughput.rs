//! Compares the writes of one shard and of eight, with the same clients and the same slow disks.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_raft::LogRetention;
use kelp_redis::Reply;
use tokio::time::{Instant, sleep};

use super::router::Router;
use super::scripts;
use super::sharded::Sharded;
use crate::sim::scenario::demand;
use crate::sim::setup::Knobs;
use crate::sim::{DiskSpeed, Failure};

/// Clients with one key and one request at a time: enough to keep the disks of all shards busy.
pub(super) const WRITERS: usize = 128;

const SHARDS: usize = 8;
const FACTOR_MIN: u64 = 7;
const VALUE_BYTES: usize = 2 << 10;

/// One MiB per second.
const LIMITED: DiskSpeed = DiskSpeed {
    write_kibibyte: Duration::from_micros(977),
    ..DiskSpeed::INSTANT
};

/// The time in which clients find their shards and the queues fill.
const WARM_UP: Duration = Duration::from_secs(1);
const MEASURED: Duration = Duration::from_secs(4);

/// Gives the nodes the sizes of production.
pub(super) fn prepare(knobs: &mut Knobs) {
    (knobs.wire, knobs.drift_ppm_max) = (false, 0);
    knobs.tick = Duration::from_millis(1);
    knobs.retention = LogRetention::default();
    knobs.database = kelp_server::node::database_options();
}

pub(super) fn compare(run: &mut Sharded) -> Result<(), Failure> {
    scripts::prepare(run)?;
    let one = measure(run)?;
    scripts::grow(run, SHARDS)?;
    let all = measure(run)?;
    demand(one > 0 && all >= FACTOR_MIN * one, || {
        format!("one shard takes {one} writes per second, and {SHARDS} take {all}")
    })
}

/// Returns the acknowledged writes per second.
fn measure(run: &mut Sharded) -> Result<u64, Failure> {
    run.settle()?;
    for node in run.world.cluster.nodes() {
        node.disk().set_speed(LIMITED);
    }
    let writers = run
        .board
        .tags
        .iter()
        .map(|tag| write(run.router(tag, MEASURED), tag.clone()));
    let counts = run.complete("the writers", join_all(writers))?;
    for node in run.world.cluster.ids() {
        run.world.cluster.reset_disk_speed(node);
    }
    let rate = counts.iter().sum::<u64>() / MEASURED.as_secs();
    let name = format!("writes per second, shards: {}", run.shards().len());
    run.board.notes().counters.insert(name, rate);
    Ok(rate)
}

/// Returns how many writes were acknowledged in the measured time.
async fn write(mut router: Router, key: String) -> u64 {
    let start = Instant::now() + WARM_UP;
    let (measured, mut count) = (start..start + MEASURED, 0);
    // Random digits, so that compression gains little.
    let digits = |_| format!("{:016x}", router.rng.below(u64::MAX));
    let value = (0..VALUE_BYTES / 16)
        .map(digits)
        .collect::<Vec<_>>()
        .concat();
    while Instant::now() < measured.end {
        match router.call(&key, &["SET", &key, &value]).await {
            Ok(Reply::Simple(_)) => count += u64::from(measured.contains(&Instant::now())),
            _ => sleep(WARM_UP / 10).await,
        }
    }
    count
}
