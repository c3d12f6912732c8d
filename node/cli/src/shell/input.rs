//! Where the shell's lines come from, and its piped input.

use std::io::{self, BufRead, BufReader, Read};

use kelp_command::failure::plain;
use kelp_command::{Exit, Failure, terminal};
use kelp_transfer::text;
use kelp_transfer::text::Text;

use crate::base::connection::Target;

/// The longest line or block: above the largest write with each byte written as `\xHH`.
const TEXT_BYTES_MAX: usize = 64 << 20;

/// A source of lines.
pub(super) trait Input {
    /// The next line, without its line ending. `target` has the database and serves completion.
    fn read(&mut self, kind: LineKind, target: &Target) -> Result<Line, Failure>;

    /// Offers a line to the history.
    fn remember(&mut self, _line: &[u8], _is_valid: bool) {}

    /// Drops the lines that were given together with the last one.
    fn skip_rest(&mut self);
}

/// What a line is read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LineKind {
    Command,
    /// The lines of `batch` or `txn`.
    Block,
}

pub(super) enum Line {
    Text(Vec<u8>),
    /// Ctrl-C.
    Cancelled,
    End,
}

/// Reads the lines of `batch` or `txn`, up to a line `end`.
pub(super) fn read_block(input: &mut dyn Input, target: &Target) -> Result<Vec<u8>, Failure> {
    let mut block = Vec::new();
    loop {
        let failure = match input.read(LineKind::Block, target) {
            Ok(Line::Text(line)) if line.trim_ascii() == b"end" => return Ok(block),
            Ok(Line::Text(line)) if block.len() + line.len() < TEXT_BYTES_MAX => {
                block.extend(line);
                block.push(b'\n');
                continue;
            }
            Ok(Line::Text(_)) => Failure::usage(format!("no `end` within {TEXT_BYTES_MAX} bytes")),
            Ok(Line::Cancelled) => Failure::new(Exit::Interrupted, "cancelled"),
            Ok(Line::End) => Failure::usage("the input ends before `end`"),
            Err(failure) => failure,
        };
        input.skip_rest();
        return Err(failure.hint("nothing was executed"));
    }
}

/// Standard input that is not a terminal. A line runs as soon as it has arrived.
pub(super) struct Script {
    input: text::Input,
    /// The number of the last line that was read.
    number: u64,
    is_skipped: bool,
}

impl Script {
    pub(super) fn open() -> Result<Self, Failure> {
        let mut input: text::Input = Box::new(BufReader::new(io::stdin()));
        // `Text::open` waits for the second line, so only the mark of UTF-16 leads to it.
        let first = input
            .fill_buf()
            .map_err(|error| unreadable(&error))?
            .first();
        if matches!(first, Some(0xfe | 0xff)) {
            let text = Text::open(input, None);
            input = text.map_err(|error| unreadable(&error))?.input;
        }
        Ok(Self {
            input,
            number: 0,
            is_skipped: false,
        })
    }

    fn next(&mut self) -> Result<Line, Failure> {
        let mut line = Vec::new();
        let mut limited = (&mut self.input).take(TEXT_BYTES_MAX as u64);
        let read = limited.read_until(b'\n', &mut line);
        if read.map_err(|error| unreadable(&error))? == 0 {
            return Ok(Line::End);
        }
        self.number += 1;
        if line.pop_if(|last| *last == b'\n').is_none() && line.len() == TEXT_BYTES_MAX {
            let text = format!("longer than {TEXT_BYTES_MAX} bytes; the rest was not run");
            return Err(Failure::usage(text));
        }
        line.pop_if(|last| *last == b'\r');
        // Files that were joined with `cat` have a mark at the start of each.
        let mark_bytes = line.len() - text::without_bom(&line).len();
        line.drain(..mark_bytes);
        Ok(Line::Text(line))
    }
}

impl Input for Script {
    fn read(&mut self, kind: LineKind, _: &Target) -> Result<Line, Failure> {
        if self.is_skipped {
            return Ok(Line::End);
        }
        if kind == LineKind::Command {
            terminal::name_line(self.number + 1);
        }
        self.next()
    }

    fn skip_rest(&mut self) {
        if !self.is_skipped {
            terminal::message("stopped: the following lines were not run");
        }
        self.is_skipped = true;
    }
}

fn unreadable(error: &io::Error) -> Failure {
    Failure::usage(format!("cannot read standard input: {}", plain(error)))
}
