//! One-way routes between machines: conditions, cuts and power loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Cut, NetProfile};
use crate::sim::{Host, SimRng};

/// From one machine to itself nothing is ever lost, and it takes this long.
const LOOPBACK: NetProfile = NetProfile {
    delay_min: Duration::from_micros(10),
    delay_max: Duration::from_micros(10),
    ..NetProfile::CALM
};

/// Whether a packet gets through now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Passage {
    /// It is delivered.
    Open,
    /// It vanishes.
    Blocked,
    /// It is kept for later.
    Late,
    /// It is refused, and its sender hears of it.
    Reset,
}

#[derive(Default)]
pub(super) struct Routes {
    common: NetProfile,
    own: BTreeMap<(Host, Host), NetProfile>,
    cuts: BTreeMap<(Host, Host), Cut>,
    /// Append bandwidth limits, in bytes per second.
    rates: BTreeMap<(Host, Host), u64>,
    /// Machines without power.
    unpowered: BTreeSet<Host>,
}

impl Routes {
    pub(super) fn set_common(&mut self, profile: NetProfile) {
        self.common = profile;
    }

    pub(super) fn common(&self) -> NetProfile {
        self.common
    }

    pub(super) fn set_own(&mut self, from: Host, to: Host, profile: Option<NetProfile>) {
        match profile {
            Some(profile) => self.own.insert((from, to), profile),
            None => self.own.remove(&(from, to)),
        };
    }

    pub(super) fn cut(&mut self, from: Host, to: Host, cut: Cut) {
        self.cuts.insert((from, to), cut);
    }

    pub(super) fn set_rate(&mut self, from: Host, to: Host, bytes_per_second: Option<u64>) {
        match bytes_per_second {
            Some(rate) => self.rates.insert((from, to), rate),
            None => self.rates.remove(&(from, to)),
        };
    }

    /// The transmission time of `bytes` of log entries.
    pub(super) fn busy(&self, from: Host, to: Host, bytes: usize) -> Duration {
        let Some(rate) = self.rates.get(&(from, to)) else {
            return Duration::ZERO;
        };
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        Duration::from_micros(bytes.saturating_mul(1_000_000) / (*rate).max(1))
    }

    /// Returns whether the route was cut.
    pub(super) fn heal(&mut self, from: Host, to: Host) -> bool {
        self.cuts.remove(&(from, to)).is_some()
    }

    pub(super) fn cut_routes(&self) -> Vec<(Host, Host)> {
        self.cuts.keys().copied().collect()
    }

    pub(super) fn power_off(&mut self, host: Host) {
        self.unpowered.insert(host);
    }

    pub(super) fn power_on(&mut self, host: Host) {
        self.unpowered.remove(&host);
    }

    pub(super) fn passage(&self, from: Host, to: Host) -> Passage {
        if from == to {
            return Passage::Open;
        }
        if self.unpowered.contains(&to) {
            return Passage::Blocked;
        }
        match self.cuts.get(&(from, to)) {
            None => Passage::Open,
            Some(Cut::Silent) => Passage::Blocked,
            Some(Cut::Late) => Passage::Late,
            Some(Cut::Reset) => Passage::Reset,
        }
    }

    pub(super) fn profile(&self, from: Host, to: Host) -> NetProfile {
        if from == to {
            return LOOPBACK;
        }
        self.own.get(&(from, to)).copied().unwrap_or(self.common)
    }

    pub(super) fn delay(&self, rng: &SimRng, from: Host, to: Host) -> Duration {
        self.profile(from, to).delay(rng)
    }
}
