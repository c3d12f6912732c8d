//! Replies of the Redis port, version 2 of the protocol.

use std::io;

use bytes::{Buf, Bytes, BytesMut};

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
        let mut reader = Reader { input, position: 0 };
        let value = reader.value(DEPTH_MAX)?;
        let consumed = reader.position;
        if value.is_some() {
            input.advance(consumed);
        }
        Ok(value)
    }
}

struct Reader<'a> {
    input: &'a [u8],
    position: usize,
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: u32) -> io::Result<Option<RespValue>> {
        let Some(line) = self.line() else {
            return Ok(None);
        };
        let (mark, rest) = line.split_first().ok_or_else(malformed)?;
        let text = std::str::from_utf8(rest).map_err(|_| malformed())?;
        let number = || text.parse::<i64>().map_err(|_| malformed());
        let value = match mark {
            b'+' => RespValue::Simple(text.to_owned()),
            b'-' => RespValue::Error(text.to_owned()),
            b':' => RespValue::Integer(number()?),
            b'$' => return self.bulk(number()?),
            b'*' if depth > 0 => return self.array(number()?, depth - 1),
            _ => return Err(malformed()),
        };
        Ok(Some(value))
    }

    fn bulk(&mut self, bytes: i64) -> io::Result<Option<RespValue>> {
        if bytes == -1 {
            return Ok(Some(RespValue::Null));
        }
        let bytes = usize::try_from(bytes).map_err(|_| malformed())?;
        let end = self.position.checked_add(bytes).ok_or_else(malformed)?;
        let value = self.input.get(self.position..end);
        match (value, self.input.get(end..end.saturating_add(2))) {
            (Some(value), Some(b"\r\n")) => {
                let value = Bytes::copy_from_slice(value);
                self.position = end + 2;
                Ok(Some(RespValue::Bulk(value)))
            }
            (Some(_), Some(_)) => Err(malformed()),
            _ => Ok(None),
        }
    }

    fn array(&mut self, count: i64, depth: u32) -> io::Result<Option<RespValue>> {
        if count == -1 {
            return Ok(Some(RespValue::Null));
        }
        let count = usize::try_from(count).map_err(|_| malformed())?;
        let mut values = Vec::new();
        for _ in 0..count {
            match self.value(depth)? {
                Some(value) => values.push(value),
                None => return Ok(None),
            }
        }
        Ok(Some(RespValue::Array(values)))
    }

    /// The next line, without its end.
    fn line(&mut self) -> Option<&'a [u8]> {
        let rest = &self.input[self.position..];
        let end = rest.windows(2).position(|pair| pair == b"\r\n")?;
        self.position += end + 2;
        Some(&rest[..end])
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "this is no reply of Redis")
}
