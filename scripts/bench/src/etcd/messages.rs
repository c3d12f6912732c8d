//! The requests of etcd's API that the load sends, as gRPC frames.
//!
//! They are small and fixed, so they are written by hand: a load generator should cost as little as it
//! can, because it shares the machine with the nodes that it measures. Field numbers are those of
//! etcd's `rpc.proto` (version 3).

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// A wire type of Protocol Buffers.
const VARINT: u8 = 0;
const BYTES: u8 = 2;

/// `Compare`: greater than, by the revision at which the key was made.
const GREATER: u64 = 1;
const CREATE_REVISION: u64 = 1;
/// Fields of `WatchResponse`.
const EVENTS: u64 = 11;

/// Sets a key.
pub(crate) fn put(key: &[u8], value: &[u8]) -> Bytes {
    frame(&put_request(key, value))
}

/// Reads a key, linearizably.
pub(crate) fn range(key: &[u8]) -> Bytes {
    frame(&Message::default().bytes(1, key))
}

/// Writes both keys if the first one exists, and only the first one otherwise.
pub(crate) fn transaction(keys: [&[u8]; 2], value: &[u8]) -> Bytes {
    let exists = Message::default()
        .number(1, GREATER)
        .number(2, CREATE_REVISION)
        .bytes(3, keys[0])
        .number(5, 0);
    let [first, second] = keys.map(|key| Message::default().message(2, &put_request(key, value)));
    let transaction = Message::default()
        .message(1, &exists)
        .message(2, &first)
        .message(2, &second)
        .message(3, &first);
    frame(&transaction)
}

/// Watches all keys that begin with `prefix`, from now on.
pub(crate) fn watch(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    *end.last_mut().expect("a prefix is not empty") += 1;
    let create = Message::default().bytes(1, prefix).bytes(2, &end);
    frame(&Message::default().message(1, &create))
}

/// The number of events in a `WatchResponse`; `None` if it is malformed.
pub(crate) fn watched_changes(mut response: &[u8]) -> Option<u64> {
    let mut changes = 0;
    while !response.is_empty() {
        let tag = take_varint(&mut response)?;
        let value = take_varint(&mut response)?;
        if tag & 7 == u64::from(BYTES) {
            response = response.get(usize::try_from(value).ok()?..)?;
            changes += u64::from(tag >> 3 == EVENTS);
        }
    }
    Some(changes)
}

fn put_request(key: &[u8], value: &[u8]) -> Message {
    Message::default().bytes(1, key).bytes(2, value)
}

/// A gRPC frame: a flag, the length, and the message.
fn frame(message: &Message) -> Bytes {
    let length = u32::try_from(message.0.len()).expect("a request is far below 4 GiB");
    let mut frame = BytesMut::with_capacity(message.0.len() + 5);
    frame.put_u8(0);
    frame.put_u32(length);
    frame.put_slice(&message.0);
    frame.freeze()
}

/// An encoded Protocol Buffers message.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn bytes(mut self, field: u8, bytes: &[u8]) -> Self {
        self.0.push(field << 3 | BYTES);
        put_varint(&mut self.0, bytes.len() as u64);
        self.0.extend_from_slice(bytes);
        self
    }

    fn message(self, field: u8, message: &Self) -> Self {
        self.bytes(field, &message.0)
    }

    fn number(mut self, field: u8, number: u64) -> Self {
        self.0.push(field << 3 | VARINT);
        put_varint(&mut self.0, number);
        self
    }
}

fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(u8::try_from(number & 0x7F | 0x80).expect("eight bits"));
        number >>= 7;
    }
    out.push(u8::try_from(number).expect("seven bits"));
}

fn take_varint(from: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = from.try_get_u8().ok()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests;
