//! Passes over a command that is too large, so that the connection can continue behind it.
//!
//! It checks the framing as the parser does, but holds none of the bytes.

use super::error::RespError;
use super::parser::{decimal, number_line};

/// The longest argument that Redis takes by default. Beyond it, Redis closes the connection too.
const BULK_BYTES_MAX: i64 = 512 << 20;

/// Sixteen times what the parser takes. A higher count is taken for a fault of the stream.
const ARGUMENT_COUNT_MAX: i64 = 16 << 20;

/// Passes over one command that is an array.
#[derive(Debug, Default)]
pub struct RespSkipper {
    /// The arguments whose length is still to come; `None` before the count.
    arguments_left: Option<i64>,
    /// What is left of the current argument, without its line end.
    bulk_bytes_left: Option<usize>,
}

impl RespSkipper {
    /// Whether the command has ended.
    pub fn is_done(&self) -> bool {
        self.arguments_left == Some(0) && self.bulk_bytes_left.is_none()
    }

    /// Returns how many bytes at the start of `input` belong to the command and can be dropped. The
    /// first call gets the command from its start, and each later one what follows the dropped bytes.
    ///
    /// # Errors
    /// The stream is malformed, or a length is too large to be meant.
    pub fn skip(&mut self, input: &[u8]) -> Result<usize, RespError> {
        let mut skipped = 0;
        while !self.is_done() && skipped < input.len() {
            match self.step(&input[skipped..])? {
                Some(bytes) => skipped += bytes,
                None => break,
            }
        }
        Ok(skipped)
    }

    /// Passes one line or a part of an argument; `None` if `input`, which is not empty, is too short.
    fn step(&mut self, input: &[u8]) -> Result<Option<usize>, RespError> {
        match (self.arguments_left, self.bulk_bytes_left, input) {
            (_, Some(0), [_]) => Ok(None),
            (_, Some(0), [b'\r', b'\n', ..]) => {
                self.bulk_bytes_left = None;
                Ok(Some(2))
            }
            (_, Some(0), _) => Err(RespError::BulkEnd),
            (_, Some(left), _) => {
                let bytes = left.min(input.len());
                self.bulk_bytes_left = Some(left - bytes);
                Ok(Some(bytes))
            }
            (None, None, [b'*', ..]) => {
                let Some((line, end)) = number_line(input, 0, RespError::ArgumentCountLine)? else {
                    return Ok(None);
                };
                let count = decimal(line).filter(|count| *count <= ARGUMENT_COUNT_MAX);
                self.arguments_left = Some(count.ok_or(RespError::ArgumentCount)?.max(0));
                Ok(Some(end))
            }
            (None, None, _) => Err(RespError::InlineTooLong),
            (Some(left), None, [b'$', ..]) => {
                let Some((line, end)) = number_line(input, 0, RespError::BulkLengthLine)? else {
                    return Ok(None);
                };
                let bytes = decimal(line).filter(|bytes| *bytes <= BULK_BYTES_MAX);
                let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
                self.bulk_bytes_left = Some(bytes.ok_or(RespError::BulkLength)?);
                self.arguments_left = Some(left - 1);
                Ok(Some(end))
            }
            (Some(_), None, _) => Err(RespError::NoBulk { found: input[0] }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn it_ends_with_the_command_however_the_bytes_arrive() {
        let command = b"*3\r\n$3\r\nSET\r\n$0\r\n\r\n$12\r\n\r\n*1\r\n$1\r\nab\r\n";
        let stream = [&command[..], b"*1\r\n$4\r\nPING\r\n"].concat();
        for piece in 1..stream.len() {
            let (mut skipper, mut dropped, mut arrived) = (RespSkipper::default(), 0, 0);
            while !skipper.is_done() {
                arrived = stream.len().min(arrived + piece);
                dropped += skipper.skip(&stream[dropped..arrived]).unwrap();
            }
            assert_eq!(dropped, command.len(), "in pieces of {piece}");
        }
    }

    #[test]
    fn what_redis_refuses_is_a_protocol_error() {
        let skip = |input: &[u8]| RespSkipper::default().skip(input);
        assert_eq!(skip(b"*1\r\n$536870912\r\nabc"), Ok(19));
        assert_eq!(skip(b"*1\r\n$536870913\r\n"), Err(RespError::BulkLength));
        assert_eq!(skip(b"*1\r\n$-1\r\n"), Err(RespError::BulkLength));
        assert_eq!(skip(b"*3000000000\r\n"), Err(RespError::ArgumentCount));
        assert_eq!(skip(b"*1\r\n$1\r\nabc"), Err(RespError::BulkEnd));
        assert_eq!(skip(b"*1\r\nx"), Err(RespError::NoBulk { found: b'x' }));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(input in "\\*[-*$0-2\r\n]{0,40}") {
            let dropped = RespSkipper::default().skip(input.as_bytes());
            prop_assert!(dropped.unwrap_or(0) <= input.len());
        }
    }
}
