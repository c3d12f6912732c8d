//! Datagrams, which may be delayed, duplicated or lost.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::connection::Endpoint;
use super::routes::Passage;
use super::schedule::Event;
use super::state::State;
use crate::sim::Host;

/// Datagrams that wait at a socket; more are lost.
const WAITING_MAX: usize = 512;

/// The largest payload that UDP carries.
const DATAGRAM_BYTES_MAX: usize = 65_507;

/// Maximum extra delay of a reordered packet.
pub(super) const OVERTAKEN: Duration = Duration::from_millis(200);

/// A fault that affects all datagrams and no other traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DatagramFault {
    /// Only the normal network conditions apply.
    #[default]
    None,
    /// None arrives, as behind a firewall that knows only TCP.
    Blocked,
    /// The last byte of each datagram is corrupted.
    Spoiled,
}

/// A datagram in flight.
pub(super) struct Datagram {
    from: Endpoint,
    to: Endpoint,
    bytes: Bytes,
    copy: bool,
}

#[derive(Default)]
pub(super) struct Socket {
    waiting: VecDeque<(Bytes, SocketAddr)>,
    wakers: Vec<Waker>,
}

impl Socket {
    pub(super) fn into_wakers(self) -> Vec<Waker> {
        self.wakers
    }
}

impl State {
    pub(super) fn send_datagram(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        bytes: &[u8],
    ) -> io::Result<usize> {
        if bytes.len() > DATAGRAM_BYTES_MAX {
            return Err(io::Error::other("datagram is too large"));
        }
        self.counters.sent += 1;
        let profile = self.routes.profile(from.host, to.host);
        if self.rng.chance(profile.loss_permille) {
            self.counters.lost += 1;
            return Ok(bytes.len());
        }
        let mut payload = bytes.to_vec();
        match (self.datagrams, payload.last_mut()) {
            (DatagramFault::Blocked, _) => {
                self.counters.lost += 1;
                return Ok(bytes.len());
            }
            (DatagramFault::Spoiled, Some(last)) => *last ^= 1,
            _ => {}
        }
        let payload = Bytes::from(payload);
        let copies = 1 + u32::from(self.rng.chance(profile.duplicate_permille));
        for copy in 0..copies {
            let mut delay = profile.delay(&self.rng);
            let late = self.rng.chance(profile.reorder_permille);
            if late {
                self.counters.reordered += 1;
            }
            if late || copy > 0 {
                delay += self.rng.duration(Duration::ZERO, OVERTAKEN);
            }
            let datagram = Datagram {
                from,
                to,
                bytes: payload.clone(),
                copy: copy > 0,
            };
            let due = self.now + delay;
            self.schedule.at(due, Event::Datagram(Box::new(datagram)));
        }
        Ok(bytes.len())
    }

    pub(super) fn datagram_due(&mut self, datagram: Box<Datagram>) {
        let (from, to) = (datagram.from.host, datagram.to.host);
        match self.routes.passage(from, to) {
            Passage::Open => {}
            Passage::Late => return self.hold(from, to, Event::Datagram(datagram)),
            Passage::Blocked | Passage::Reset => {
                self.counters.lost += 1;
                return;
            }
        }
        let host = self.hosts.entry(to).or_default();
        let socket = host.sockets.get(datagram.to.address.port());
        let Some(socket) = socket.filter(|socket| socket.waiting.len() < WAITING_MAX) else {
            self.counters.lost += 1;
            return;
        };
        let (length, hash) = (datagram.bytes.len(), xxh3_64(&datagram.bytes));
        let note = format_args!("{from}>{to} datagram {length} {hash:x}");
        self.trace.note(self.now, "net", note);
        self.counters.delivered += 1;
        self.counters.duplicated += u64::from(datagram.copy);
        socket
            .waiting
            .push_back((datagram.bytes, datagram.from.address));
        self.effects.wake_all(&mut socket.wakers);
    }

    pub(super) fn receive_datagram(
        &mut self,
        host: Host,
        port: u16,
        buffer: &mut [u8],
        waker: &Waker,
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let host = self.hosts.entry(host).or_default();
        let Some(socket) = host.sockets.get(port) else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };
        let Some((bytes, from)) = socket.waiting.pop_front() else {
            if !socket.wakers.iter().any(|known| known.will_wake(waker)) {
                socket.wakers.push(waker.clone());
            }
            return Poll::Pending;
        };
        let taken = bytes.len().min(buffer.len());
        buffer[..taken].copy_from_slice(&bytes[..taken]);
        Poll::Ready(Ok((taken, from)))
    }

    pub(super) fn close_socket(&mut self, host: Host, port: u16) {
        if let Some(socket) = self.host(host).sockets.close(port) {
            self.effects.retire(socket.into_wakers());
        }
    }
}
