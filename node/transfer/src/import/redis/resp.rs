//! Reads RESP2 from a blocking input, with Redis' limits instead of those of a node.
//!
//! Input that ends early is `UnexpectedEof`, and malformed input is `InvalidData`.

use std::cell::Cell;
use std::io::{self, BufRead, Read};
use std::rc::Rc;

use bytes::Bytes;
use kelp_redis::Reply;

use super::server::{ARGUMENT_BYTES, Command, number, strings};

/// Longer than any status, error or annotation.
const LINE_BYTES_MAX: u64 = 64 << 10;
/// The memory of one command or reply: twice Redis' limit for the input of a client.
const MESSAGE_BYTES_MAX: usize = 2 << 30;
/// Deeper than any reply that an import asks for.
const DEPTH_MAX: usize = 8;

/// Reads a line without its end.
pub(super) fn read_line(input: &mut dyn BufRead) -> io::Result<Bytes> {
    let mut line = Vec::new();
    input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if line.pop_if(|byte| *byte == b'\n').is_none() {
        return Err(if line.len() as u64 == LINE_BYTES_MAX {
            malformed()
        } else {
            cut_off()
        });
    }
    line.pop_if(|byte| *byte == b'\r');
    Ok(line.into())
}

/// Reads a command, which is not empty.
pub(super) fn read_command(input: &mut dyn BufRead) -> io::Result<Command> {
    if input.fill_buf()?.first().is_some_and(|mark| *mark != b'*') {
        return Err(malformed());
    }
    strings(&read_reply(input)?)
        .filter(|command| !command.is_empty())
        .ok_or_else(malformed)
}

pub(super) fn read_reply(input: &mut dyn BufRead) -> io::Result<Reply> {
    let mut allowance = MESSAGE_BYTES_MAX;
    read_nested(input, DEPTH_MAX, &mut allowance)
}

fn read_nested(input: &mut dyn BufRead, depth: usize, allowance: &mut usize) -> io::Result<Reply> {
    let line = read_line(input)?;
    let (mark, text) = line.split_first().ok_or_else(malformed)?;
    let length = || number::<usize>(text).ok_or_else(malformed);
    let mut charge = |bytes| {
        allowance
            .checked_sub(bytes)
            .map(|rest| *allowance = rest)
            .ok_or_else(malformed)
    };
    charge(ARGUMENT_BYTES + text.len())?;
    Ok(match mark {
        b'+' => Reply::Simple(line.slice(1..)),
        b'-' => Reply::Error(line.slice(1..)),
        b':' => Reply::Integer(number(text).ok_or_else(malformed)?),
        b'$' | b'*' if text == b"-1" => Reply::Null,
        b'$' => {
            let mut bytes = Vec::new();
            charge(length()?)?;
            input.take(length()? as u64).read_to_end(&mut bytes)?;
            if bytes.len() < length()? {
                return Err(cut_off());
            }
            if !read_line(input)?.is_empty() {
                return Err(malformed());
            }
            Reply::Bulk(bytes.into())
        }
        b'*' if depth > 0 => Reply::Array(
            (0..length()?)
                .map(|_| read_nested(input, depth - 1, allowance))
                .collect::<io::Result<_>>()?,
        ),
        _ => return Err(malformed()),
    })
}

fn malformed() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the data is not in the Redis protocol, or is too large",
    )
}

fn cut_off() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the data is cut off")
}

/// Counts the bytes that are taken from an input.
pub(super) struct Counted<'a> {
    pub(super) input: &'a mut dyn BufRead,
    pub(super) position: Rc<Cell<u64>>,
}

impl Read for Counted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

impl BufRead for Counted<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        // A cut-off archive must not look like the cut-off tail of an append-only file.
        self.input.fill_buf().map_err(io::Error::other)
    }

    fn consume(&mut self, count: usize) {
        self.position.update(|position| position + count as u64);
        self.input.consume(count);
    }
}
