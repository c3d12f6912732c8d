//! Early checks that reject other protocols.

use std::fmt::Display;

use kelp_wire::MAGIC;

use crate::ports::connections::caller::Caller;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::listener::PORT;
use crate::security::handshake_refusal::HandshakeRefusal;

pub(super) const BINARY: &str =
    "ERR Protocol error: this port speaks the protocol of Redis; the client port is another one";

/// Detects cross-protocol attacks: a web page can make a browser send commands in an HTTP body.
const HTTP: [&[u8]; 2] = [b"POST", b"Host:"];

/// Whether a command is the beginning of an HTTP request.
#[inline]
pub(super) fn is_http(name: &[u8]) -> bool {
    HTTP.iter().any(|line| name.eq_ignore_ascii_case(line))
}

/// Whether a connection begins with the binary protocol. Its client would wait forever for a reply.
pub(super) fn is_binary(input: &[u8]) -> bool {
    input.first() == Some(&MAGIC)
}

/// Counts and logs a client that does not speak the protocol of Redis.
pub(super) fn note_wrong_protocol(context: &RedisContext, caller: &Caller, detail: &dyn Display) {
    let (connections, address) = (context.port.slots.metrics(), caller.address());
    connections.rejected(PORT, HandshakeRefusal::Protocol, address, None, detail);
}
