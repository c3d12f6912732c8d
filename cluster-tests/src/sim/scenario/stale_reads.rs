//! A Redis connection that has asked for stale reads.

use std::time::Duration;

use kelp_redis::Reply;
use kelp_workloads::{RedisConnection, Target};
use tokio::time::Instant;

use super::{Scenario, demand, follower, not_staged};
use crate::sim::setup::{RESP_PORT, address};
use crate::sim::world::World;
use crate::sim::{DiskSpeed, Failure, NetProfile};

/// The leader answers each write before the connection's node has applied it.
pub(super) const OWN_WRITES: Scenario = Scenario {
    name: "stale-own-writes",
    about: "a stale read must see the earlier writes of its connection",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.client_tls = false;
        plan.knobs.disk_speed = DiskSpeed::FAST;
        plan.knobs.entries.near_time_max = Duration::MAX;
        plan.profile = NetProfile::CALM;
        plan.workloads = vec!["register".to_owned()];
    },
    script: own_writes,
};

const TIME_MAX: Duration = Duration::from_secs(30);

fn own_writes(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    let transport = world.cluster.network().transport(world.client_hosts()[0]);
    let endpoint = address(node, RESP_PORT).to_string();
    let client = world.cluster.spawn_client(async move {
        let (target, deadline) = (Target::default(), Instant::now() + TIME_MAX);
        let dialled = RedisConnection::dial(&*transport, &endpoint, &target, deadline).await;
        let mut connection = dialled.ok()?;
        let mut call = async |words: &[&str]| {
            connection.send(&[words]).await.ok()?;
            connection.reply().await.ok()
        };
        call(&["KELP.READS", "STALE"]).await?;
        let mut counts = Vec::new();
        for _ in 0..50 {
            let written = call(&["APPEND", "@stale", "x"]).await?;
            counts.push((written, call(&["STRLEN", "@stale"]).await?));
        }
        Some(counts)
    });
    let counts = world.pass_until_some(TIME_MAX, |_| client.try_recv().ok())?;
    for (written, read) in counts
        .flatten()
        .ok_or_else(|| not_staged("replies", TIME_MAX))?
    {
        demand(matches!(read, Reply::Integer(_)) && read == written, || {
            format!("a connection reads the length {read:?} after it has written {written:?}")
        })?;
    }
    Ok(())
}
