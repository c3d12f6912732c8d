//! The event queue of the network.

use std::collections::BTreeMap;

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

/// Events by time, and those of one time in the order in which they were scheduled.
#[derive(Default)]
pub(super) struct Schedule {
    events: BTreeMap<(Monotonic, u64), Event>,
    sequence: u64,
}

impl Schedule {
    pub(super) fn at(&mut self, due: Monotonic, event: Event) {
        self.sequence += 1;
        self.events.insert((due, self.sequence), event);
    }

    /// The next event that is due at `now`.
    pub(super) fn next(&mut self, now: Monotonic) -> Option<(Monotonic, Event)> {
        let first = self.events.first_entry()?;
        let (due, _) = *first.key();
        (due <= now).then(|| (due, first.remove()))
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.events.len()
    }
}
