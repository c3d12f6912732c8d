//! UDP heartbeats between nodes, sent ten times a second outside the peer links.
//!
//! ```text
//! Surroundings (raft, disk, links) --> Exchange --signed datagram--> socket
//!                                         ^ |
//! socket --datagram--> Intake --heartbeat-+ +--> liveness of each peer: status, metrics
//!                         \---telemetry--> Gauges: metrics
//! ```
//!
//! A heartbeat reports liveness, disk health and latency. It is only a hint: it grants no vote,
//! read or write, and a cluster with blocked UDP works the same and reports the block.
//! `exchange`, `window`, `estimate`, `silence` and `gauges` do no I/O; `task` owns the
//! socket and timer; `host` accesses the node. Heartbeats without a valid MAC are
//! counted and dropped, and no datagram gets a reply. Format: `docs/formats/heartbeat.md`.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_client::Transport;
use kelp_raft::Ticks;
use kelp_seams::Clock;
use kelp_wire::{Datagram, DatagramOpcode, Telemetry};

mod clock_skew;
mod estimate;
mod exchange;
mod gauges;
mod host;
mod intake;
mod liveness;
mod silence;
mod targets;
mod task;
#[cfg(test)]
mod tests;
mod track;
mod window;

use exchange::{ClockReading, Exchange};
use gauges::Gauges;

pub(crate) use clock_skew::watch_clocks;
pub(crate) use exchange::Identity;
pub use gauges::TelemetryMode;
pub use host::resident_memory;
pub(crate) use host::{HeartbeatHost, NodeHost};
pub use liveness::HeartbeatState;
pub(crate) use liveness::{Lost, PeerLiveness, RefusedHeartbeat};

/// Time between two heartbeats to a peer. Ten a second find a dead peer well within the shortest
/// election timeout; at 220 bytes they cost two kilobytes a second per peer and direction.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct HeartbeatParts {
    pub(crate) identity: Identity,
    /// The UDP listen address, equal to that of the peer port.
    pub(crate) address: SocketAddr,
    pub(crate) telemetry: TelemetryMode,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) ticks: Ticks,
    pub(crate) host: Arc<dyn HeartbeatHost>,
}

/// The heartbeat state and counters of one node.
pub struct Heartbeats {
    address: SocketAddr,
    transport: Arc<dyn Transport>,
    clock: Arc<dyn Clock>,
    ticks: Ticks,
    host: Arc<dyn HeartbeatHost>,
    exchange: Mutex<Exchange>,
    gauges: Gauges,
    refused: [AtomicU64; RefusedHeartbeat::ALL.len()],
    dropped: AtomicU64,
}

impl Heartbeats {
    pub(crate) fn new(parts: HeartbeatParts, transport: Arc<dyn Transport>) -> Self {
        Self {
            address: parts.address,
            transport,
            clock: parts.clock,
            ticks: parts.ticks,
            host: parts.host,
            exchange: Mutex::new(Exchange::new(parts.identity)),
            gauges: Gauges::new(parts.telemetry, parts.address.ip()),
            refused: Default::default(),
            dropped: AtomicU64::new(0),
        }
    }

    /// The liveness of every other member, sorted by node id.
    pub fn peers(&self) -> Vec<PeerLiveness> {
        let now = self.clock.monotonic();
        lock(&self.exchange).liveness(now)
    }

    /// How many datagrams were refused for `reason`.
    pub(crate) fn refused(&self, reason: RefusedHeartbeat) -> u64 {
        self.refused[reason as usize].load(Ordering::Relaxed)
    }

    /// Datagrams dropped because sending failed or the receive rate limit was exceeded.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    pub(crate) fn gauges(&self) -> &Gauges {
        &self.gauges
    }

    /// Unexpired telemetry values, by name.
    pub(crate) fn telemetry(&self) -> Vec<(String, f64)> {
        self.gauges.values(self.clock.monotonic())
    }

    /// Bytes that the disk of the data directory had left at the last sample.
    pub(crate) fn disk_free_bytes(&self) -> Option<u64> {
        self.host.inspect().vitals.disk_free_bytes
    }

    /// Resident bytes of the process at the last sample.
    pub(crate) fn memory_bytes(&self) -> Option<u64> {
        self.host.inspect().vitals.memory_bytes
    }

    fn count_dropped(&self) {
        self.dropped.fetch_add(1, Ordering::Relaxed);
    }

    fn count_refused(&self, reason: RefusedHeartbeat) {
        self.refused[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Handles one untrusted datagram.
    fn handle_datagram(&self, bytes: &[u8], from: SocketAddr) {
        let Ok(datagram) = Datagram::decode(bytes) else {
            self.count_refused(RefusedHeartbeat::Malformed);
            return;
        };
        let now = ClockReading::of(&*self.clock);
        match datagram.opcode {
            DatagramOpcode::Telemetry => {
                let telemetry = Telemetry::decode(&datagram);
                self.gauges.record(&telemetry, from.ip(), now.monotonic);
            }
            DatagramOpcode::Heartbeat => {
                let secret_of = |node, key| self.host.accepted_secret(node, key);
                let taken = lock(&self.exchange).receive(&datagram, now, secret_of);
                if let Err(reason) = taken {
                    self.count_refused(reason);
                }
            }
        }
    }
}
