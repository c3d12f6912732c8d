//! The event queue of the network.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use kelp_seams::Monotonic;

use super::connection::{ConnectionId, Side};
use super::datagram::Datagram;
use super::dial::{DialId, DialStep};
use super::link::LinkKey;
use super::message::Stray;

pub(super) enum Event {
    /// The front of what this side has sent arrives.
    Flow(ConnectionId, Side),
    /// A window update arrives at this side.
    Window(ConnectionId, Side),
    /// This side learns that the connection is gone.
    Reset(ConnectionId, Side),
    /// The keepalive of this side times out, because the peer lost power.
    Keepalive(ConnectionId, Side),
    /// The next step of a dial.
    Dial(DialId, DialStep),
    /// A datagram arrives.
    Datagram(Box<Datagram>),
    /// The front of the requests of a link arrives.
    Requests(LinkKey, u64),
    /// A reply arrives.
    Reply(Box<ReplyInFlight>),
    /// The next step of a link's connection with this number.
    Link(LinkKey, u64, LinkStep),
    /// A stray request arrives.
    Stray(Box<Stray>),
}

/// A reply in flight.
pub(super) struct ReplyInFlight {
    pub(super) key: LinkKey,
    pub(super) incarnation: u64,
    pub(super) call: u64,
    pub(super) bytes: bytes::Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LinkStep {
    /// The dial arrives.
    Dialled,
    /// The dial was accepted, and the dialler learns it.
    Opened,
    /// The dial was refused, and the dialler learns it.
    Refused,
    /// The dialler waits no longer.
    DialTimeout,
    /// The connection turns out to be broken.
    Broken,
}

struct Entry {
    due: Monotonic,
    sequence: u64,
    event: Event,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    /// The earliest is the greatest, as the heap gives the greatest first.
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |entry: &Self| (entry.due, entry.sequence);
        key(other).cmp(&key(self))
    }
}

/// Events by time, and those of one time in the order in which they were scheduled.
#[derive(Default)]
pub(super) struct Schedule {
    heap: BinaryHeap<Entry>,
    sequence: u64,
}

impl Schedule {
    pub(super) fn at(&mut self, due: Monotonic, event: Event) {
        self.sequence += 1;
        self.heap.push(Entry {
            due,
            sequence: self.sequence,
            event,
        });
    }

    /// The next event that is due at `now`.
    pub(super) fn next(&mut self, now: Monotonic) -> Option<(Monotonic, Event)> {
        if self.heap.peek()?.due > now {
            return None;
        }
        self.heap.pop().map(|entry| (entry.due, entry.event))
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.heap.len()
    }
}
