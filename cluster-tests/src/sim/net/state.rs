//! The state of the network and its event loop.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_seams::Monotonic;
use kelp_state::NodeId;

use super::connection::{Connection, ConnectionId};
use super::counters::NetCounters;
use super::datagram::{DatagramFault, Socket};
use super::dial::{Dial, DialId, Port, Ports};
use super::effects::Effects;
use super::link::{Link, LinkKey};
use super::message::Served;
use super::names::Names;
use super::routes::Routes;
use super::schedule::{Event, Schedule};
use super::{Cut, Death};
use crate::sim::{Host, SimRng, Trace};

/// Maximum packets that a late cut holds per route; more are lost.
const HELD_MAX: usize = 1024;

/// What a cut has kept arrives within this time of the heal.
const HELD_SPREAD: Duration = Duration::from_millis(100);

pub(super) struct State {
    pub(super) now: Monotonic,
    pub(super) rng: SimRng,
    pub(super) trace: Trace,
    pub(super) counters: NetCounters,
    pub(super) routes: Routes,
    /// What each stream can have in flight, whatever window it has drawn.
    pub(super) window_min: usize,
    pub(super) names: Names,
    pub(super) datagrams: DatagramFault,
    pub(super) schedule: Schedule,
    pub(super) effects: Effects,
    pub(super) hosts: BTreeMap<Host, HostState>,
    pub(super) connections: BTreeMap<ConnectionId, Connection>,
    pub(super) dials: BTreeMap<DialId, Dial>,
    pub(super) links: BTreeMap<LinkKey, Link>,
    held: BTreeMap<(Host, Host), Vec<Event>>,
    numbers: u64,
}

#[derive(Default)]
pub(super) struct HostState {
    /// Incremented at each unplug, which invalidates older handles.
    pub(super) incarnation: u64,
    pub(super) listeners: Ports<Port>,
    pub(super) sockets: Ports<Socket>,
    /// Takes the messages of peers.
    pub(super) served: Option<Served>,
    /// The bytes that it has read from nodes over streams with the smallest window.
    pub(super) slow_link_bytes: usize,
}

impl State {
    pub(super) fn new(rng: SimRng, trace: Trace) -> Self {
        Self {
            now: Monotonic::default(),
            rng,
            trace,
            counters: NetCounters::default(),
            routes: Routes::default(),
            window_min: 0,
            names: Names::default(),
            datagrams: DatagramFault::None,
            schedule: Schedule::default(),
            effects: Effects::default(),
            hosts: BTreeMap::new(),
            connections: BTreeMap::new(),
            dials: BTreeMap::new(),
            links: BTreeMap::new(),
            held: BTreeMap::new(),
            numbers: 0,
        }
    }

    pub(super) fn host(&mut self, host: Host) -> &mut HostState {
        self.hosts.entry(host).or_default()
    }

    /// Whether the given incarnation of `host` is still current.
    pub(super) fn is_current(&self, host: Host, incarnation: u64) -> bool {
        self.hosts
            .get(&host)
            .is_some_and(|host| host.incarnation == incarnation)
    }

    pub(super) fn note(&self, text: std::fmt::Arguments<'_>) {
        self.trace.note(self.now, "net", text);
    }

    /// A number that was not given before.
    pub(super) fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Connects a machine and returns its incarnation.
    pub(super) fn plug(&mut self, host: Host) -> u64 {
        self.routes.power_on(host);
        self.host(host).incarnation
    }

    /// Runs all events up to `now`.
    pub(super) fn advance(&mut self, now: Monotonic) {
        while let Some((due, event)) = self.schedule.next(now) {
            self.now = self.now.max(due);
            self.run_event(event);
        }
        self.now = self.now.max(now);
    }

    fn run_event(&mut self, event: Event) {
        match event {
            Event::Flow(id, side) => self.flow_due(id, side),
            Event::Window(id, side) => self.window_due(id, side),
            Event::Reset(id, side) => self.reset_due(id, side),
            Event::Keepalive(id, side) => self.keepalive_due(id, side),
            Event::Dial(id, step) => self.dial_due(id, step),
            Event::Datagram(datagram) => self.datagram_due(datagram),
            Event::Requests(key, incarnation) => self.requests_due(key, incarnation),
            Event::Reply(reply) => self.reply_due(reply),
            Event::Link(key, incarnation, step) => self.link_due(key, incarnation, step),
            Event::Stray(stray) => self.stray_due(stray),
        }
    }

    /// Holds a packet until a late cut is healed.
    pub(super) fn hold(&mut self, from: Host, to: Host, event: Event) {
        let held = self.held.entry((from, to)).or_default();
        if held.len() >= HELD_MAX {
            self.counters.lost += 1;
            return;
        }
        self.counters.held += 1;
        held.push(event);
    }

    pub(super) fn cut(&mut self, from: Host, to: Host, cut: Cut) {
        self.counters.cuts += 1;
        self.note(format_args!("cut {from}>{to} {cut:?}"));
        self.routes.cut(from, to, cut);
        if cut == Cut::Reset {
            self.break_between(from, to);
            self.break_links_between(from, to);
        }
    }

    pub(super) fn heal(&mut self, from: Host, to: Host) {
        if self.routes.heal(from, to) {
            self.note(format_args!("heal {from}>{to}"));
        }
        let mut held = self.held.remove(&(from, to)).unwrap_or_default();
        self.rng.shuffle(&mut held);
        for event in held {
            let delay = self.routes.delay(&self.rng, from, to);
            let spread = self.rng.duration(Duration::ZERO, HELD_SPREAD);
            self.schedule.at(self.now + delay + spread, event);
        }
    }

    pub(super) fn unplug(&mut self, host: Host, death: Death) {
        self.note(format_args!("unplug {host} {death:?}"));
        let unpowered = death == Death::Power;
        if unpowered {
            self.routes.power_off(host);
        }
        self.host(host).incarnation += 1;
        self.forget_dials(host);
        let ports: Vec<_> = self.host(host).listeners.clear().collect();
        for port in ports {
            // The streams that wait there end with all the others.
            self.effects.retire(port.into_wakers());
        }
        let sockets: Vec<_> = self.host(host).sockets.clear().collect();
        for socket in sockets {
            self.effects.retire(socket.into_wakers());
        }
        self.close_all(host, unpowered);
        if let Some(served) = self.host(host).served.take() {
            self.effects.retire(served.into_waker());
        }
        if let Host::Node(node) = host {
            self.end_links_of(node, unpowered);
        }
    }

    /// Whether the node accepts peer connections.
    pub(super) fn is_served(&self, node: NodeId) -> bool {
        let host = self.hosts.get(&Host::Node(node));
        host.is_some_and(|host| host.served.is_some())
    }

    /// How many requests wait at a node.
    #[cfg(test)]
    pub(super) fn requests_at(&mut self, node: NodeId) -> usize {
        let served = self.host(Host::Node(node)).served.as_ref();
        served.map_or(0, Served::waiting_count)
    }
}
