//! Peer messages at the node that they reach.

use std::collections::VecDeque;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use kelp_state::NodeId;
use xxhash_rust::xxh3::xxh3_64;

use super::connection::RETRY_MIN;
use super::datagram::OVERTAKEN;
use super::link::LinkKey;
use super::routes::Passage;
use super::schedule::{Event, LinkStep, ReplyInFlight};
use super::state::State;
use crate::sim::Host;

/// Requests that wait at a node or run there; more must wait at their senders.
const REQUESTS_MAX: usize = 4096;

/// Bytes of the requests that wait at a node; more must wait at their senders.
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Probability that a loss or a reordering breaks the connection instead of causing a delay.
pub(super) const BREAKS_PERMILLE: u64 = 100;

/// A stray request, delivered outside its connection.
pub(super) struct Stray {
    pub(super) key: LinkKey,
    pub(super) bytes: Bytes,
    /// True for a duplicate, false for a request whose connection broke.
    pub(super) copy: bool,
}

/// A request that has reached its node.
pub(super) struct Inbound {
    pub(super) key: LinkKey,
    pub(super) bytes: Bytes,
    pub(super) call: InboundCall,
}

/// The destination of a reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct InboundCall {
    pub(super) key: LinkKey,
    /// Connection number and call id; `None` for a stray request.
    pub(super) place: Option<(u64, u64)>,
}

/// The receiving side of a node.
#[derive(Default)]
pub(super) struct Served {
    /// A unique number of this `serve` call.
    serial: u64,
    /// The highest feature version that the node supports.
    features: u32,
    waiting: VecDeque<Inbound>,
    waiting_bytes: usize,
    running: usize,
    waker: Option<Waker>,
}

impl Served {
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() + self.running >= REQUESTS_MAX || self.waiting_bytes >= WAITING_BYTES_MAX
    }

    #[cfg(test)]
    pub(super) fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn features(&self) -> u32 {
        self.features
    }

    pub(super) fn into_waker(self) -> Option<Waker> {
        self.waker
    }
}

impl State {
    /// Starts accepting peer requests at `node`.
    pub(super) fn serve(&mut self, node: NodeId, features: u32) -> u64 {
        let serial = self.next_number();
        let served = Served {
            serial,
            features,
            ..Served::default()
        };
        if let Some(earlier) = self.host(Host::Node(node)).served.replace(served) {
            self.effects.retire(earlier.into_waker());
        }
        serial
    }

    /// Stops accepting peer requests, unless a later `serve` call has taken over.
    pub(super) fn stop_serving(&mut self, node: NodeId, serial: u64) {
        let host = self.host(Host::Node(node));
        if let Some(served) = host.served.take_if(|served| served.serial == serial) {
            self.effects.retire(served.into_waker());
            self.end_links_to(node, false);
        }
    }

    /// Takes all requests that wait at a node, of which `running` are being answered. `None` when
    /// this serving has ended.
    pub(super) fn take_requests(
        &mut self,
        node: NodeId,
        serial: u64,
        running: usize,
        waker: &Waker,
    ) -> Poll<Option<VecDeque<Inbound>>> {
        let host = self.hosts.entry(Host::Node(node)).or_default();
        let served = host.served.as_mut();
        let Some(served) = served.filter(|served| served.serial == serial) else {
            return Poll::Ready(None);
        };
        served.running = running;
        if served.waiting.is_empty() {
            self.effects.wait(&mut served.waker, waker);
            return Poll::Pending;
        }
        served.waiting_bytes = 0;
        served.running += served.waiting.len();
        Poll::Ready(Some(std::mem::take(&mut served.waiting)))
    }

    /// Queues a request at its destination.
    pub(super) fn arrive(&mut self, inbound: Inbound, what: &str) {
        let LinkKey { from, to, class } = inbound.key;
        let host = self.hosts.entry(Host::Node(to)).or_default();
        let Some(served) = host.served.as_mut() else {
            self.counters.lost += 1;
            return;
        };
        let (length, hash) = (inbound.bytes.len(), xxh3_64(&inbound.bytes));
        let note = format_args!("n{from}>n{to} {class:?} {what} {length} {hash:x}");
        self.trace.note(self.now, "net", note);
        self.counters.delivered += 1;
        served.waiting_bytes += inbound.bytes.len();
        served.waiting.push_back(inbound);
        self.effects.wake(&mut served.waker);
    }

    /// Delivers a stray request.
    pub(super) fn stray_due(&mut self, stray: Box<Stray>) {
        let (from, to) = stray.key.hosts();
        match self.routes.passage(from, to) {
            Passage::Open => {}
            Passage::Late => return self.hold(from, to, Event::Stray(stray)),
            Passage::Blocked | Passage::Reset => {
                self.counters.lost += 1;
                return;
            }
        }
        let served = self.host(to).served.as_ref();
        if served.is_none_or(Served::is_full) {
            self.counters.lost += 1;
            return;
        }
        let what = if stray.copy { "copy" } else { "late" };
        if stray.copy {
            self.counters.duplicated += 1;
        } else {
            self.counters.late += 1;
        }
        let Stray { key, bytes, .. } = *stray;
        let call = InboundCall { key, place: None };
        self.arrive(Inbound { key, bytes, call }, what);
    }

    /// Sends a reply. Replies are not ordered.
    pub(super) fn reply(&mut self, call: InboundCall, reply: Option<Bytes>) {
        let InboundCall { key, place } = call;
        let Some((incarnation, call)) = place else {
            return;
        };
        let (to, from) = key.hosts();
        let profile = self.routes.profile(from, to);
        let mut delay = profile.delay(&self.rng);
        let Some(bytes) = reply else {
            // It was refused, which closes the connection.
            let step = LinkStep::Broken;
            self.schedule
                .at(self.now + delay, Event::Link(key, incarnation, step));
            return;
        };
        self.counters.sent += 1;
        if self.rng.chance(profile.reorder_permille) {
            self.counters.reordered += 1;
            delay += self.rng.duration(Duration::ZERO, OVERTAKEN);
        }
        if self.rng.chance(profile.loss_permille) {
            if self.rng.chance(BREAKS_PERMILLE) {
                self.counters.lost += 1;
                return self.lose_connection(key, incarnation);
            }
            self.counters.retransmitted += 1;
            delay += self.rng.duration(RETRY_MIN, 2 * RETRY_MIN);
        }
        let reply = ReplyInFlight {
            key,
            incarnation,
            call,
            bytes,
        };
        let due = self.now + delay;
        self.schedule.at(due, Event::Reply(Box::new(reply)));
    }

    /// A reply reaches the node that waits for it.
    pub(super) fn reply_due(&mut self, reply: Box<ReplyInFlight>) {
        let LinkKey { from, to, class } = reply.key;
        let passage = self.routes.passage(Host::Node(to), Host::Node(from));
        let link = self.links.get_mut(&reply.key);
        let Some(link) = link.filter(|link| link.carries(reply.incarnation)) else {
            self.counters.lost += 1;
            return;
        };
        match passage {
            Passage::Open => link.hear(),
            // It is sent again for as long as the connection lasts.
            Passage::Blocked | Passage::Late => return self.reply_again(reply, passage),
            Passage::Reset => {
                self.counters.lost += 1;
                return;
            }
        }
        let (length, hash) = (reply.bytes.len(), xxh3_64(&reply.bytes));
        let note = format_args!("n{from}<n{to} {class:?} reply {length} {hash:x}");
        self.trace.note(self.now, "net", note);
        self.counters.delivered += 1;
        if let Some(call) = link.take_call(reply.call) {
            self.effects.answer(call, Ok(reply.bytes));
        }
    }

    /// A reply did not get through: it is sent again, until the silence is too long.
    fn reply_again(&mut self, reply: Box<ReplyInFlight>, passage: Passage) {
        let key = reply.key;
        let time_limit = self.time_limit(passage);
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        if link.is_silent_for_too_long(self.now, time_limit) {
            return self.notice(key, "peer was silent for too long");
        }
        self.counters.retransmitted += 1;
        let due = self.now + self.rng.duration(RETRY_MIN, 2 * RETRY_MIN);
        self.schedule.at(due, Event::Reply(reply));
    }
}
