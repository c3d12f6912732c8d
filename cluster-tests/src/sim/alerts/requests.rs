//! Alert faults: slow requests, failed requests and refused connections.

use std::sync::Arc;
use std::time::Duration;

use kelp_client::Transport;
use kelp_raft::Timing;
use kelp_state::NodeId;

use super::{Cause, LONG, Watched};
use crate::sim::net::Death;
use crate::sim::plan::Plan;
use crate::sim::setup::{CLIENT_PORT, address};
use crate::sim::{DiskSpeed, Failure, Host};

/// More than a node's limit of unauthenticated connections.
const IDLE_CONNECTIONS: u32 = 1_300;

/// The time between them. A burst would overflow the listener's backlog and not reach the limit.
const IDLE_INTERVAL: Duration = Duration::from_millis(1);

pub(super) const CAUSES: &[Cause] = &[
    Cause::new("KelpErrors", |watched| {
        let leader = watched.leader()?;
        let others = watched.world.cluster.others(leader);
        watched.world.cluster.kill_all(&others, Death::Process);
        watched.pass(Duration::from_mins(5))
    }),
    Cause::new("KelpSlowRequests", slow_syncs).prepared(long_timeouts),
    Cause::new("KelpSlowRedis", slow_syncs).prepared(|plan| {
        long_timeouts(plan);
        plan.workloads = vec!["counter".to_owned()];
    }),
    Cause::new("KelpClientsTurnedAway", |watched| {
        for _ in 0..24 {
            watched.open_idle(NodeId::new(1));
            watched.pass(Duration::from_secs(10))?;
        }
        Ok(())
    }),
];

/// Every write waits for most of a second.
fn slow_syncs(watched: &mut Watched) -> Result<(), Failure> {
    let slow = DiskSpeed {
        sync: (Duration::from_millis(700), Duration::from_millis(800)),
        ..DiskSpeed::FAST
    };
    for node in watched.world.cluster.nodes() {
        node.disk().set_speed(slow);
    }
    watched.pass(LONG)
}

/// Raises the Raft timeouts, so that slow nodes cause no election.
fn long_timeouts(plan: &mut Plan) {
    plan.knobs.timing = Timing {
        heartbeat: Duration::from_secs(2),
        election_min: Duration::from_secs(10),
        election_max: Duration::from_secs(15),
    };
}

impl Watched {
    /// Opens idle connections beyond the limit of unauthenticated connections.
    fn open_idle(&self, node: NodeId) {
        let transport = self.world.cluster.network().transport(Host::Client(251));
        for number in 0..IDLE_CONNECTIONS {
            let transport: Arc<dyn Transport> = Arc::clone(&transport);
            self.world.cluster.clients().spawn(async move {
                tokio::time::sleep(IDLE_INTERVAL * number).await;
                let address = address(node, CLIENT_PORT).to_string();
                if let Ok(stream) = transport.connect(&address).await {
                    tokio::time::sleep(Duration::from_secs(5)).await;
                    drop(stream);
                }
            });
        }
    }
}
