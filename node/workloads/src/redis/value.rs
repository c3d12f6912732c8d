//! Replies of the Redis port, version 2 of the protocol.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use kelp_redis::Reply;

/// Deepest nesting of arrays: no reply of the port has an array within an array within an array.
const DEPTH_MAX: u32 = 3;

/// A RESP2 reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RespValue {
    /// A short text, such as `OK`.
    Simple(String),
    /// An error: a code, a space and a sentence.
    Error(String),
    /// A number.
    Integer(i64),
    /// Bytes.
    Bulk(Bytes),
    /// A null bulk string or array.
    Null,
    /// Values in order.
    Array(Vec<RespValue>),
}

impl RespValue {
    /// Takes one value off the start of `input`, if the whole of it is there.
    ///
    /// # Errors
    /// `InvalidData` when the input is no value of the protocol.
    pub fn take(input: &mut BytesMut) -> io::Result<Option<Self>> {
        // On a copy: the capacity of `input` sets the size of the next read, and so the schedule.
        let mut rest = input.clone();
        let reply = Reply::take(&mut rest)?;
        input.advance(input.len() - rest.len());
        reply.map(|reply| Self::of(reply, DEPTH_MAX)).transpose()
    }

    /// Refuses the types of RESP3, which no client here asks for.
    fn of(reply: Reply, depth: u32) -> io::Result<Self> {
        let text = |bytes: Bytes| String::from_utf8(bytes.into()).map_err(|_| malformed());
        Ok(match reply {
            Reply::Simple(status) => Self::Simple(text(status)?),
            Reply::Error(error) => Self::Error(text(error)?),
            Reply::Integer(number) => Self::Integer(number),
            Reply::Bulk(bytes) => Self::Bulk(bytes),
            Reply::Null | Reply::NullArray => Self::Null,
            Reply::Array(items) if depth > 0 => {
                let items = items.into_iter().map(|item| Self::of(item, depth - 1));
                Self::Array(items.collect::<io::Result<_>>()?)
            }
            _ => return Err(malformed()),
        })
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "this is no reply of Redis")
}
