//! A simulated network: streams, listeners, datagrams and whole peer messages between machines.
//!
//! Packets are queued until their arrival time; [`Network::advance`] then delivers them and wakes
//! the receivers. Machines share nothing else, so stepping them in turn is equivalent to running
//! them concurrently.
//!
//! One random stream makes all decisions, events run in time order, and every delivery is traced.
//! Wakers and senders are never invoked or dropped while the state is locked.

mod connection;
mod counters;
mod datagram;
mod dial;
mod effects;
mod link;
mod mesh;
mod message;
mod names;
mod profile;
mod routes;
mod schedule;
mod state;
mod stream;
mod transport;

#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};

use kelp_client::Transport;
use kelp_seams::Monotonic;
use kelp_server::peer::PeerMesh;
use kelp_state::NodeId;

use super::{Host, SimRng, Trace, lock};
use mesh::NodeMesh;
use state::State;
use transport::HostTransport;

pub(crate) use counters::NetCounters;
pub(crate) use datagram::DatagramFault;
pub(crate) use names::{NameService, peer_name};
pub use profile::NetProfile;
pub(crate) use profile::{Cut, Death};

/// The network of one simulation. Clones are the same network.
#[derive(Clone)]
pub(crate) struct Network {
    state: Arc<Mutex<State>>,
}

impl Network {
    /// An empty network without faults, at time zero.
    pub(crate) fn new(rng: SimRng, trace: Trace) -> Self {
        Self {
            state: Arc::new(Mutex::new(State::new(rng, trace))),
        }
    }

    /// Connects `host` and returns its transport, which works until the host is unplugged.
    ///
    /// Addresses are those of [`Host::address`], with names like "n1:4801" for them.
    pub(crate) fn transport(&self, host: Host) -> Arc<dyn Transport> {
        let incarnation = self.with(|state| state.plug(host));
        HostTransport::new(self.clone(), host, incarnation)
    }

    /// Connects `node` and returns its peer mesh, which works until the host is unplugged.
    pub(crate) fn mesh(&self, node: NodeId) -> Arc<dyn PeerMesh> {
        let incarnation = self.with(|state| state.plug(Host::Node(node)));
        Arc::new(NodeMesh::new(self.clone(), node, incarnation))
    }

    /// Moves world time to `now` and delivers all that is due, in the order of arrival.
    pub(crate) fn advance(&self, now: Monotonic) {
        self.with(|state| state.advance(now));
    }

    /// Sets the default network conditions. Packets in flight keep their arrival times.
    pub(crate) fn set_profile(&self, profile: NetProfile) {
        self.with(|state| {
            state.note(format_args!("conditions {profile:?}"));
            state.routes.set_common(profile);
        });
    }

    /// Gives all streams the largest window. With the smallest, a megabyte takes hundreds of ticks.
    pub(crate) fn widen_windows(&self) {
        self.with(|state| state.window_min = connection::WINDOWS[0]);
    }

    /// Overrides the conditions of one route, or restores the default with `None`.
    pub(crate) fn set_profile_between(&self, from: Host, to: Host, profile: Option<NetProfile>) {
        self.with(|state| {
            state.note(format_args!("conditions {from}>{to} {profile:?}"));
            state.routes.set_own(from, to, profile);
        });
    }

    /// Limits the append bandwidth of a route, or removes the limit with `None`. Other message
    /// classes have their own connections and are not affected, nor are streams.
    pub(crate) fn set_entry_rate(&self, from: Host, to: Host, bytes_per_second: Option<u64>) {
        self.with(|state| {
            state.note(format_args!(
                "entries {from}>{to} {bytes_per_second:?} per second"
            ));
            state.routes.set_rate(from, to, bytes_per_second);
        });
    }

    /// Sets a fault for all further datagrams.
    pub(crate) fn set_datagrams(&self, fault: DatagramFault) {
        self.with(|state| state.datagrams = fault);
    }

    /// Cuts the route in one direction only. A connection needs both.
    pub(crate) fn cut(&self, from: Host, to: Host, cut: Cut) {
        self.with(|state| state.cut(from, to, cut));
    }

    /// Heals the route from one machine to another.
    pub(crate) fn heal(&self, from: Host, to: Host) {
        self.with(|state| state.heal(from, to));
    }

    /// Heals all routes.
    pub(crate) fn heal_all(&self) {
        self.with(|state| {
            for (from, to) in state.routes.cut_routes() {
                state.heal(from, to);
            }
        });
    }

    /// The machines of clients that have used the network.
    pub(crate) fn client_hosts(&self) -> Vec<Host> {
        let is_client = |host: &Host| matches!(host, Host::Client(_));
        self.with(|state| state.hosts.keys().copied().filter(is_client).collect())
    }

    /// The default network conditions.
    pub(crate) fn profile(&self) -> NetProfile {
        self.with(|state| state.routes.common())
    }

    /// The routes that are cut.
    pub(crate) fn cut_routes(&self) -> Vec<(Host, Host)> {
        self.with(|state| state.routes.cut_routes())
    }

    /// Whether any route is cut.
    pub(crate) fn is_cut(&self) -> bool {
        self.with(|state| !state.routes.cut_routes().is_empty())
    }

    /// Disconnects a machine whose process has exited. Packets that it sent may still arrive.
    pub(crate) fn unplug(&self, host: Host, death: Death) {
        self.with(|state| state.unplug(host, death));
    }

    /// Bytes of peer requests that are queued or in flight between two nodes.
    pub(crate) fn waiting_bytes(&self, from: NodeId, to: NodeId) -> usize {
        self.with(|state| {
            let links = state.links.iter();
            let between = links.filter(|(key, _)| key.from == from && key.to == to);
            between.map(|(_, link)| link.waiting_bytes()).sum()
        })
    }

    /// The bytes that a node has read from its peers over slow links: streams with the smallest window.
    pub(crate) fn slow_link_bytes(&self, node: NodeId) -> usize {
        self.with(|state| state.host(Host::Node(node)).slow_link_bytes)
    }

    /// The event counts so far.
    pub(crate) fn counters(&self) -> NetCounters {
        self.with(|state| state.counters)
    }

    /// Runs `act` under the lock, then runs the deferred effects without it.
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let result = act(&mut state);
        let effects = std::mem::take(&mut state.effects);
        drop(state);
        effects.run();
        result
    }
}
