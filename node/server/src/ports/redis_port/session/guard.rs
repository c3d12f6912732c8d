//! Early checks that reject other protocols.

use std::fmt::Display;

use kelp_wire::{MAGIC, RespError};

use crate::ports::connections::connection::Frame;
use crate::ports::failure::Failure;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::listener::PORT;
use crate::ports::redis_port::replies::Replies;
use crate::security::handshake_refusal::HandshakeRefusal;

pub(crate) const BINARY: &str =
    "ERR Protocol error: this port speaks the protocol of Redis; the client port is another one";

/// Detects cross-protocol attacks: a web page can make a browser send commands in an HTTP body.
const HTTP: [&[u8]; 2] = [b"POST", b"Host:"];

/// Whether a command is the beginning of an HTTP request.
#[inline]
pub(crate) fn is_http(name: &[u8]) -> bool {
    HTTP.iter().any(|line| name.eq_ignore_ascii_case(line))
}

/// Whether a connection begins with the binary protocol. Its client would wait forever for a reply.
pub(crate) fn is_binary(input: &[u8]) -> bool {
    input.first() == Some(&MAGIC)
}

/// Counts and logs a client that does not speak the protocol of Redis.
pub(crate) fn note_wrong_protocol(connection: &Connection, detail: &dyn Display) {
    let (context, caller) = (&connection.context, &connection.login.caller);
    let (connections, address) = (context.port.slots.metrics(), caller.address());
    connections.rejected(PORT, HandshakeRefusal::Protocol, address, None, detail);
}

pub(crate) fn refuse_malformed(
    connection: &Connection,
    replies: &mut Replies,
    error: RespError,
) -> Frame {
    tracing::debug!(%error, "redis client sent a malformed command");
    if replies.slots.is_unused() {
        note_wrong_protocol(connection, &error);
    }
    replies.closing_message(&connection.context, Failure::new(format!("ERR {error}")));
    Frame::Broken
}
