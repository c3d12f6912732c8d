//! Network conditions and kinds of network faults.

use std::time::Duration;

use crate::sim::SimRng;

/// Latency and packet fault rates. Rates are per thousand packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NetProfile {
    /// Minimum latency.
    pub delay_min: Duration,
    /// Maximum latency of a packet without a fault.
    pub delay_max: Duration,
    /// Packets that are lost. A lost datagram is gone; a stream sends it again, late; some of the
    /// connections between nodes break.
    pub loss_permille: u64,
    /// Packets that arrive a second time, later.
    pub duplicate_permille: u64,
    /// Packets that are overtaken by those sent after them.
    pub reorder_permille: u64,
}

impl NetProfile {
    /// A good network within a data centre: nothing is lost, 0.2 to 0.5 ms.
    pub const CALM: Self = Self {
        delay_min: Duration::from_micros(200),
        delay_max: Duration::from_micros(500),
        loss_permille: 0,
        duplicate_permille: 0,
        reorder_permille: 0,
    };

    /// A random latency.
    pub(super) fn delay(&self, rng: &SimRng) -> Duration {
        if self.delay_min >= self.delay_max {
            return self.delay_min;
        }
        rng.duration(self.delay_min, self.delay_max)
    }
}

impl Default for NetProfile {
    fn default() -> Self {
        Self::CALM
    }
}

/// How a route is cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Cut {
    /// Packets are dropped silently.
    Silent,
    /// Connections between the two break and dials are refused, at once.
    Reset,
    /// Packets are kept and arrive after the heal, out of order.
    Late,
}

/// How the process of a machine ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Death {
    /// Only the process died. The OS closes its connections.
    Process,
    /// The machine lost power and does not respond.
    Power,
}
