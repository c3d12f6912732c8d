//! In-order delivery of requests on an open link.

use std::time::Duration;

use bytes::Bytes;
use kelp_raft::PeerClass;

use super::super::connection::{RETRY_MAX, RETRY_MIN};
use super::super::datagram::OVERTAKEN;
use super::super::message::{BREAKS_PERMILLE, Inbound, InboundCall, Served, Stray};
use super::super::routes::Passage;
use super::super::schedule::{Event, LinkStep};
use super::super::state::State;
use super::{InFlight, LinkKey, SILENCE};

/// Silence timeout under a late cut; short, so that a new connection overtakes held messages.
const SILENCE_LATE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// How long a packet that came out of order holds up its connection.
const OUT_OF_ORDER: Duration = Duration::from_millis(20);

/// Whether requests of a class must tolerate duplicates. Sub-batches need not: only the sender
/// resends them, so it reuses the number of a refused one.
fn allows_duplicates(class: PeerClass) -> bool {
    class != PeerClass::Forward
}

impl State {
    /// Sends a request, or loses it if the connection is broken.
    pub(super) fn send_request(&mut self, key: LinkKey, id: u64, request: Bytes) {
        self.counters.sent += 1;
        let (from, to) = key.hosts();
        let profile = self.routes.profile(from, to);
        let busy = match key.class {
            PeerClass::Append => self.routes.busy(from, to, request.len()),
            _ => Duration::ZERO,
        };
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        let incarnation = link.incarnation;
        if !link.carries(incarnation) {
            self.counters.lost += 1;
            return;
        }
        let mut delay = profile.delay(&self.rng);
        if self.rng.chance(profile.duplicate_permille) && allows_duplicates(key.class) {
            let bytes = request.clone();
            let copy = true;
            let due = self.now + delay + self.rng.duration(Duration::ZERO, OVERTAKEN);
            let stray = Stray { key, bytes, copy };
            self.schedule.at(due, Event::Stray(Box::new(stray)));
        }
        let lost = self.rng.chance(profile.loss_permille);
        if lost {
            self.counters.retransmitted += 1;
            delay += self.rng.duration(RETRY_MIN, 2 * RETRY_MIN);
        }
        let reordered = self.rng.chance(profile.reorder_permille);
        if reordered {
            self.counters.reordered += 1;
            delay += self.rng.duration(Duration::ZERO, OUT_OF_ORDER);
        }
        let broken = (lost || reordered) && self.rng.chance(BREAKS_PERMILLE);
        if !busy.is_zero() {
            link.forget_abandoned();
        }
        // Requests of an earlier connection do not delay this one.
        let free_at = if link.in_flight.is_empty() {
            self.now
        } else {
            link.last_due
        };
        let due = free_at.max(self.now + delay) + busy;
        link.last_due = due;
        link.waiting_bytes += request.len();
        if link.in_flight.is_empty() {
            self.schedule.at(due, Event::Requests(key, incarnation));
        }
        link.in_flight.push_back(InFlight { due, id, request });
        if broken {
            if reordered {
                self.overtake(key);
            }
            self.lose_connection(key, incarnation);
        }
    }

    /// Delivers the due requests of a link.
    pub(in crate::sim::net) fn requests_due(&mut self, key: LinkKey, incarnation: u64) {
        let (from, to) = key.hosts();
        let Some(link) = self
            .links
            .get_mut(&key)
            .filter(|link| link.carries(incarnation))
        else {
            return;
        };
        let peer_incarnation = link.peer_incarnation;
        let passage = self.routes.passage(from, to);
        let host = self.hosts.entry(to).or_default();
        let gone = host.incarnation != peer_incarnation || host.served.is_none();
        let full = host.served.as_ref().is_some_and(Served::is_full);
        match passage {
            Passage::Blocked | Passage::Late => return self.stall_link(key, incarnation, passage),
            Passage::Open if !gone && full => return self.stall_link(key, incarnation, passage),
            Passage::Open if !gone => {}
            Passage::Open | Passage::Reset => {
                let due = self.now + self.routes.delay(&self.rng, to, from);
                let step = LinkStep::Broken;
                self.schedule.at(due, Event::Link(key, incarnation, step));
                return;
            }
        }
        link.stalled_until = None;
        let now = self.now;
        loop {
            let link = self.links.get_mut(&key);
            let sent = link.and_then(|link| {
                let sent = link.in_flight.pop_front_if(|sent| sent.due <= now)?;
                link.waiting_bytes -= sent.request.len();
                Some(sent)
            });
            let Some(InFlight { id, request, .. }) = sent else {
                break;
            };
            let place = Some((incarnation, id));
            let call = InboundCall { key, place };
            let bytes = request;
            self.arrive(Inbound { key, bytes, call }, "request");
        }
        let next = self.links.get(&key).and_then(|link| link.in_flight.front());
        if let Some(next) = next {
            self.schedule
                .at(next.due, Event::Requests(key, incarnation));
        }
    }

    /// The front of a link did not get through: it is sent again, until the silence is too long.
    fn stall_link(&mut self, key: LinkKey, incarnation: u64, passage: Passage) {
        let time_limit = self.time_limit(passage);
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        let late = passage == Passage::Late;
        let Some(until) = link.stalled_until else {
            link.stalled_until = Some(self.now + time_limit);
            link.retry = RETRY_MIN;
            self.counters.retransmitted += 1;
            let due = self.now + self.rng.duration(RETRY_MIN / 2, RETRY_MIN);
            self.schedule.at(due, Event::Requests(key, incarnation));
            return;
        };
        if self.now >= until {
            self.drop_in_flight(key, if late { 1000 } else { 0 });
            return self.notice(key, "peer was silent for too long");
        }
        link.retry = RETRY_MAX.min(2 * link.retry);
        let pause = self.rng.duration(link.retry / 2, link.retry);
        self.counters.retransmitted += 1;
        self.schedule
            .at(self.now + pause, Event::Requests(key, incarnation));
    }

    /// A random timeout for a blocked connection.
    pub(in crate::sim::net) fn time_limit(&self, passage: Passage) -> Duration {
        let (shortest, longest) = match passage {
            Passage::Late => SILENCE_LATE,
            _ => SILENCE,
        };
        self.rng.duration(shortest, longest)
    }
}
