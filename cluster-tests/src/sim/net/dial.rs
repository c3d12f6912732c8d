//! Connection setup: dials and accept queues.
//!
//! ```text
//! dialler             listener
//!    | ---- arrives ---> |   joins the queue; the connection is there
//!    | <--- answered --- |   or refused: nobody listens, or the way refuses packets
//! ```
//!
//! A packet that does not get through is sent again, until the dialler gives up.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::task::{Poll, Waker};
use std::time::Duration;

use super::connection::{ConnectionId, Endpoint, Side};
use super::routes::Passage;
use super::schedule::Event;
use super::state::State;
use crate::sim::Host;

/// Streams that may wait to be accepted at one port, as usual for servers.
const BACKLOG_MAX: usize = 128;

/// The pause before a dial is tried again; it doubles.
const RETRY: Duration = Duration::from_secs(1);

/// Tries, after which the system gives up.
const TRIES_MAX: u32 = 6;

/// The first ephemeral port.
const FREE_PORT_FIRST: u16 = 32_768;

/// Names a dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DialId(u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DialStep {
    /// It arrives at the other machine.
    Arrives,
    /// The dialler learns that it is connected.
    Answered,
    /// The dialler learns that it is refused.
    Refused,
}

/// A dial in progress.
pub(super) struct Dial {
    from: Endpoint,
    to: Endpoint,
    tries: u32,
    connection: Option<ConnectionId>,
    outcome: Option<Result<ConnectionId, io::ErrorKind>>,
    waker: Option<Waker>,
}

/// A listening port.
#[derive(Default)]
pub(super) struct Port {
    waiting: VecDeque<ConnectionId>,
    wakers: Vec<Waker>,
}

/// The stream ports or the datagram ports of one process.
pub(super) struct Ports<T> {
    open: BTreeMap<u16, T>,
    free: u16,
}

impl<T> Default for Ports<T> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            free: FREE_PORT_FIRST,
        }
    }
}

impl<T: Default> Ports<T> {
    /// Opens a port, any that is free for 0.
    pub(super) fn open(&mut self, port: u16) -> io::Result<u16> {
        let port = match port {
            0 => self.take_free()?,
            port => port,
        };
        if self.open.contains_key(&port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        self.open.insert(port, T::default());
        Ok(port)
    }

    /// The next free ephemeral port, in rotation.
    pub(super) fn take_free(&mut self) -> io::Result<u16> {
        for _ in FREE_PORT_FIRST..u16::MAX {
            let port = self.free;
            self.free = port.checked_add(1).unwrap_or(FREE_PORT_FIRST);
            if !self.open.contains_key(&port) {
                return Ok(port);
            }
        }
        Err(io::ErrorKind::AddrNotAvailable.into())
    }

    pub(super) fn get(&mut self, port: u16) -> Option<&mut T> {
        self.open.get_mut(&port)
    }

    pub(super) fn close(&mut self, port: u16) -> Option<T> {
        self.open.remove(&port)
    }

    pub(super) fn clear(&mut self) -> impl Iterator<Item = T> {
        std::mem::take(&mut self.open).into_values()
    }
}

impl State {
    pub(super) fn dial(&mut self, from: Host, to: Endpoint) -> io::Result<DialId> {
        let port = self.host(from).listeners.take_free()?;
        let id = DialId(self.next_number());
        let dial = Dial {
            from: Endpoint::local(from, port),
            to,
            tries: 0,
            connection: None,
            outcome: None,
            waker: None,
        };
        self.dials.insert(id, dial);
        let profile = self.routes.profile(from, to.host);
        let mut delay = profile.delay(&self.rng);
        self.counters.sent += 1;
        if self.rng.chance(profile.loss_permille) {
            self.counters.retransmitted += 1;
            delay += RETRY;
        }
        let due = self.now + delay;
        self.schedule.at(due, Event::Dial(id, DialStep::Arrives));
        Ok(id)
    }

    /// The connection, once there is one; the dial is forgotten then.
    pub(super) fn dialled(&mut self, id: DialId, waker: &Waker) -> Poll<io::Result<ConnectionId>> {
        let Some(dial) = self.dials.get_mut(&id) else {
            // Its machine was unplugged.
            return Poll::Ready(Err(io::ErrorKind::NetworkDown.into()));
        };
        let Some(outcome) = dial.outcome else {
            self.effects.wait(&mut dial.waker, waker);
            return Poll::Pending;
        };
        if let Some(dial) = self.dials.remove(&id) {
            self.effects.retire(dial.waker);
        }
        Poll::Ready(outcome.map_err(io::Error::from))
    }

    /// Cancels a dial.
    pub(super) fn give_up_dial(&mut self, id: DialId) {
        let Some(dial) = self.dials.remove(&id) else {
            return;
        };
        self.effects.retire(dial.waker);
        match dial.connection {
            Some(connection) => self.abort(connection, Side::Dialler),
            None => self.counters.unanswered += 1,
        }
    }

    /// Forgets what `host` dialled, whose process is gone.
    pub(super) fn forget_dials(&mut self, host: Host) {
        for (_, dial) in self.dials.extract_if(.., |_, dial| dial.from.host == host) {
            self.effects.retire(dial.waker);
        }
    }

    pub(super) fn dial_due(&mut self, id: DialId, step: DialStep) {
        let Some(dial) = self.dials.get_mut(&id) else {
            return;
        };
        // The nodes may have moved since the first packet.
        if step == DialStep::Arrives
            && let Some(host) = self.names.host_at(dial.to.address.ip())
        {
            dial.to.host = host;
        }
        let (from, to) = (dial.from.host, dial.to.host);
        let passage = match step {
            DialStep::Arrives => self.routes.passage(from, to),
            DialStep::Answered | DialStep::Refused => self.routes.passage(to, from),
        };
        match (passage, step) {
            (Passage::Blocked | Passage::Late, _) => self.dial_again(id, step),
            (Passage::Reset, DialStep::Arrives) => self.refuse_dial(id),
            (Passage::Reset, _) | (Passage::Open, DialStep::Refused) => {
                self.counters.refused += 1;
                self.note(format_args!("{from}>{to} refuses the dial"));
                self.end_dial(id, Err(io::ErrorKind::ConnectionRefused));
            }
            (Passage::Open, DialStep::Arrives) => self.dial_arrives(id),
            (Passage::Open, DialStep::Answered) => {
                let connection = self.dials.get(&id).and_then(|dial| dial.connection);
                let outcome = connection.ok_or(io::ErrorKind::ConnectionRefused);
                self.end_dial(id, outcome);
            }
        }
    }

    fn dial_arrives(&mut self, id: DialId) {
        let Some(dial) = self.dials.get(&id) else {
            return;
        };
        let (from, to) = (dial.from, dial.to);
        let Some(port) = self.host(to.host).listeners.get(to.address.port()) else {
            return self.refuse_dial(id);
        };
        if port.waiting.len() >= BACKLOG_MAX {
            return self.dial_again(id, DialStep::Arrives);
        }
        let connection = self.connect(from, to);
        if let Some(dial) = self.dials.get_mut(&id) {
            dial.connection = Some(connection);
        }
        let host = self.hosts.entry(to.host).or_default();
        if let Some(port) = host.listeners.get(to.address.port()) {
            port.waiting.push_back(connection);
            self.effects.wake_all(&mut port.wakers);
        }
        let number = connection.0;
        let (from, to) = (from.host, to.host);
        self.note(format_args!("{from}>{to} stream {number} opens"));
        let due = self.now + self.routes.delay(&self.rng, to, from);
        self.schedule.at(due, Event::Dial(id, DialStep::Answered));
    }

    fn refuse_dial(&mut self, id: DialId) {
        let Some(dial) = self.dials.get(&id) else {
            return;
        };
        let due = self.now + self.routes.delay(&self.rng, dial.to.host, dial.from.host);
        self.schedule.at(due, Event::Dial(id, DialStep::Refused));
    }

    fn dial_again(&mut self, id: DialId, step: DialStep) {
        let Some(dial) = self.dials.get_mut(&id) else {
            return;
        };
        dial.tries += 1;
        if dial.tries >= TRIES_MAX {
            self.counters.unanswered += 1;
            if let Some(connection) = dial.connection {
                self.abort(connection, Side::Dialler);
            }
            return self.end_dial(id, Err(io::ErrorKind::TimedOut));
        }
        self.counters.retransmitted += 1;
        let due = self.now + RETRY * (1 << (dial.tries - 1));
        self.schedule.at(due, Event::Dial(id, step));
    }

    fn end_dial(&mut self, id: DialId, outcome: Result<ConnectionId, io::ErrorKind>) {
        if let Some(dial) = self.dials.get_mut(&id) {
            dial.outcome = Some(outcome);
            self.effects.wake(&mut dial.waker);
        }
    }

    /// The next stream that waits at a port of this machine.
    pub(super) fn accept(
        &mut self,
        host: Host,
        port: u16,
        waker: &Waker,
    ) -> Poll<io::Result<(ConnectionId, SocketAddr)>> {
        let hosts = self.hosts.entry(host).or_default();
        let Some(open) = hosts.listeners.get(port) else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };
        let Some(id) = open.waiting.pop_front() else {
            if !open.wakers.iter().any(|known| known.will_wake(waker)) {
                open.wakers.push(waker.clone());
            }
            return Poll::Pending;
        };
        match self.peer_address(id, Side::Acceptor) {
            Some(address) => Poll::Ready(Ok((id, address))),
            None => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        }
    }

    /// Closes a listener and resets the connections in its backlog.
    pub(super) fn stop_listening(&mut self, host: Host, port: u16) {
        let Some(port) = self.host(host).listeners.close(port) else {
            return;
        };
        self.effects.retire(port.wakers);
        for id in port.waiting {
            self.abort(id, Side::Acceptor);
        }
    }
}

impl Port {
    pub(super) fn into_wakers(self) -> Vec<Waker> {
        self.wakers
    }
}
