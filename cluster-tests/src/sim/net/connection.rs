//! Connections: two flows of ordered bytes between two ends, as TCP gives them.
//!
//! A live connection loses no data. A dropped packet is retransmitted with backoff and blocks later
//! ones. A connection ends when both sides close it, one resets it, or sending times out.
//!
//! ```text
//! write -> [on the way, by time of arrival] -> [arrived, not read yet] -> read
//!       \______________ at most the window, both together _________/
//! ```

mod ending;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes};
use kelp_seams::Monotonic;
use tokio::io::ReadBuf;
use xxhash_rust::xxh3::xxh3_64;

use super::routes::Passage;
use super::schedule::Event;
use super::state::State;
use crate::sim::Host;

/// The window of a slow link. It fills at once, and can carry less than the 1 MiB per second that
/// the deadlines of appends assume.
const SLOW_WINDOW: usize = 4 * 1024;

/// Window sizes: the initial one of Linux, a typical one, and that of a slow link.
pub(super) const WINDOWS: [usize; 3] = [256 * 1024, 64 * 1024, SLOW_WINDOW];

/// The first pause before a packet is sent again; it doubles.
pub(super) const RETRY_MIN: Duration = Duration::from_millis(200);

/// Maximum retransmission delay; short, so that a healed route is soon used.
pub(super) const RETRY_MAX: Duration = Duration::from_secs(2);

/// An end gives up when nothing that it sent has arrived for this long.
const SEND_TIMEOUT: Duration = Duration::from_mins(1);

/// Writes, of a thousand, that arrive in two pieces for no reason.
const SPLIT_PERMILLE: u64 = 30;

/// Names a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConnectionId(pub(super) u64);

/// One end of a connection, and the flow that begins there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Dialler,
    Acceptor,
}

impl Side {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Dialler => Self::Acceptor,
            Self::Acceptor => Self::Dialler,
        }
    }

    fn index(self) -> usize {
        match self {
            Self::Dialler => 0,
            Self::Acceptor => 1,
        }
    }
}

/// Invariant: it is in the map of connections exactly while one of its ends is open.
pub(super) struct Connection {
    ends: [End; 2],
    flows: [Flow; 2],
    window: usize,
}

/// An address, and the machine that has it now.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint {
    pub(super) host: Host,
    pub(super) address: SocketAddr,
}

impl Endpoint {
    /// A port at the fixed address of a machine.
    pub(super) fn local(host: Host, port: u16) -> Self {
        let address = SocketAddr::new(host.address(), port);
        Self { host, address }
    }
}

/// The state of one endpoint.
struct End {
    host: Host,
    address: SocketAddr,
    /// Owned by a stream, or waiting to be accepted.
    open: bool,
    /// Its machine lost power, so it does not retransmit.
    unpowered: bool,
    /// The error that reads and writes return.
    error: Option<io::ErrorKind>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// Bytes in one direction.
///
/// Invariant: `used` is the sum of the bytes in flight, in `arrived` and in `freed`.
#[derive(Default)]
struct Flow {
    in_flight: VecDeque<Segment>,
    arrived: VecDeque<Bytes>,
    used: usize,
    /// Read, but the writer does not know yet.
    freed: usize,
    freed_announced: bool,
    /// The writer has shut down.
    finished: bool,
    /// The end of the stream has reached the reader.
    ended: bool,
    /// When the last packet arrives; later ones do not pass it.
    last_due: Monotonic,
    stalled_since: Option<Monotonic>,
    retry: Duration,
}

struct Segment {
    due: Monotonic,
    /// `None` is the end of the flow.
    bytes: Option<Bytes>,
}

impl Connection {
    fn hosts(&self, from: Side) -> (Host, Host) {
        let host = |side: Side| self.ends[side.index()].host;
        (host(from), host(from.other()))
    }
}

impl State {
    /// Makes a connection both of whose ends are open.
    pub(super) fn connect(&mut self, dialler: Endpoint, acceptor: Endpoint) -> ConnectionId {
        let end = |Endpoint { host, address }| End {
            host,
            address,
            open: true,
            unpowered: false,
            error: None,
            reader: None,
            writer: None,
        };
        let id = ConnectionId(self.next_number());
        let connection = Connection {
            ends: [end(dialler), end(acceptor)],
            flows: [Flow::default(), Flow::default()],
            window: *self.rng.pick(&WINDOWS),
        };
        self.connections.insert(id, connection);
        id
    }

    pub(super) fn peer_address(&self, id: ConnectionId, side: Side) -> Option<SocketAddr> {
        let connection = self.connections.get(&id)?;
        Some(connection.ends[side.other().index()].address)
    }

    pub(super) fn write(
        &mut self,
        id: ConnectionId,
        side: Side,
        bytes: &[u8],
        waker: &Waker,
    ) -> Poll<io::Result<usize>> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };
        let end = &mut connection.ends[side.index()];
        let flow = &mut connection.flows[side.index()];
        if let Some(error) = end.error {
            return Poll::Ready(Err(error.into()));
        }
        if flow.finished {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let free_bytes = connection.window.max(self.window_min) - flow.used;
        if free_bytes == 0 {
            self.effects.wait(&mut end.writer, waker);
            return Poll::Pending;
        }
        let taken = free_bytes.min(bytes.len());
        flow.used += taken;
        let bytes = Bytes::copy_from_slice(&bytes[..taken]);
        self.send(id, side, bytes);
        Poll::Ready(Ok(taken))
    }

    pub(super) fn read(
        &mut self,
        id: ConnectionId,
        side: Side,
        buffer: &mut ReadBuf<'_>,
        waker: &Waker,
    ) -> Poll<io::Result<()>> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };
        let (from, to) = connection.hosts(side);
        let end = &mut connection.ends[side.index()];
        let flow = &mut connection.flows[side.other().index()];
        if flow.arrived.is_empty() {
            if let Some(error) = end.error {
                return Poll::Ready(Err(error.into()));
            }
            if flow.ended {
                return Poll::Ready(Ok(()));
            }
            self.effects.wait(&mut end.reader, waker);
            return Poll::Pending;
        }
        let before = buffer.remaining();
        while let Some(front) = flow.arrived.front_mut() {
            let taken = front.len().min(buffer.remaining());
            buffer.put_slice(&front[..taken]);
            front.advance(taken);
            if !front.is_empty() {
                break;
            }
            flow.arrived.pop_front();
        }
        let read_bytes = before - buffer.remaining();
        flow.freed += read_bytes;
        if connection.window.max(self.window_min) == SLOW_WINDOW && matches!(to, Host::Node(_)) {
            self.hosts.entry(from).or_default().slow_link_bytes += read_bytes;
        }
        // Send a window update only once half of the window has been read.
        if flow.freed >= connection.window / 2 && !flow.freed_announced {
            flow.freed_announced = true;
            let due = self.now + self.routes.delay(&self.rng, from, to);
            self.schedule.at(due, Event::Window(id, side.other()));
        }
        Poll::Ready(Ok(()))
    }

    /// Sends bytes, sometimes split into two segments.
    fn send(&mut self, id: ConnectionId, side: Side, mut bytes: Bytes) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let (from, to) = connection.hosts(side);
        let profile = self.routes.profile(from, to);
        self.counters.sent += 1;
        let lost = self.rng.chance(profile.loss_permille);
        if bytes.len() > 1 && (lost || self.rng.chance(SPLIT_PERMILLE)) {
            let first = bytes.split_to(1 + self.rng.index(bytes.len() - 1));
            let delay = profile.delay(&self.rng);
            self.push(id, side, delay, Some(first));
        }
        let mut delay = profile.delay(&self.rng);
        if lost {
            self.counters.retransmitted += 1;
            delay += self.rng.duration(RETRY_MIN, 2 * RETRY_MIN);
        }
        self.push(id, side, delay, Some(bytes));
    }

    fn push(&mut self, id: ConnectionId, side: Side, delay: Duration, bytes: Option<Bytes>) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let flow = &mut connection.flows[side.index()];
        let due = flow.last_due.max(self.now + delay);
        flow.last_due = due;
        if flow.in_flight.is_empty() {
            self.schedule.at(due, Event::Flow(id, side));
        }
        flow.in_flight.push_back(Segment { due, bytes });
    }

    /// Delivers the due segments of a flow.
    pub(super) fn flow_due(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let (from, to) = connection.hosts(side);
        match self.routes.passage(from, to) {
            Passage::Open => {}
            Passage::Blocked | Passage::Late => return self.stall(id, side),
            Passage::Reset => return self.break_connection(id),
        }
        let (now, other) = (self.now, side.other());
        let end = &mut connection.ends[other.index()];
        let flow = &mut connection.flows[side.index()];
        flow.stalled_since = None;
        let mut unwanted = false;
        while let Some(segment) = flow.in_flight.pop_front_if(|segment| segment.due <= now) {
            let Some(bytes) = segment.bytes else {
                flow.ended = true;
                continue;
            };
            self.counters.delivered += 1;
            let (length, hash) = (bytes.len(), xxh3_64(&bytes));
            let number = id.0;
            let note = format_args!("{from}>{to} stream {number} {length} {hash:x}");
            self.trace.note(now, "net", note);
            unwanted |= !end.open;
            flow.arrived.push_back(bytes);
        }
        self.effects.wake(&mut end.reader);
        if unwanted {
            flow.in_flight.clear();
            let due = now + self.routes.delay(&self.rng, to, from);
            self.schedule.at(due, Event::Reset(id, side));
        }
        if let Some(front) = flow.in_flight.front() {
            self.schedule.at(front.due, Event::Flow(id, side));
        }
    }

    /// Retransmits the first segment of a blocked flow, until the timeout.
    fn stall(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let end = &mut connection.ends[side.index()];
        let flow = &mut connection.flows[side.index()];
        if end.unpowered {
            flow.in_flight.clear();
            return;
        }
        let first = flow.stalled_since.is_none();
        let since = *flow.stalled_since.get_or_insert(self.now);
        if self.now.saturating_duration_since(since) > SEND_TIMEOUT {
            flow.in_flight.clear();
            return self.fail(id, side, io::ErrorKind::TimedOut);
        }
        self.counters.retransmitted += 1;
        flow.retry = if first {
            RETRY_MIN
        } else {
            RETRY_MAX.min(2 * flow.retry)
        };
        let due = self.now + self.rng.duration(flow.retry / 2, flow.retry);
        self.schedule.at(due, Event::Flow(id, side));
    }

    /// Delivers a window update to the writer.
    pub(super) fn window_due(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let (writer, reader) = connection.hosts(side);
        if self.routes.passage(reader, writer) != Passage::Open {
            let due = self.now + RETRY_MIN;
            self.schedule.at(due, Event::Window(id, side));
            return;
        }
        let flow = &mut connection.flows[side.index()];
        flow.used -= flow.freed;
        flow.freed = 0;
        flow.freed_announced = false;
        self.effects.wake(&mut connection.ends[side.index()].writer);
    }
}
