//! Link setup.

use std::time::Duration;

use super::super::message::Served;
use super::super::routes::Passage;
use super::super::schedule::{Event, LinkStep};
use super::super::state::State;
use super::{LinkKey, Phase, bytes_of};

/// A dial fails after this time, as in production.
const DIAL: Duration = Duration::from_secs(2);

/// The pause before a dial is sent again.
const DIAL_RETRY: Duration = Duration::from_secs(1);

impl State {
    pub(super) fn dial_link(&mut self, key: LinkKey) {
        let incarnation = self.next_number();
        let (from, to) = key.hosts();
        let delay = self.routes.delay(&self.rng, from, to);
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        link.incarnation = incarnation;
        link.phase = Phase::Dialling;
        let dialled = Event::Link(key, incarnation, LinkStep::Dialled);
        self.schedule.at(self.now + delay, dialled);
        let timeout = Event::Link(key, incarnation, LinkStep::DialTimeout);
        self.schedule.at(self.now + DIAL, timeout);
    }

    /// Handles a link event, unless it is stale.
    pub(in crate::sim::net) fn link_due(&mut self, key: LinkKey, incarnation: u64, step: LinkStep) {
        let Some(link) = self
            .links
            .get(&key)
            .filter(|link| link.incarnation == incarnation)
        else {
            return;
        };
        let dialling = matches!(link.phase, Phase::Dialling);
        let connected = matches!(link.phase, Phase::Open | Phase::Broken);
        match step {
            LinkStep::Broken if connected => self.notice(key, "connection reset"),
            LinkStep::Dialled if dialling => self.link_dialled(key, incarnation),
            LinkStep::Opened if dialling => self.link_opened(key, incarnation),
            LinkStep::Refused if dialling => {
                self.counters.refused += 1;
                self.dial_failed(key, "connection refused");
            }
            LinkStep::DialTimeout if dialling => {
                self.counters.unanswered += 1;
                self.dial_failed(key, "dialling took too long");
            }
            _ => {}
        }
    }

    pub(super) fn link_dialled(&mut self, key: LinkKey, incarnation: u64) {
        let (from, to) = key.hosts();
        let back = self.routes.delay(&self.rng, to, from);
        let (after, step) = match self.routes.passage(from, to) {
            Passage::Blocked | Passage::Late => (DIAL_RETRY, LinkStep::Dialled),
            Passage::Reset => (back, LinkStep::Refused),
            Passage::Open if !self.is_served(key.to) => (back, LinkStep::Refused),
            // TLS and greetings take a second round trip.
            Passage::Open => (3 * back, LinkStep::Opened),
        };
        let due = self.now + after;
        self.schedule.at(due, Event::Link(key, incarnation, step));
    }

    pub(super) fn link_opened(&mut self, key: LinkKey, incarnation: u64) {
        let (from, to) = key.hosts();
        match self.routes.passage(to, from) {
            Passage::Open => {}
            Passage::Reset => return self.dial_failed(key, "connection reset"),
            Passage::Blocked | Passage::Late => {
                let due = self.now + DIAL_RETRY;
                self.schedule
                    .at(due, Event::Link(key, incarnation, LinkStep::Opened));
                return;
            }
        }
        let peer_incarnation = self.host(to).incarnation;
        let Some(peer_features) = self.host(to).served.as_ref().map(Served::features) else {
            return self.dial_failed(key, "connection reset");
        };
        let class = key.class;
        self.note(format_args!("{from}>{to} {class:?} opens {incarnation}"));
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        link.phase = Phase::Open;
        link.opened = self.now;
        link.peer_incarnation = peer_incarnation;
        link.peer_features = peer_features;
        link.stalled_until = None;
        link.silent_until = None;
        let queue = std::mem::take(&mut link.queue);
        link.waiting_bytes -= bytes_of(queue.iter().map(|queued| &queued.request));
        for queued in queue {
            if let Err(error) = queued.permit.claim_on(peer_features) {
                self.counters.withdrawn += 1;
                self.effects.answer(queued.sender, Err(error));
                continue;
            }
            if let Some(link) = self.links.get_mut(&key) {
                link.calls.insert(queued.id, queued.sender);
            }
            self.send_request(key, queued.id, queued.request);
        }
    }

    pub(super) fn dial_failed(&mut self, key: LinkKey, reason: &str) {
        if let Some(link) = self.links.get_mut(&key) {
            link.failures += 1;
        }
        self.fail_calls(key, reason);
    }
}
