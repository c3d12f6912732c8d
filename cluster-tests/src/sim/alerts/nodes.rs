//! Alert faults: nodes that are down, partitioned, lagging or wiped.

use std::time::Duration;

use kelp_raft::LogRetention;
use kelp_state::NodeId;

use super::{Cause, Watched};
use crate::sim::net::{Cut, DatagramFault, Death, NetProfile};
use crate::sim::plan::Plan;
use crate::sim::scenario::{self, isolate, part, write_unlogged};
use crate::sim::{DiskFault, DiskFaultKind, Failure, Host};

pub(super) const CAUSES: &[Cause] = &[
    Cause::new("KelpNodeDown", |watched| {
        watched.kill(1)?;
        watched.pass(Duration::from_mins(1))
    }),
    Cause::new("KelpMajorityDown", |watched| {
        watched.kill(2)?;
        watched.pass(Duration::from_secs(40))
    }),
    Cause::new("KelpNoLeader", |watched| {
        watched.kill(2)?;
        watched.pass(Duration::from_mins(1))
    }),
    Cause::new("KelpQuorumAtRisk", |watched| {
        watched.kill(1)?;
        watched.pass(Duration::from_secs(100))
    }),
    Cause::new("KelpElections", |watched| {
        for _ in 0..6 {
            watched.restart_leader(Duration::from_secs(10))?;
        }
        Ok(())
    }),
    Cause::new("KelpReplicationLag", |watched| {
        let follower = watched.follower()?;
        isolate(&watched.world, follower, Cut::Silent);
        watched.pass(Duration::from_mins(5))
    })
    .shrunk("10000", "300"),
    Cause::new("KelpLinkCut", |watched| {
        let (leader, follower) = (watched.leader()?, watched.follower()?);
        part(&watched.world, leader, follower, Cut::Reset);
        watched.pass(Duration::from_secs(100))
    })
    .prepared(connected),
    Cause::new("KelpPeersRefused", |watched| {
        let follower = watched.follower()?;
        let cluster = &mut watched.world.cluster;
        cluster.kill(follower, Death::Power);
        cluster.wipe(follower);
        cluster.start(follower);
        watched.pass(Duration::from_mins(1))
    })
    .prepared(connected),
    Cause::new("KelpQuarantined", |watched| {
        let follower = watched.follower()?;
        watched.world.cluster.lose(follower);
        let disk = watched.world.cluster.disk(follower);
        disk.inject(DiskFault::sticky(DiskFaultKind::Read, "*"));
        watched.pass(Duration::from_mins(1))
    })
    .prepared(scrubbed),
    // One of three nodes is down, so the other two cannot decide which replica is correct.
    Cause::new("KelpReplicasDiffer", |watched| {
        let (follower, leader) = (watched.follower()?, watched.leader()?);
        let mut all = watched.world.cluster.ids().into_iter();
        let third = all.find(|node| *node != follower && *node != leader);
        if let Some(third) = third {
            watched.world.cluster.kill(third, Death::Process);
        }
        watched.world.cluster.lose(follower);
        let node = watched.world.cluster.node(follower);
        node.observe(|inside| {
            inside
                .database
                .unlogged_keyspace("state.0")
                .map(|state| write_unlogged(&state))
        });
        watched.pass(Duration::from_mins(1))
    })
    .prepared(scrubbed),
    Cause::new("KelpHeartbeatsBlocked", |watched| {
        watched.datagrams(DatagramFault::Blocked);
        watched.pass(Duration::from_secs(100))
    })
    .prepared(connected),
    Cause::new("KelpHeartbeatsLost", |watched| {
        let network = watched.world.cluster.network();
        let hosts = watched.world.cluster.ids().into_iter().map(Host::Node);
        let hosts: Vec<Host> = hosts.collect();
        let bad = NetProfile {
            loss_permille: 400,
            ..NetProfile::CALM
        };
        for from in &hosts {
            for to in &hosts {
                network.set_profile_between(*from, *to, Some(bad));
            }
        }
        watched.pass(Duration::from_mins(3))
    })
    .prepared(connected),
    Cause::new("KelpHeartbeatsForged", |watched| {
        watched.datagrams(DatagramFault::Spoiled);
        watched.pass(Duration::from_secs(30))
    })
    .prepared(connected),
    Cause::new("KelpClockOffset", |watched| {
        let follower = watched.follower()?;
        watched.world.cluster.node_mut(follower).skew(500);
        watched.pass(Duration::from_mins(4))
    })
    .prepared(connected),
    Cause::new("KelpSnapshotsRepeat", |watched| {
        for _ in 0..8 {
            let follower = watched.follower()?;
            watched.world.cluster.kill(follower, Death::Process);
            watched.pass(Duration::from_secs(15))?;
            watched.world.cluster.start(follower);
            watched.pass(Duration::from_secs(15))?;
        }
        Ok(())
    })
    .prepared(|plan| {
        plan.knobs.database.memtable_bytes = 4 << 10;
        plan.knobs.database.flush_interval = Duration::from_secs(1);
        plan.knobs.database.wal_file_bytes = 16 << 10;
        plan.knobs.retention = LogRetention {
            kept_bytes: 0,
            held_bytes_max: 0,
            held_per_shipped: 0,
            flush_bytes: 4 << 10,
        };
    }),
];

/// Enables wire mode, in which peers use connections.
fn connected(plan: &mut Plan) {
    plan.knobs.wire = true;
}

/// Makes the scrub run continuously.
fn scrubbed(plan: &mut Plan) {
    plan.knobs.database.scrub_interval = Some(Duration::from_secs(2));
    plan.knobs.database.scrub_bytes_per_second = 32 << 20;
}

impl Watched {
    pub(super) fn leader(&mut self) -> Result<NodeId, Failure> {
        scenario::leader(&mut self.world)
    }

    /// The first node that does not lead.
    pub(super) fn follower(&mut self) -> Result<NodeId, Failure> {
        scenario::follower(&mut self.world)
    }

    /// Kills one follower if `count` is 1, else `count - 1` followers and then the leader.
    fn kill(&mut self, count: usize) -> Result<(), Failure> {
        let leader = self.leader()?;
        let mut nodes = self.world.cluster.others(leader);
        nodes.truncate(count.max(2) - 1);
        if count > 1 {
            nodes.push(leader);
        }
        self.world.cluster.kill_all(&nodes, Death::Process);
        Ok(())
    }

    fn restart_leader(&mut self, pause: Duration) -> Result<(), Failure> {
        let leader = self.leader()?;
        self.world.cluster.kill(leader, Death::Process);
        self.pass(pause)?;
        self.world.cluster.start(leader);
        self.pass(pause)
    }

    fn datagrams(&self, fault: DatagramFault) {
        self.world.cluster.network().set_datagrams(fault);
    }
}
