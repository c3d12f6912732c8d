//! The codecs, used from outside the crate.

mod allocations;
mod datagrams;
mod extended;
mod golden;
mod resp_golden;
mod round_trip;

use bytes::BytesMut;
use kelp_wire::{Request, RequestId, encode_request};

/// The frame of a request that is within the limits.
fn frame_of(id: RequestId, request: &Request<'_>) -> BytesMut {
    let mut frame = BytesMut::new();
    encode_request(&mut frame, id, request).expect("it is within the limits");
    frame
}

/// The bytes of a line of a golden file.
fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("golden files are hexadecimal"))
        .collect()
}

/// The bytes that the golden file `text` has for `name`.
fn golden_bytes(text: &str, name: &str) -> Vec<u8> {
    let mut lines = text.lines();
    let line = lines.find_map(|line| line.strip_prefix(&format!("{name} ")));
    unhex(line.expect("every name has its line"))
}
