//! Link teardown, and requests that arrive after it.

use std::time::Duration;

use bytes::Bytes;
use kelp_state::NodeId;

use super::super::datagram::OVERTAKEN;
use super::super::message::Stray;
use super::super::schedule::{Event, LinkStep};
use super::super::state::State;
use super::{LinkKey, Phase, SILENCE};
use crate::sim::Host;

/// A connection that lived shorter than this counts as a failed dial, as in production.
const OPEN_TIME_MIN: Duration = Duration::from_secs(1);

/// How long a break may go unnoticed by the end that sends.
const UNNOTICED_MAX: Duration = Duration::from_secs(1);

/// How much later a request may come whose connection is gone.
const STRAY_DELAY_MAX: Duration = Duration::from_secs(3);

/// Probability that a request in flight is still delivered after its connection broke.
const STRAYS_PERMILLE: u64 = 500;

/// Breaks, of a thousand, that the end that sends notices after a round trip.
const SOON_PERMILLE: u64 = 500;

impl State {
    /// Takes the request that was sent last off its connection; it arrives later.
    pub(super) fn overtake(&mut self, key: LinkKey) {
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        let Some(sent) = link.in_flight.pop_back() else {
            return;
        };
        link.waiting_bytes -= sent.request.len();
        self.send_stray(key, sent.request, OVERTAKEN);
    }

    /// Schedules a stray request with a random extra delay of up to `within`.
    pub(super) fn send_stray(&mut self, key: LinkKey, bytes: Bytes, within: Duration) {
        let (from, to) = key.hosts();
        let delay = self.routes.delay(&self.rng, from, to);
        let due = self.now + delay + self.rng.duration(Duration::ZERO, within);
        let copy = false;
        let stray = Stray { key, bytes, copy };
        self.schedule.at(due, Event::Stray(Box::new(stray)));
    }

    /// Breaks a connection. The dialling side notices later.
    pub(in crate::sim::net) fn lose_connection(&mut self, key: LinkKey, incarnation: u64) {
        let (from, to) = key.hosts();
        let soon = 2 * self.routes.delay(&self.rng, from, to);
        let notice = if self.rng.chance(SOON_PERMILLE) {
            soon
        } else {
            self.rng.duration(soon, UNNOTICED_MAX.max(soon))
        };
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        if !link.carries(incarnation) {
            return;
        }
        link.phase = Phase::Broken;
        let step = LinkStep::Broken;
        self.schedule
            .at(self.now + notice, Event::Link(key, incarnation, step));
        self.drop_in_flight(key, STRAYS_PERMILLE);
    }

    /// Loses each in-flight request of a broken connection, or delivers it as a stray request.
    pub(super) fn drop_in_flight(&mut self, key: LinkKey, strays_permille: u64) {
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        for sent in link.take_in_flight() {
            if self.rng.chance(strays_permille) {
                self.send_stray(key, sent.request, STRAY_DELAY_MAX);
            } else {
                self.counters.lost += 1;
            }
        }
    }

    /// The owner of a link learns that its connection is gone.
    pub(in crate::sim::net) fn notice(&mut self, key: LinkKey, reason: &str) {
        self.drop_in_flight(key, 0);
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        let lived = self.now.saturating_duration_since(link.opened);
        link.failures = if lived >= OPEN_TIME_MIN {
            0
        } else {
            link.failures + 1
        };
        let incarnation = link.incarnation;
        self.counters.broken += 1;
        let LinkKey { from, to, class } = key;
        self.note(format_args!("n{from}>n{to} {class:?} breaks {incarnation}"));
        self.fail_calls(key, reason);
    }

    /// Ends all links of a node whose process is gone. What it sent may still arrive.
    pub(in crate::sim::net) fn end_links_of(&mut self, node: NodeId, unpowered: bool) {
        for (key, mut link) in self.links.extract_if(.., |key, _| key.from == node) {
            let outlives = self.rng.chance(STRAYS_PERMILLE);
            for sent in link.take_in_flight() {
                let bytes = sent.request;
                let stray = Box::new(Stray {
                    key,
                    bytes,
                    copy: false,
                });
                if outlives {
                    self.schedule.at(sent.due, Event::Stray(stray));
                } else {
                    self.counters.lost += 1;
                }
            }
            self.effects.abandon(link.take_calls());
            self.effects.abandon(link.take_queue());
        }
        self.end_links_to(node, unpowered);
    }

    /// Lets the peers of a node find out that it is gone.
    pub(in crate::sim::net) fn end_links_to(&mut self, node: NodeId, unpowered: bool) {
        for (key, link) in self.links.iter().filter(|(key, _)| key.to == node) {
            let (from, to) = key.hosts();
            let after = if unpowered {
                self.rng.duration(SILENCE.0, SILENCE.1)
            } else {
                self.routes.delay(&self.rng, to, from)
            };
            let event = Event::Link(*key, link.incarnation, LinkStep::Broken);
            self.schedule.at(self.now + after, event);
        }
    }

    /// Breaks all links between two machines.
    pub(in crate::sim::net) fn break_links_between(&mut self, first: Host, second: Host) {
        for (key, link) in &self.links {
            let (from, to) = key.hosts();
            if (from, to) == (first, second) || (from, to) == (second, first) {
                let due = self.now + self.routes.delay(&self.rng, to, from);
                let event = Event::Link(*key, link.incarnation, LinkStep::Broken);
                self.schedule.at(due, event);
            }
        }
    }
}
