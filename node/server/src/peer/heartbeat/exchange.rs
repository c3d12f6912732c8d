//! The heartbeat state machine for all peers. It has no socket, timer or clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kelp_seams::{Clock, Monotonic, WallMillis};
use kelp_state::{Boot, ClusterId, GroupId, NodeId};
use kelp_wire::{
    Datagram, DatagramFault, Heartbeat, HeartbeatKeyId, HeartbeatStamp, SealedHeartbeat,
};

use super::HEARTBEAT_INTERVAL;
use super::host::NodeHealth;
use super::liveness::{PeerLiveness, RefusedHeartbeat};
use super::silence::UdpEvent;
use super::track::PeerHeartbeats;
use crate::security::link_secret::LinkSecret;

/// One instant on both clocks of this node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockReading {
    pub(super) monotonic: Monotonic,
    pub(super) wall: WallMillis,
}

impl ClockReading {
    pub(super) fn of(clock: &dyn Clock) -> Self {
        Self {
            monotonic: clock.monotonic(),
            wall: clock.wall(),
        }
    }

    pub(super) fn stamp(self) -> HeartbeatStamp {
        HeartbeatStamp {
            monotonic_nanos: self.monotonic.as_nanos(),
            wall_millis: self.wall.get(),
        }
    }
}

/// The sender of this node's heartbeats.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub(crate) cluster: ClusterId,
    pub(crate) group: GroupId,
    pub(crate) node: NodeId,
    pub(crate) boot: Boot,
}

/// Holds one track per other member. Incoming datagrams never add one.
#[derive(Debug)]
pub(super) struct Exchange {
    identity: Identity,
    tracks: BTreeMap<NodeId, PeerHeartbeats>,
}

impl Exchange {
    pub(super) fn new(identity: Identity) -> Self {
        Self {
            identity,
            tracks: BTreeMap::new(),
        }
    }

    /// Sets the other members and drops the state of all other nodes.
    pub(super) fn set_peers(&mut self, peers: &BTreeSet<NodeId>) {
        self.tracks.retain(|node, _| peers.contains(node));
        for node in peers.iter().filter(|node| **node != self.identity.node) {
            self.tracks.entry(*node).or_default();
        }
    }

    /// Appends the next heartbeat to `peer`; nothing when it is no member.
    pub(super) fn beat(
        &mut self,
        peer: NodeId,
        vitals: &NodeHealth,
        secret: &LinkSecret,
        now: ClockReading,
        out: &mut BytesMut,
    ) {
        let identity = self.identity;
        let Some(track) = self.tracks.get_mut(&peer) else {
            return;
        };
        let heartbeat = Heartbeat {
            cluster: identity.cluster,
            group: identity.group.get(),
            node: identity.node,
            role: vitals.role,
            key: secret.id(),
            boot: identity.boot.get(),
            sequence: track.next_sequence(),
            interval_millis: millis(HEARTBEAT_INTERVAL)
                .and_then(|millis| u16::try_from(millis).ok())
                .unwrap_or(u16::MAX),
            sent: now.stamp(),
            term: vitals.term,
            committed: vitals.committed,
            applied: vitals.applied,
            sync_age_millis: vitals.sync_age.map(|age| millis(age).unwrap_or(u32::MAX)),
            sync_p99_micros: vitals
                .sync_p99
                .map(|time| u32::try_from(time.as_micros()).unwrap_or(u32::MAX)),
            disk_free_bytes: vitals.disk_free_bytes,
            memory_bytes: vitals.memory_bytes,
            echo: track.echo(now),
            software_version: env!("CARGO_PKG_VERSION"),
        };
        heartbeat.encode(out, |bytes| secret.sign(bytes));
    }

    /// Handles a heartbeat. The MAC is computed only if `secret_of` finds the sender's key.
    ///
    /// # Errors
    /// The reason why the heartbeat was refused.
    pub(super) fn receive(
        &mut self,
        datagram: &Datagram<'_>,
        now: ClockReading,
        secret_of: impl FnOnce(NodeId, HeartbeatKeyId) -> Option<Arc<LinkSecret>>,
    ) -> Result<(), RefusedHeartbeat> {
        let sealed = SealedHeartbeat::decode(datagram).map_err(|fault| match fault {
            DatagramFault::UnknownVersion { .. } => RefusedHeartbeat::Version,
            _ => RefusedHeartbeat::Malformed,
        })?;
        let identity = self.identity;
        if *sealed.cluster().as_bytes() != identity.cluster.get() {
            return Err(RefusedHeartbeat::Cluster);
        }
        let node = sealed.node();
        let track = self.tracks.get_mut(&node);
        let track = track.ok_or(RefusedHeartbeat::UnknownNode)?;
        let secret = secret_of(node, sealed.key()).ok_or(RefusedHeartbeat::Key)?;
        let heartbeat = sealed.open(|signed, mac| secret.verify(signed, mac));
        let heartbeat = heartbeat.ok_or(RefusedHeartbeat::Mac)?;
        if heartbeat.group != identity.group.get() {
            return Err(RefusedHeartbeat::Cluster);
        }
        if track.accept(&heartbeat, identity.boot.get(), now) {
            Ok(())
        } else {
            Err(RefusedHeartbeat::Replay)
        }
    }

    /// Compares heartbeat arrival with TCP reachability and returns the events to log.
    pub(super) fn inspect(
        &mut self,
        reachable: &BTreeSet<NodeId>,
        now: Monotonic,
    ) -> Vec<(NodeId, UdpEvent)> {
        let inspect = |(node, track): (&NodeId, &mut PeerHeartbeats)| {
            let events = track.inspect(reachable.contains(node), now)?;
            Some((*node, events))
        };
        self.tracks.iter_mut().filter_map(inspect).collect()
    }

    /// Every peer, by node id.
    pub(super) fn liveness(&self, now: Monotonic) -> Vec<PeerLiveness> {
        let liveness = |(node, track): (&NodeId, &PeerHeartbeats)| track.liveness(*node, now);
        self.tracks.iter().map(liveness).collect()
    }
}

fn millis(duration: Duration) -> Option<u32> {
    u32::try_from(duration.as_millis()).ok()
}
