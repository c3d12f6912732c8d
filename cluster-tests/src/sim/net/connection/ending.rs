//! How connections end: closed, reset, given up, or left by a process that died.

use std::io;
use std::time::Duration;

use super::super::routes::Passage;
use super::super::schedule::Event;
use super::super::state::State;
use super::{Connection, ConnectionId, RETRY_MAX, Side};
use crate::sim::Host;

/// Keepalive timeout after the peer lost power: one idle minute and three probes.
const KEEPALIVE: Duration = Duration::from_secs(90);

/// Kills, of a thousand, after which the peer sees a reset although nothing was left unread.
const DEATH_RESETS_PERMILLE: u64 = 500;

impl State {
    /// Ends the flow that begins at this side.
    pub(in crate::sim::net) fn shut_down(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let finished = &mut connection.flows[side.index()].finished;
        if !*finished && connection.ends[side.index()].error.is_none() {
            *finished = true;
            let (from, to) = connection.hosts(side);
            let delay = self.routes.delay(&self.rng, from, to);
            self.push(id, side, delay, None);
        }
    }

    /// Closes this side. Sent data still arrives, unless unread data causes a reset.
    pub(in crate::sim::net) fn close(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if !connection.ends[side.index()].open {
            return;
        }
        if connection.flows[side.other().index()].arrived.is_empty() {
            self.shut_down(id, side);
            self.let_go(id, side);
        } else {
            self.abort(id, side);
        }
    }

    /// Closes this side and resets the other.
    pub(in crate::sim::net) fn abort(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if !connection.ends[side.index()].open {
            return;
        }
        connection.flows[side.index()].in_flight.clear();
        let (from, to) = connection.hosts(side);
        let due = self.now + self.routes.delay(&self.rng, from, to);
        self.schedule.at(due, Event::Reset(id, side.other()));
        self.let_go(id, side);
    }

    /// Closes all connections of `host`, whose process has exited.
    pub(in crate::sim::net) fn close_all(&mut self, host: Host, unpowered: bool) {
        let of_host = |(id, connection): (&ConnectionId, &Connection)| {
            let sides = [Side::Dialler, Side::Acceptor];
            let found = sides.map(|side| {
                let end = &connection.ends[side.index()];
                (end.host == host && end.open).then_some((*id, side))
            });
            found.into_iter().flatten()
        };
        let ends: Vec<_> = self.connections.iter().flat_map(of_host).collect();
        for (id, side) in ends {
            if !unpowered {
                if self.rng.chance(DEATH_RESETS_PERMILLE) {
                    self.abort(id, side);
                } else {
                    self.close(id, side);
                }
                continue;
            }
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.ends[side.index()].unpowered = true;
                let due = self.now + KEEPALIVE;
                self.schedule.at(due, Event::Keepalive(id, side.other()));
                self.let_go(id, side);
            }
        }
    }

    fn let_go(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let end = &mut connection.ends[side.index()];
        end.open = false;
        end.error.get_or_insert(io::ErrorKind::ConnectionAborted);
        self.effects.retire(end.reader.take());
        self.effects.retire(end.writer.take());
        let gone = connection.ends.iter().all(|end| !end.open);
        if gone {
            self.connections.remove(&id);
        }
    }

    /// This side learns that the connection is gone.
    pub(in crate::sim::net) fn reset_due(&mut self, id: ConnectionId, side: Side) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let (to, from) = connection.hosts(side);
        // The reset cannot cross a cut route, so retry later.
        if matches!(
            self.routes.passage(from, to),
            Passage::Blocked | Passage::Late
        ) {
            let due = self.now + RETRY_MAX;
            self.schedule.at(due, Event::Reset(id, side));
            return;
        }
        self.fail(id, side, io::ErrorKind::ConnectionReset);
    }

    /// Fails this side with a keepalive timeout.
    pub(in crate::sim::net) fn keepalive_due(&mut self, id: ConnectionId, side: Side) {
        self.fail(id, side, io::ErrorKind::TimedOut);
    }

    /// Resets all connections between two machines.
    pub(in crate::sim::net) fn break_between(&mut self, first: Host, second: Host) {
        let between = |connection: &Connection| {
            let hosts = connection.hosts(Side::Dialler);
            hosts == (first, second) || hosts == (second, first)
        };
        let ids: Vec<_> = self
            .connections
            .iter()
            .filter(|(_, connection)| between(connection))
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            self.break_connection(id);
        }
    }

    pub(super) fn break_connection(&mut self, id: ConnectionId) {
        for side in [Side::Dialler, Side::Acceptor] {
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.flows[side.index()].in_flight.clear();
                self.fail(id, side, io::ErrorKind::ConnectionReset);
            }
        }
    }

    /// Fails further reads and writes on this side. Data that has arrived can still be read.
    pub(super) fn fail(&mut self, id: ConnectionId, side: Side, error: io::ErrorKind) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.flows[side.index()].in_flight.clear();
        let (host, peer) = connection.hosts(side);
        let end = &mut connection.ends[side.index()];
        if end.error.is_some() {
            return;
        }
        end.error = Some(error);
        self.counters.broken += 1;
        self.counters.clients_lost += u64::from(!matches!(peer, Host::Node(_)));
        let (number, now) = (id.0, self.now);
        let note = format_args!("{host}-{peer} stream {number} {error:?}");
        self.trace.note(now, "net", note);
        self.effects.wake(&mut end.reader);
        self.effects.wake(&mut end.writer);
    }
}
