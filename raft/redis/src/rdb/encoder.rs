//! Writes numbers, strings and the footer of a DUMP payload.

use bytes::{BufMut, Bytes};

use super::checksum::crc64;
use crate::number::parse_integer;

/// The version of Redis 7.2, which later releases and Valkey also read.
const VERSION: u16 = 11;

/// Appends a length or another unsigned number.
pub(crate) fn put_length(out: &mut Vec<u8>, length: u64) {
    match length {
        0..0x40 => out.put_uint(length, 1),
        0x40..0x4000 => out.put_uint(0x4000 | length, 2),
        0x4000..=0xFFFF_FFFF => out.put_uint((0x80 << 32) | length, 5),
        _ => {
            out.push(0x81);
            out.put_u64(length);
        }
    }
}

/// Appends a string, without compression.
pub fn put_string(out: &mut Vec<u8>, text: &[u8]) {
    let (mark, number, width) = match parse_integer(text) {
        Some(number @ -0x80..0x80) => (0xC0, number, 1),
        Some(number @ -0x8000..0x8000) => (0xC1, number, 2),
        Some(number @ -0x8000_0000..0x8000_0000) => (0xC2, number, 4),
        _ => {
            put_length(out, text.len() as u64);
            return out.put_slice(text);
        }
    };
    out.push(mark);
    out.put_int_le(number, width);
}

/// Makes a DUMP payload: appends the version and the checksum.
pub fn seal(body: Vec<u8>) -> Bytes {
    seal_as(body, VERSION)
}

/// Like [`seal`], for any version.
pub fn seal_as(mut body: Vec<u8>, version: u16) -> Bytes {
    body.put_u16_le(version);
    body.put_u64_le(crc64(0, &body));
    body.into()
}
