//! A text reader that tracks its offset and line number.

use std::io::{self, BufRead};

use super::{LINE_BYTES_MAX, ReadError};
use crate::text::without_bom;

/// Counts bytes and lines as they are consumed.
pub(super) struct Counted<R> {
    input: R,
    offset: u64,
    line: u64,
    last: u8,
    /// LF (also for CRLF), or CR.
    line_end: u8,
}

impl<R: BufRead> Counted<R> {
    /// Skips any byte order mark. Uses CR as the line end if the first buffer has CR but no LF.
    pub(super) fn new(input: R) -> Result<Self, ReadError> {
        let mut text = Self {
            input,
            offset: 0,
            line: 1,
            last: b'\n',
            line_end: b'\n',
        };
        let head = text.available()?;
        let mark = head.len() - without_bom(head).len();
        // The last byte may be the CR of a CRLF.
        let (_, whole) = head.split_last().unwrap_or((&b'\n', &[]));
        if whole.contains(&b'\r') && !head.contains(&b'\n') {
            text.line_end = b'\r';
        }
        text.consume(mark)?;
        text.last = b'\n';
        Ok(text)
    }

    /// Bytes consumed so far.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// The line that the next byte is in.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// The last byte consumed.
    pub(super) fn last(&self) -> u8 {
        self.last
    }

    /// The buffered bytes; empty at the end of the input.
    pub(super) fn available(&mut self) -> Result<&[u8], ReadError> {
        // Calls `fill_buf` twice, because returning the buffer would borrow for the whole loop.
        loop {
            match self.input.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    let line = self.line;
                    return Err(ReadError::Input { line, error });
                }
                Ok(_) => break,
            }
        }
        let line = self.line;
        let available = self.input.fill_buf();
        available.map_err(|error| ReadError::Input { line, error })
    }

    pub(super) fn peek(&mut self) -> Result<Option<u8>, ReadError> {
        Ok(self.available()?.first().copied())
    }

    /// Consumes `count` buffered bytes.
    pub(super) fn consume(&mut self, count: usize) -> Result<(), ReadError> {
        let (mut line, mut last) = (self.line, self.last);
        for byte in self.available()?.iter().take(count) {
            if *byte == b'\r' || (*byte == b'\n' && last != b'\r') {
                line += 1;
            }
            last = *byte;
        }
        (self.line, self.last) = (line, last);
        self.offset += u64::try_from(count).expect("a length of memory fits in 64 bits");
        self.input.consume(count);
        Ok(())
    }

    /// Skips to `offset`. Returns false if it is already passed or beyond the end.
    pub(super) fn skip_to(&mut self, offset: u64) -> Result<bool, ReadError> {
        while self.offset < offset {
            let wanted = usize::try_from(offset - self.offset).unwrap_or(usize::MAX);
            let count = self.available()?.len().min(wanted);
            if count == 0 {
                return Ok(false);
            }
            self.consume(count)?;
        }
        Ok(self.offset == offset)
    }

    /// Reads a line without its end; false at the end of the text.
    pub(super) fn read_line(&mut self, line: &mut Vec<u8>) -> Result<bool, ReadError> {
        line.clear();
        let (number, end) = (self.line, self.line_end);
        loop {
            let available = self.available()?;
            if available.is_empty() {
                let is_line = !line.is_empty();
                line.pop_if(|byte| *byte == b'\r');
                return Ok(is_line);
            }
            let found = available.iter().position(|byte| *byte == end);
            let count = found.map_or(available.len(), |index| index + 1);
            line.extend_from_slice(available.get(..count).unwrap_or_default());
            self.consume(count)?;
            if found.is_some() {
                line.pop();
                line.pop_if(|byte| *byte == b'\r');
                return Ok(true);
            }
            if line.len() > LINE_BYTES_MAX {
                return Err(ReadError::TooLong { line: number });
            }
        }
    }

    /// Skips white space, including line ends.
    pub(super) fn skip_blanks(&mut self) -> Result<(), ReadError> {
        while self.peek()?.is_some_and(|byte| byte.is_ascii_whitespace()) {
            self.consume(1)?;
        }
        Ok(())
    }

    pub(super) fn skip_line_ends(&mut self) -> Result<(), ReadError> {
        while matches!(self.peek()?, Some(b'\r' | b'\n')) {
            self.consume(1)?;
        }
        Ok(())
    }

    /// Skips trailing blanks and the line end.
    pub(super) fn end_line(&mut self) -> Result<(), ReadError> {
        while matches!(self.peek()?, Some(b' ' | b'\t')) {
            self.consume(1)?;
        }
        match self.peek()? {
            Some(b'\r') => {
                self.consume(1)?;
                self.end_pair()
            }
            Some(b'\n') => self.consume(1),
            Some(_) | None => Ok(()),
        }
    }

    /// Skips the LF of a CRLF.
    pub(super) fn end_pair(&mut self) -> Result<(), ReadError> {
        if self.last == b'\r' && self.peek()? == Some(b'\n') {
            self.consume(1)?;
        }
        Ok(())
    }
}
