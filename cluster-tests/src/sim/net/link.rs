//! Links that carry whole peer messages: one for each pair of nodes and class.
//!
//! ```text
//!          call           answered              noticed
//!   Idle ------> Dialling ---------> Open ... Broken ------> Idle
//!     ^              | refused,       a packet is
//!     |              v unanswered     lost for good
//!     +-- time --- Waiting: calls fail at once
//! ```
//!
//! Like a production link over TCP, it delivers requests once and in order, and a lost packet
//! blocks later ones until it is retransmitted. A break fails sent requests as lost and unsent ones
//! as unreachable. Raft must also tolerate stray requests: duplicates (except of sub-batches), and
//! requests of a broken connection that arrive after those of its successor.

mod carrying;
mod dialling;
mod ending;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::{BusError, PeerClass, SendPermit};
use kelp_seams::Monotonic;
use kelp_state::NodeId;
use tokio::sync::oneshot;

use super::effects::Answer;
use super::state::State;
use crate::sim::{Host, SimRng};

/// Calls that may be open on one link, as in production.
const CALLS_MAX: usize = 16 * 1024;

/// Bytes of requests that may wait for a link, as in production.
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How long a peer may be silent before its connection counts as broken: that of production, give
/// or take a ping.
const SILENCE: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(6));

/// The first and the longest pause after failures, as in production.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(25), Duration::from_millis(500));

/// Names a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LinkKey {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) class: PeerClass,
}

impl LinkKey {
    pub(super) fn hosts(self) -> (Host, Host) {
        (Host::Node(self.from), Host::Node(self.to))
    }
}

#[derive(Default)]
enum Phase {
    /// Nothing; the next call dials.
    #[default]
    Idle,
    /// Waiting for the peer; calls are queued.
    Dialling,
    /// Carrying calls.
    Open,
    /// Nothing gets through, and its owner does not know yet.
    Broken,
    /// Failing calls at once until the time has come.
    Waiting { until: Monotonic, reason: String },
}

/// The dialling side of a link.
///
/// Invariant: requests are in flight only while it is open, and queued only while it dials.
#[derive(Default)]
pub(super) struct Link {
    /// A unique number of the current dial and its connection.
    incarnation: u64,
    phase: Phase,
    queue: VecDeque<Queued>,
    in_flight: VecDeque<InFlight>,
    /// Bytes of queued and in-flight requests.
    waiting_bytes: usize,
    last_due: Monotonic,
    /// The connection breaks at this time if requests are still blocked.
    stalled_until: Option<Monotonic>,
    /// The connection breaks at this time if replies are still blocked.
    silent_until: Option<Monotonic>,
    /// The pause before blocked requests are sent again; set when they stall.
    retry: Duration,
    calls: BTreeMap<u64, oneshot::Sender<Answer>>,
    failures: u32,
    opened: Monotonic,
    /// The incarnation of the host that accepted the connection.
    peer_incarnation: u64,
    /// The highest feature version that the peer supports.
    peer_features: u32,
}

struct Queued {
    id: u64,
    request: Bytes,
    permit: SendPermit,
    sender: oneshot::Sender<Answer>,
}

struct InFlight {
    due: Monotonic,
    id: u64,
    request: Bytes,
}

impl Link {
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// After the first failure the next call dials at once, as in production.
    fn phase_after_failure(&self, reason: &str, now: Monotonic, rng: &SimRng) -> Phase {
        if self.failures <= 1 {
            return Phase::Idle;
        }
        let doublings = (self.failures - 2).min(16);
        let longest = BACKOFF.1.min(BACKOFF.0.saturating_mul(1 << doublings));
        Phase::Waiting {
            until: now + rng.duration(longest / 2, longest),
            reason: reason.to_owned(),
        }
    }

    /// Whether the given connection is still the current one, and open.
    pub(super) fn carries(&self, incarnation: u64) -> bool {
        self.incarnation == incarnation && matches!(self.phase, Phase::Open)
    }

    /// Records that a reply arrived.
    pub(super) fn hear(&mut self) {
        self.silent_until = None;
    }

    /// Records a blocked reply and returns whether the timeout has expired.
    pub(super) fn is_silent_for_too_long(&mut self, now: Monotonic, time_limit: Duration) -> bool {
        now >= *self.silent_until.get_or_insert(now + time_limit)
    }

    pub(super) fn take_call(&mut self, call: u64) -> Option<oneshot::Sender<Answer>> {
        self.calls.remove(&call)
    }

    /// The calls that were sent.
    fn take_calls(&mut self) -> impl Iterator<Item = oneshot::Sender<Answer>> {
        std::mem::take(&mut self.calls).into_values()
    }

    /// The calls that were not sent.
    fn take_queue(&mut self) -> impl Iterator<Item = oneshot::Sender<Answer>> {
        let queue = std::mem::take(&mut self.queue);
        self.waiting_bytes -= bytes_of(queue.iter().map(|queued| &queued.request));
        queue.into_iter().map(|queued| queued.sender)
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty() && self.queue.is_empty() && self.waiting_bytes == 0
    }

    /// Drops cancelled requests and moves later ones forward. A real node does not send such
    /// requests, and on a slow route only the first one has left.
    fn forget_abandoned(&mut self) {
        let mut before = None;
        let mut free_at = Monotonic::default();
        for sent in std::mem::take(&mut self.in_flight) {
            let Some(due_before) = before.replace(sent.due) else {
                free_at = sent.due;
                self.in_flight.push_back(sent);
                continue;
            };
            let call = self.calls.get(&sent.id);
            if call.is_none_or(oneshot::Sender::is_closed) {
                self.waiting_bytes -= sent.request.len();
                continue;
            }
            free_at = free_at + sent.due.saturating_duration_since(due_before);
            self.in_flight.push_back(InFlight {
                due: free_at,
                ..sent
            });
        }
        self.last_due = free_at;
    }

    fn take_in_flight(&mut self) -> VecDeque<InFlight> {
        let in_flight = std::mem::take(&mut self.in_flight);
        self.waiting_bytes -= bytes_of(in_flight.iter().map(|sent| &sent.request));
        in_flight
    }
}

fn bytes_of<'a>(requests: impl Iterator<Item = &'a Bytes>) -> usize {
    requests.map(Bytes::len).sum()
}

fn unreachable(reason: &str) -> BusError {
    BusError::Unreachable(reason.to_owned())
}

impl State {
    /// Sends a request, or queues it until there is a connection.
    pub(super) fn call(
        &mut self,
        key: LinkKey,
        request: Bytes,
        permit: SendPermit,
    ) -> Result<(u64, oneshot::Receiver<Answer>), BusError> {
        let id = self.next_number();
        let now = self.now;
        let link = self.links.entry(key).or_default();
        if link.calls.len() + link.queue.len() >= CALLS_MAX {
            return Err(unreachable("too many calls are open"));
        }
        if link.waiting_bytes > 0 && link.waiting_bytes + request.len() > WAITING_BYTES_MAX {
            return Err(unreachable("too many bytes are queued"));
        }
        match &link.phase {
            Phase::Waiting { until, reason } if now < *until => Err(unreachable(reason)),
            Phase::Open | Phase::Broken => {
                if let Err(error) = permit.claim_on(link.peer_features) {
                    self.counters.withdrawn += 1;
                    return Err(error);
                }
                let (sender, receiver) = oneshot::channel();
                link.calls.insert(id, sender);
                self.send_request(key, id, request);
                Ok((id, receiver))
            }
            Phase::Idle | Phase::Dialling | Phase::Waiting { .. } => {
                let (sender, receiver) = oneshot::channel();
                link.waiting_bytes += request.len();
                link.queue.push_back(Queued {
                    id,
                    request,
                    permit,
                    sender,
                });
                if !matches!(link.phase, Phase::Dialling) {
                    self.dial_link(key);
                }
                Ok((id, receiver))
            }
        }
    }

    /// Fails the calls of a link whose connection is gone, and those that wait for one.
    fn fail_calls(&mut self, key: LinkKey, reason: &str) {
        let Some(link) = self.links.get_mut(&key) else {
            return;
        };
        link.phase = link.phase_after_failure(reason, self.now, &self.rng);
        for call in link.take_calls() {
            let error = BusError::Lost(reason.to_owned());
            self.effects.answer(call, Err(error));
        }
        for call in link.take_queue() {
            self.effects.answer(call, Err(unreachable(reason)));
        }
    }

    /// Removes a call whose deadline has passed and returns its error.
    pub(super) fn expire(&mut self, key: LinkKey, id: u64) -> BusError {
        let Some(link) = self.links.get_mut(&key) else {
            return BusError::Timeout;
        };
        if let Some(index) = link.queue.iter().position(|queued| queued.id == id)
            && let Some(queued) = link.queue.remove(index)
        {
            link.waiting_bytes -= queued.request.len();
            self.effects.abandon([queued.sender]);
            return unreachable("not connected within the deadline");
        }
        self.effects.abandon(link.calls.remove(&id));
        BusError::Timeout
    }
}
