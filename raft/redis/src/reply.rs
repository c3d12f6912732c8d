//! Replies, and their encoding in RESP2 and RESP3.

use std::fmt::Write;
use std::io::{self, ErrorKind};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_wire::{RespEncoder, RespVersion};

use crate::number::{format_float, parse_integer};

/// The deepest nesting that is decoded: more than a script can return.
const DEPTH_MAX: usize = 256;

/// A RESP3 value. For RESP2 it is converted as Redis does.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// A status such as `OK`.
    Simple(Bytes),
    /// An error: code and text.
    Error(Bytes),
    /// An integer.
    Integer(i64),
    /// A string.
    Bulk(Bytes),
    /// A missing string.
    Null,
    /// A missing array.
    NullArray,
    /// A sequence.
    Array(Vec<Reply>),
    /// Distinct values.
    Set(Vec<Reply>),
    /// Keys and values in turn.
    Map(Vec<Reply>),
    /// A message that answers no command.
    Push(Vec<Reply>),
    /// A floating-point number.
    Double(f64),
    /// True or false.
    Boolean(bool),
    /// The digits of an integer of any size.
    BigNumber(Bytes),
    /// A text with its format, such as `txt`.
    Verbatim([u8; 3], Bytes),
}

impl Reply {
    /// `OK`.
    pub const fn ok() -> Self {
        Self::simple("OK")
    }

    /// A fixed status.
    pub const fn simple(text: &'static str) -> Self {
        Self::Simple(Bytes::from_static(text.as_bytes()))
    }

    /// A string.
    pub fn bulk(bytes: impl Into<Bytes>) -> Self {
        Self::Bulk(bytes.into())
    }

    /// A plain text for people.
    pub fn text(text: impl Into<Bytes>) -> Self {
        Self::Verbatim(*b"txt", text.into())
    }

    /// A count, or a boolean as 0 or 1.
    pub fn count(count: impl TryInto<i64>) -> Self {
        Self::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    /// A string or null.
    pub fn optional(bytes: Option<Bytes>) -> Self {
        bytes.map_or(Self::Null, Self::Bulk)
    }

    /// An array of strings.
    pub fn bulks(items: impl IntoIterator<Item = Bytes>) -> Self {
        Self::Array(items.into_iter().map(Self::Bulk).collect())
    }

    pub(crate) fn array(items: impl IntoIterator<Item = Self>) -> Self {
        Self::Array(items.into_iter().collect())
    }

    /// A set of fixed statuses.
    pub(crate) fn simple_set(names: impl IntoIterator<Item = &'static str>) -> Self {
        Self::Set(names.into_iter().map(Self::simple).collect())
    }

    /// An array, or the first error among its items.
    pub(crate) fn try_array(
        items: impl Iterator<Item = crate::Result<Self>>,
    ) -> crate::Result<Self> {
        items.collect::<Result<_, _>>().map(Self::Array)
    }

    /// A map with fixed keys.
    pub fn fields(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        let pair = |(name, value)| [Self::bulk(name), value];
        Self::Map(fields.into_iter().flat_map(pair).collect())
    }

    /// Pairs, which are flat in RESP2 and nested in RESP3.
    pub fn pairs(pairs: impl IntoIterator<Item = [Self; 2]>, version: RespVersion) -> Self {
        let pairs = pairs.into_iter();
        match version {
            RespVersion::V2 => Self::array(pairs.flatten()),
            RespVersion::V3 => Self::array(pairs.map(|pair| Self::Array(pair.into()))),
        }
    }

    /// The items, if it is an array.
    pub fn items(&self) -> Option<&[Self]> {
        match self {
            Self::Array(items) => Some(items),
            _ => None,
        }
    }

    /// The text, if it is a string in UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Bulk(bytes) => str::from_utf8(bytes).ok(),
            _ => None,
        }
    }

    /// About the length of the encoding.
    pub fn bytes(&self) -> usize {
        8 + match self {
            Self::Simple(text)
            | Self::Error(text)
            | Self::Bulk(text)
            | Self::BigNumber(text)
            | Self::Verbatim(_, text) => text.len(),
            Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Push(items) => {
                let bytes = |item: &Self| match item {
                    Self::Bulk(text) => 8 + text.len(),
                    other => other.bytes(),
                };
                items.iter().map(bytes).sum()
            }
            _ => 8,
        }
    }

    /// The capacity for its encoding. A buffer that has to grow holds a large reply twice.
    #[inline]
    pub fn buffer_bytes(&self) -> usize {
        // `bytes` allows three digits for a length, and the encoder reserves more than it writes.
        let bytes = self.bytes();
        bytes + bytes / 512 + 16
    }

    /// Copies its strings, so that they do not keep the larger buffers that they are cut from.
    pub(crate) fn detach(&mut self) {
        match self {
            Self::Bulk(text) => *text = Bytes::copy_from_slice(text),
            Self::Array(items) | Self::Set(items) | Self::Map(items) => {
                items.iter_mut().for_each(Self::detach);
            }
            _ => {}
        }
    }

    /// The encoding.
    pub fn encode(&self, version: RespVersion) -> BytesMut {
        let mut out = BytesMut::with_capacity(self.buffer_bytes());
        self.encode_into(version, &mut out);
        out
    }

    /// Appends the encoding. Line ends within a status or an error become spaces.
    pub fn encode_into(&self, version: RespVersion, out: &mut BytesMut) {
        let is_v3 = version == RespVersion::V3;
        let mut encoder = RespEncoder::new(out, version);
        match self {
            Self::Simple(text) => line(b'+', text, out),
            Self::Error(text) => line(b'-', text, out),
            Self::Integer(number) => encoder.integer(*number),
            Self::NullArray if !is_v3 => line(b'*', b"-1", out),
            Self::Null | Self::NullArray => encoder.null(),
            Self::Double(number) if is_v3 => line(b',', format_float(*number).as_bytes(), out),
            Self::Double(number) => encoder.bulk(format_float(*number).as_bytes()),
            Self::Boolean(value) if is_v3 => line(b'#', if *value { b"t" } else { b"f" }, out),
            Self::Boolean(value) => encoder.integer(i64::from(*value)),
            Self::BigNumber(digits) if is_v3 => line(b'(', digits, out),
            Self::Verbatim(format, text) if is_v3 => {
                write!(out, "={}\r\n", text.len() + 4).expect("a buffer takes all writes");
                for part in [&format[..], b":", text, b"\r\n"] {
                    out.put_slice(part);
                }
            }
            Self::Bulk(text) | Self::BigNumber(text) | Self::Verbatim(_, text) => {
                encoder.bulk(text);
            }
            Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Push(items) => {
                match self {
                    Self::Set(_) => encoder.set(items.len()),
                    Self::Map(_) => encoder.map(items.len() / 2),
                    Self::Push(_) if is_v3 => line(b'>', items.len().to_string().as_bytes(), out),
                    _ => encoder.array(items.len()),
                }
                for item in items {
                    // Most items are strings, which need no recursive call.
                    match item {
                        Self::Bulk(text) => RespEncoder::new(out, version).bulk(text),
                        other => other.encode_into(version, out),
                    }
                }
            }
        }
    }

    /// Takes one reply from the front of `input`; `None` if it is incomplete or malformed.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        Self::decode_nested(input, DEPTH_MAX).ok()
    }

    /// Takes one reply from the front of a connection's input; `None` until all of it is there.
    ///
    /// # Errors
    /// `InvalidData` when the input is no reply.
    pub fn take(input: &mut BytesMut) -> io::Result<Option<Self>> {
        let all = std::mem::take(input).freeze();
        let mut rest = all.clone();
        let reply = Self::decode_nested(&mut rest, DEPTH_MAX);
        // Only one handle may be left, or the input is copied after each read of a long reply.
        if reply.is_ok() {
            drop(all);
            *input = rest.into();
        } else {
            drop(rest);
            *input = all.into();
        }
        match reply {
            Ok(reply) => Ok(Some(reply)),
            Err(Fault::Incomplete) => Ok(None),
            Err(Fault::Malformed) => Err(io::Error::new(ErrorKind::InvalidData, "no RESP reply")),
        }
    }

    fn decode_nested(input: &mut Bytes, depth: usize) -> Result<Self, Fault> {
        use Fault::{Incomplete, Malformed};
        let end = input.windows(2).position(|pair| pair == b"\r\n");
        let mut line = input.split_to(end.ok_or(Incomplete)?);
        input.advance(2);
        let mark = line.try_get_u8().map_err(|_| Malformed)?;
        let integer = parse_integer(&line).ok_or(Malformed);
        let length = integer.and_then(|length| usize::try_from(length).map_err(|_| Malformed));
        let mut items = |each: usize| {
            let count = length?.checked_mul(each).ok_or(Malformed)?;
            (0..count)
                .map(|_| Self::decode_nested(input, depth.checked_sub(1).ok_or(Malformed)?))
                .collect::<Result<_, _>>()
        };
        Ok(match (mark, &line[..]) {
            (b'+', _) => Self::Simple(line),
            (b'-', _) => Self::Error(line),
            (b'(', _) => Self::BigNumber(line),
            (b':', _) => Self::Integer(integer?),
            (b',', digits) => {
                let number = str::from_utf8(digits)
                    .ok()
                    .and_then(|text| text.parse().ok());
                Self::Double(number.ok_or(Malformed)?)
            }
            (b'#', b"t" | b"f") => Self::Boolean(line == "t"),
            (b'_', b"") | (b'$', b"-1") => Self::Null,
            (b'*', b"-1") => Self::NullArray,
            (b'*', _) => Self::Array(items(1)?),
            (b'~', _) => Self::Set(items(1)?),
            (b'>', _) => Self::Push(items(1)?),
            (b'%', _) => Self::Map(items(2)?),
            (b'$' | b'=', _) => {
                let end = input.get(length?..).and_then(<[u8]>::first_chunk::<2>);
                if end.ok_or(Incomplete)? != b"\r\n" {
                    return Err(Malformed);
                }
                let text = input.split_to(length?);
                input.advance(2);
                match (mark, &text[..]) {
                    (b'$', _) => Self::Bulk(text),
                    (_, [_, _, _, b':', ..]) => {
                        Self::Verbatim(*text.first_chunk().ok_or(Malformed)?, text.slice(4..))
                    }
                    _ => return Err(Malformed),
                }
            }
            _ => return Err(Malformed),
        })
    }
}

/// Why the input does not begin with a reply.
#[derive(Clone, Copy)]
enum Fault {
    Incomplete,
    Malformed,
}

fn line(mark: u8, text: &[u8], out: &mut BytesMut) {
    out.extend_from_slice(&[mark]);
    let start = out.len();
    out.extend_from_slice(text);
    for byte in &mut out[start..] {
        if matches!(byte, b'\r' | b'\n') {
            *byte = b' ';
        }
    }
    out.extend_from_slice(b"\r\n");
}
