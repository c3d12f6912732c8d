//! Entry ids in arguments, replies, keys and values.

use std::ops::RangeInclusive;

use bytes::{Buf, Bytes};

use crate::layout::{put_varint, take_varint};
use crate::{Error, Reply, Result, StreamId};

/// Redis refuses a longer id.
const TEXT_BYTES_MAX: usize = 127;

/// Two numbers of 20 digits, and the dash.
pub(super) const WRITTEN_BYTES_MAX: usize = 41;

pub(super) type Ids = RangeInclusive<StreamId>;

pub(super) const ALL: Ids = StreamId::MIN..=StreamId::MAX;

impl StreamId {
    pub(super) const MIN: Self = Self::new(0, 0);
    pub(super) const MAX: Self = Self::new(u64::MAX, u64::MAX);

    pub(crate) const fn new(millis: u64, sequence: u64) -> Self {
        Self { millis, sequence }
    }

    /// Reads `millis` or `millis-sequence`.
    pub(super) fn parse(text: &[u8]) -> Result<Self> {
        Self::parse_with(text, 0)
    }

    pub(super) fn parse_all(texts: &[Bytes]) -> Result<Vec<Self>> {
        texts.iter().map(|text| Self::parse(text)).collect()
    }

    /// Also reads `-` and `+`.
    pub(super) fn parse_bound(text: &[u8], default_sequence: u64) -> Result<Self> {
        match text {
            b"-" => Ok(Self::MIN),
            b"+" => Ok(Self::MAX),
            _ => Self::parse_with(text, default_sequence),
        }
    }

    /// Reads two bounds, each exclusive if it starts with `(`.
    pub(super) fn parse_range(start: &[u8], end: &[u8]) -> Result<Ids> {
        let start = match start {
            [b'(', id @ ..] => Self::parse(id)?
                .next()
                .ok_or(Error::of("ERR invalid start ID for the interval")),
            _ => Self::parse_bound(start, 0),
        }?;
        let end = match end {
            [b'(', id @ ..] => Self::parse_with(id, u64::MAX)?
                .previous()
                .ok_or(Error::of("ERR invalid end ID for the interval")),
            _ => Self::parse_bound(end, u64::MAX),
        }?;
        Ok(start..=end)
    }

    pub(super) fn next(self) -> Option<Self> {
        let (sequence, carry) = self.sequence.overflowing_add(1);
        Some(Self::new(self.millis.checked_add(carry.into())?, sequence))
    }

    /// All higher ids.
    pub(super) fn above(self) -> Ids {
        self.next()
            .map_or(Self::MAX..=Self::MIN, |next| next..=Self::MAX)
    }

    pub(super) fn text(self) -> Bytes {
        Bytes::copy_from_slice(self.write_text(&mut [0; WRITTEN_BYTES_MAX]))
    }

    /// Writes `millis-sequence` at the end of `buffer`, and returns that part.
    pub(super) fn write_text(self, buffer: &mut [u8; WRITTEN_BYTES_MAX]) -> &[u8] {
        let dash = put_digits(buffer, self.sequence) - 1;
        buffer[dash] = b'-';
        let start = put_digits(&mut buffer[..dash], self.millis);
        &buffer[start..]
    }

    pub(super) fn reply(self) -> Reply {
        Reply::Bulk(self.text())
    }

    pub(super) fn put(self, out: &mut Vec<u8>) {
        put_varint(out, self.millis);
        put_varint(out, self.sequence);
    }

    pub(super) fn take(bytes: &mut impl Buf) -> Result<Self> {
        Ok(Self::new(take_varint(bytes)?, take_varint(bytes)?))
    }

    fn previous(self) -> Option<Self> {
        let (sequence, borrow) = self.sequence.overflowing_sub(1);
        Some(Self::new(self.millis.checked_sub(borrow.into())?, sequence))
    }

    fn parse_with(text: &[u8], default_sequence: u64) -> Result<Self> {
        let mut numbers = text
            .splitn(2, |byte| *byte == b'-')
            .map(|part| str::from_utf8(part.trim_ascii_start()).ok()?.parse().ok());
        match (
            numbers.next().flatten(),
            numbers.next().unwrap_or(Some(default_sequence)),
        ) {
            (Some(millis), Some(sequence)) if text.len() <= TEXT_BYTES_MAX => {
                Ok(Self::new(millis, sequence))
            }
            _ => Err(Error::of(
                "ERR Invalid stream ID specified as stream command argument",
            )),
        }
    }
}

/// Writes a decimal number at the end of `buffer`, and returns where it starts.
fn put_digits(buffer: &mut [u8], mut number: u64) -> usize {
    let mut start = buffer.len();
    loop {
        start -= 1;
        buffer[start] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return start;
        }
    }
}
