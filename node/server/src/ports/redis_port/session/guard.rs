//! Early checks that reject other protocols.

use std::fmt::Display;

use kelp_wire::{MAGIC, Status};

use super::Session;
use crate::ports::connections::connection::Flow;
use crate::ports::redis_port::listener::PORT;
use crate::security::handshake_refusal::HandshakeRefusal;

const BINARY: &str =
    "ERR Protocol error: this port speaks the protocol of Redis; the client port is another one";

/// Detects cross-protocol attacks: a web page can make a browser send commands in an HTTP body.
const HTTP: [&[u8]; 2] = [b"POST", b"Host:"];

/// Whether a command is the beginning of an HTTP request.
pub(super) fn is_http(name: &[u8]) -> bool {
    HTTP.iter().any(|line| name.eq_ignore_ascii_case(line))
}

impl Session {
    /// Closes an HTTP connection without a reply that a web page could read.
    pub(super) fn reject_http(&mut self) -> Flow {
        self.note_wrong_protocol(&"it sent an HTTP request");
        self.context.metrics.failed(Status::BadRequest);
        Flow::Close
    }

    /// Refuses a client of the binary protocol, which would otherwise wait forever for a reply.
    pub(super) fn refuses_binary(&mut self, input: &[u8]) -> bool {
        let is_binary = input.first() == Some(&MAGIC) && self.replies.is_unused();
        if is_binary {
            self.note_wrong_protocol(&"it speaks the protocol of the client port");
            self.closing_message(BINARY);
        }
        is_binary
    }

    /// Counts and logs a client that does not speak the protocol of Redis.
    pub(super) fn note_wrong_protocol(&self, detail: &dyn Display) {
        let connections = self.context.port.slots.metrics();
        let address = self.caller.address();
        connections.rejected(PORT, HandshakeRefusal::Protocol, address, None, detail);
    }
}
