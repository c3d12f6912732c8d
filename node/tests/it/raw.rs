//! A client that is not the client library: raw frames over a socket.

use std::time::Duration;

use bytes::BytesMut;
use kelp_test_kit::{Metrics, http};
use kelp_wire::{
    DecodeResponse, FrameLimits, Hello, ReadOptions, Request, RequestId, Status, WriteOptions,
    decode_response, encode_request,
};
use tokio::net::TcpSocket;

use crate::cluster::{block_on, wait_until};
use crate::socket::Socket;

/// Small, so that the node soon sees backpressure.
const RECEIVE_BUFFER_BYTES: u32 = 16 << 10;

/// One request as bytes.
pub(crate) fn request(id: u32, request: &Request<'_>) -> BytesMut {
    let mut out = BytesMut::new();
    encode_request(&mut out, RequestId::new(id), request).expect("a valid request");
    out
}

/// A hello with id 1.
pub(crate) fn hello() -> BytesMut {
    request(1, &Request::Hello(Hello::default()))
}

pub(crate) fn get(id: u32, key: &[u8]) -> BytesMut {
    request(id, &get_request(key, None))
}

pub(crate) fn get_request(key: &[u8], deadline: Option<Duration>) -> Request<'_> {
    Request::Get {
        database: 0,
        key,
        without_value: false,
        options: ReadOptions {
            deadline,
            ..ReadOptions::default()
        },
    }
}

pub(crate) fn put(id: u32, key: &[u8], value: &[u8]) -> BytesMut {
    request(id, &put_request(key, value, None))
}

pub(crate) fn put_request<'a>(
    key: &'a [u8],
    value: &'a [u8],
    deadline: Option<Duration>,
) -> Request<'a> {
    Request::Put {
        database: 0,
        key,
        value,
        options: WriteOptions {
            deadline,
            ..WriteOptions::default()
        },
    }
}

/// The parts of a response that tests check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RawReply {
    pub(crate) id: u32,
    pub(crate) status: Status,
    pub(crate) value: Vec<u8>,
}

impl RawReply {
    /// The text of an error.
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.value).into_owned()
    }
}

/// A connection whose bytes the test chooses.
pub(crate) struct RawConnection {
    socket: Socket,
    input: BytesMut,
}

impl RawConnection {
    pub(crate) fn open(address: &str) -> Self {
        let socket = TcpSocket::new_v4().expect("a socket can be made");
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES).unwrap();
        let address = address.parse().expect("members have socket addresses here");
        let stream = block_on(async { socket.connect(address).await?.into_std() });
        Self {
            socket: Socket::of(stream.expect("the port is open")),
            input: BytesMut::new(),
        }
    }

    /// A connection whose hello was accepted.
    pub(crate) fn greeted(address: &str) -> Self {
        let mut connection = Self::open(address);
        assert_eq!(connection.ask(&hello()).status, Status::Ok);
        connection
    }

    /// Sends a request and returns the next response.
    pub(crate) fn ask(&mut self, frame: &[u8]) -> RawReply {
        self.send(frame);
        self.next().expect("the connection stays")
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.socket.send(bytes).expect("the node reads");
    }

    /// Shuts down the write side and keeps reading.
    pub(crate) fn end_sending(&self) {
        self.socket.close_sending_side();
    }

    /// The next response; `None` after the node closed the connection cleanly.
    pub(crate) fn next(&mut self) -> Option<RawReply> {
        loop {
            match decode_response(&self.input, &FrameLimits::FULL).expect("a sound frame") {
                DecodeResponse::Frame { consumed, response } => {
                    let reply = RawReply {
                        id: response.id.get(),
                        status: response.status,
                        value: response.value.to_vec(),
                    };
                    let _ = self.input.split_to(consumed);
                    return Some(reply);
                }
                DecodeResponse::Incomplete { .. } => {
                    self.socket.receive(&mut self.input).then_some(())?;
                }
            }
        }
    }

    /// All responses until the node closes.
    pub(crate) fn rest(&mut self) -> Vec<RawReply> {
        std::iter::from_fn(|| self.next()).collect()
    }
}

/// The value of a metric of the node whose HTTP port is at `address`.
pub(crate) fn metric(address: &str, name: &str) -> u64 {
    let metrics = block_on(Metrics::scrape(address)).expect("the node answers");
    let count = metrics.count(name);
    count.expect("the metric is there and a whole number")
}

/// Waits until `/readyz` has this status and contains `part`.
pub(crate) fn until_readyz(address: &str, status: u16, part: &str) {
    wait_until(|| {
        let page = block_on(http::get(address, "/readyz")).expect("it answers");
        page.status == status && page.body.contains(part)
    });
}

/// Waits until a client that reads nothing is no longer served. Returns the final count of the
/// metric `served`, and the most bytes that the node held meanwhile.
pub(crate) fn until_stalled(address: &str, served: &str) -> (u64, u64) {
    let (mut before, mut quiet, mut held_max) = (0, 0, 0);
    wait_until(|| {
        let now = metric(address, served);
        let is_quiet = now > 0 && now == before;
        quiet = if is_quiet { quiet + 1 } else { 0 };
        before = now;
        held_max = held_max.max(metric(address, "kelp_client_held_bytes"));
        quiet > 10
    });
    (before, held_max)
}
