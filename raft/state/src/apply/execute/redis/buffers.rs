//! The memory that the Redis requests of an entry reuse, so that a small one allocates none of it.

use bytes::{Bytes, BytesMut};
use kelp_redis::{Reply, Request};
use kelp_wire::RespVersion;

/// The size of a shared buffer, and so the most that a message or a reply keeps alive besides itself.
const BUFFER_BYTES: usize = 1 << 10;
/// A longer request or reply gets its own buffer, because it would leave much of a shared one unused.
const SHARED_BYTES_MAX: usize = BUFFER_BYTES / 2;

#[derive(Default)]
pub(super) struct Buffers {
    /// The vectors of the previous request, without their items.
    spare: Option<Request>,
    /// Arguments are not slices of the entry, because a row or a message would keep all of it alive.
    bodies: BytesMut,
    replies: BytesMut,
}

impl Buffers {
    /// Reads the body of a log command; `None` if it is malformed.
    pub(super) fn decode(&mut self, body: &[u8]) -> Option<Request> {
        let body = build(&mut self.bodies, body.len(), |out| {
            out.extend_from_slice(body);
        });
        match self.spare.take() {
            Some(mut request) => request.decode_in_place(body).is_ok().then_some(request),
            None => Request::decode(body).ok(),
        }
    }

    /// Takes back the result of `decode`.
    pub(super) fn recycle(&mut self, mut request: Request) {
        request.watches.clear();
        request.commands.iter_mut().for_each(Vec::clear);
        self.spare = Some(request);
    }

    pub(super) fn encode(&mut self, reply: &Reply, version: RespVersion) -> Bytes {
        match reply {
            Reply::Integer(0) => Bytes::from_static(b":0\r\n"),
            Reply::Integer(1) => Bytes::from_static(b":1\r\n"),
            _ => build(&mut self.replies, reply.buffer_bytes(), |out| {
                reply.encode_into(version, out);
            }),
        }
    }
}

/// The output of `write`, which is about `bytes` long. A short one is cut from `shared`.
fn build(shared: &mut BytesMut, bytes: usize, write: impl FnOnce(&mut BytesMut)) -> Bytes {
    if bytes > SHARED_BYTES_MAX {
        let mut own = BytesMut::with_capacity(bytes);
        write(&mut own);
        return own.freeze();
    }
    if !shared.try_reclaim(bytes) {
        *shared = BytesMut::with_capacity(BUFFER_BYTES);
    }
    write(shared);
    shared.split().freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffer_of_a_long_reply_does_not_grow() {
        for bytes in [999, 1_000, 10_000, 100_000] {
            let reply = Reply::bulks(vec![Bytes::from(vec![7; bytes]); 50]);
            let encoded = BytesMut::from(Buffers::default().encode(&reply, RespVersion::V2));
            assert!(encoded.capacity() < encoded.len() / 100 * 101, "{bytes}");
        }
    }
}
