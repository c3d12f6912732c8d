//! From bytes to the arguments of one command.
//!
//! ```text
//!            '*'             n > 0             '$' length
//! Start ------------> Count -------> Argument ----------> Bulk --+-> command
//!   |                   | n <= 0        ^                  |     |
//!   | else              '-> nothing     '-- more arguments '     |
//!   '-------------> Inline --------------------------------------'
//! ```

use super::error::RespError;
use super::{inline, short};
use crate::limits::{KEY_BYTES_MAX, LARGE_VALUE_BYTES_MAX, VALUE_BYTES_MAX};

/// The longest number line: type marker, digits and CRLF, plus a margin.
const NUMBER_LINE_BYTES_MAX: usize = 32;

/// Span capacity kept between commands; the excess is freed.
const SPANS_KEPT: usize = 1_024;

/// The size limits of a parser.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RespLimits {
    /// The most arguments of a command, its name included.
    pub argument_count_max: usize,
    /// The longest argument.
    pub bulk_bytes_max: usize,
    /// The longest encoded command, which is the most that a connection must buffer.
    pub command_bytes_max: usize,
    /// The longest inline command.
    pub inline_bytes_max: usize,
}

impl RespLimits {
    /// The limits of a node. There may be as many arguments as a Redis server takes. An argument may
    /// be a little longer than a value, so that a value which is slightly too long is refused by a
    /// reply instead of by a closed connection. A command may be longer than what one log entry
    /// takes: it may read a million keys.
    pub const NODE: Self = Self {
        argument_count_max: 1 << 20,
        bulk_bytes_max: VALUE_BYTES_MAX + (1 << 20),
        command_bytes_max: 64 << 20,
        inline_bytes_max: 64 << 10,
    };

    /// The same limits, for values up to [`LARGE_VALUE_BYTES_MAX`].
    pub const LARGE: Self = Self {
        bulk_bytes_max: LARGE_VALUE_BYTES_MAX + (1 << 20),
        ..Self::NODE
    };
}

const _: () = assert!(
    RespLimits::NODE.command_bytes_max >= RespLimits::NODE.bulk_bytes_max + KEY_BYTES_MAX + 1_024,
    "the longest argument fits a command with a key beside it"
);
const _: () = assert!(
    RespLimits::NODE.command_bytes_max <= u32::MAX as usize,
    "spans are numbers of 32 bits"
);

/// The position of an argument, in the input or in the unescaped text of an inline command.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Span {
    pub(super) start: u32,
    pub(super) bytes: u32,
}

impl Span {
    pub(super) fn new(start: usize, bytes: usize) -> Self {
        let number = |value| u32::try_from(value).expect("the limits of a command fit 32 bits");
        Self {
            start: number(start),
            bytes: number(bytes),
        }
    }

    #[inline]
    fn of(self, source: &[u8]) -> &[u8] {
        let start = usize_of(self.start);
        &source[start..start + usize_of(self.bytes)]
    }
}

#[inline]
fn usize_of(number: u32) -> usize {
    usize::try_from(number).expect("a u32 fits into usize on every supported target")
}

#[derive(Clone, Copy, Debug)]
enum State {
    Start,
    Count,
    Argument { left: usize },
    Bulk { left: usize, bytes: usize },
    Inline,
}

/// The result of one parse call.
#[derive(Debug)]
pub enum RespStep<'a> {
    /// One command, which took up the first `consumed` bytes of the input.
    Command {
        /// Bytes to remove before the next call.
        consumed: usize,
        /// The name and arguments. Empty for a blank line or an empty array, which callers skip.
        arguments: RespArguments<'a>,
    },
    /// The command is incomplete.
    Incomplete {
        /// The minimum input length for progress; greater than the current length.
        needed: usize,
    },
}

/// The arguments of one command, its name first.
#[derive(Clone, Copy, Debug)]
pub struct RespArguments<'a> {
    pub(super) source: &'a [u8],
    pub(super) spans: &'a [Span],
}

impl<'a> RespArguments<'a> {
    /// The number of arguments, including the name.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// True when there is nothing, not even a name.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// The argument at `index`; 0 is the name of the command.
    #[inline]
    pub fn get(&self, index: usize) -> Option<&'a [u8]> {
        self.spans.get(index).map(|span| span.of(self.source))
    }

    /// The arguments from `first` on.
    #[inline]
    pub fn from(&self, first: usize) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let source = self.source;
        let spans = self.spans.get(first..).unwrap_or_default();
        spans.iter().map(move |span| span.of(source))
    }
}

/// An incremental parser of RESP commands.
///
/// Invariants:
/// - The first `position` bytes of the current command are parsed and are not read again.
/// - `spans` point into those bytes, or into `text` for an inline command.
#[derive(Debug)]
pub struct RespParser {
    limits: RespLimits,
    state: State,
    position: usize,
    spans: Vec<Span>,
    text: Vec<u8>,
}

impl RespParser {
    /// A parser at the start of a stream.
    pub fn new(limits: RespLimits) -> Self {
        Self {
            limits,
            state: State::Start,
            position: 0,
            spans: Vec::new(),
            text: Vec::new(),
        }
    }

    /// Bytes allocated by the parser itself.
    pub fn allocated(&self) -> usize {
        self.spans.capacity() * size_of::<Span>() + self.text.capacity()
    }

    /// Looks for one command at the start of `input`.
    ///
    /// After [`RespStep::Incomplete`], pass the same bytes with more appended. After a command,
    /// pass the bytes that follow it.
    ///
    /// # Errors
    /// The stream and the parser are no longer usable.
    pub fn parse<'a>(&'a mut self, input: &'a [u8]) -> Result<RespStep<'a>, RespError> {
        loop {
            let needed = match self.state {
                State::Start => self.begin(input),
                State::Count => self.count(input)?,
                State::Argument { left: 0 } => return Ok(self.finish(input)),
                State::Argument { left } => self.argument(left, input)?,
                State::Bulk { left, bytes } => self.bulk(left, bytes, input)?,
                State::Inline => match self.line(input)? {
                    None => return Ok(self.finish(input)),
                    needed => needed,
                },
            };
            if let Some(needed) = needed {
                return Ok(RespStep::Incomplete { needed });
            }
        }
    }

    /// Each state handler advances one step, or returns the input length that it needs.
    fn begin(&mut self, input: &[u8]) -> Option<usize> {
        self.position = 0;
        self.spans.clear();
        self.spans.shrink_to(SPANS_KEPT);
        self.text.clear();
        self.text.shrink_to(SPANS_KEPT);
        self.state = match input.first() {
            None => return Some(1),
            Some(b'*') => self.short_start(input).unwrap_or(State::Count),
            Some(_) => State::Inline,
        };
        None
    }

    /// Takes the count and the first arguments as far as they are short, which is usually all.
    fn short_start(&mut self, input: &[u8]) -> Option<State> {
        let input = &input[..input.len().min(self.limits.command_bytes_max)];
        let (mut left, mut rest) = short::number(b'*', input)
            .filter(|(count, _)| *count <= self.limits.argument_count_max)?;
        while left > 0
            && let Some((span, after)) = short::argument(input, rest)
            && usize_of(span.bytes) <= self.limits.bulk_bytes_max
        {
            self.spans.push(span);
            (left, rest) = (left - 1, after);
        }
        self.position = input.len() - rest.len();
        Some(State::Argument { left })
    }

    fn count(&mut self, input: &[u8]) -> Result<Option<usize>, RespError> {
        let Some((line, end)) = number_line(input, 0, RespError::ArgumentCountLine)? else {
            return Ok(Some(input.len() + 1));
        };
        let count = decimal(line).ok_or(RespError::ArgumentCount)?;
        let left = usize::try_from(count.max(0)).map_err(|_| RespError::ArgumentCount)?;
        if left > self.limits.argument_count_max {
            return Err(RespError::ArgumentCount);
        }
        self.position = end;
        self.state = State::Argument { left };
        Ok(None)
    }

    fn argument(&mut self, left: usize, input: &[u8]) -> Result<Option<usize>, RespError> {
        match input.get(self.position) {
            None => return Ok(Some(self.position + 1)),
            Some(b'$') => {}
            Some(found) => return Err(RespError::NoBulk { found: *found }),
        }
        let line = number_line(input, self.position, RespError::BulkLengthLine)?;
        let Some((line, end)) = line else {
            return Ok(Some(input.len() + 1));
        };
        let bytes = decimal(line)
            .and_then(|bytes| usize::try_from(bytes).ok())
            .filter(|bytes| *bytes <= self.limits.bulk_bytes_max)
            .ok_or(RespError::BulkLength)?;
        let bytes_max = self.limits.command_bytes_max;
        if end + bytes + 2 > bytes_max {
            return Err(RespError::CommandTooLong { bytes_max });
        }
        self.position = end;
        self.state = State::Bulk { left, bytes };
        Ok(None)
    }

    fn bulk(
        &mut self,
        left: usize,
        bytes: usize,
        input: &[u8],
    ) -> Result<Option<usize>, RespError> {
        let end = self.position + bytes;
        let Some(line_end) = input.get(end..end + 2) else {
            return Ok(Some(end + 2));
        };
        if line_end != b"\r\n" {
            return Err(RespError::BulkEnd);
        }
        self.spans.push(Span::new(self.position, bytes));
        self.position = end + 2;
        self.state = State::Argument { left: left - 1 };
        Ok(None)
    }

    /// Splits an inline command. The search for its end resumes at `position`.
    fn line(&mut self, input: &[u8]) -> Result<Option<usize>, RespError> {
        let searched = &input[self.position..input.len().min(self.limits.inline_bytes_max)];
        let Some(at) = searched.iter().position(|byte| *byte == b'\n') else {
            self.position += searched.len();
            if self.position >= self.limits.inline_bytes_max {
                return Err(RespError::InlineTooLong);
            }
            return Ok(Some(self.position + 1));
        };
        let line = &input[..self.position + at];
        self.position = line.len() + 1;
        inline::split(line, &mut self.text, &mut self.spans)?;
        Ok(None)
    }

    fn finish<'a>(&'a mut self, input: &'a [u8]) -> RespStep<'a> {
        let source = match std::mem::replace(&mut self.state, State::Start) {
            State::Inline => &self.text,
            _ => input,
        };
        RespStep::Command {
            consumed: self.position,
            arguments: RespArguments {
                source,
                spans: &self.spans,
            },
        }
    }
}

/// The digits after the marker at `start`, and the end of their line; `None` if incomplete.
pub(super) fn number_line(
    input: &[u8],
    start: usize,
    endless: RespError,
) -> Result<Option<(&[u8], usize)>, RespError> {
    let rest = &input[start..];
    let searched = &rest[..rest.len().min(NUMBER_LINE_BYTES_MAX)];
    match searched.iter().position(|byte| *byte == b'\n') {
        Some(at) => Ok(Some((
            rest[1..at].strip_suffix(b"\r").unwrap_or_default(),
            start + at + 1,
        ))),
        None if searched.len() == NUMBER_LINE_BYTES_MAX => Err(endless),
        None => Ok(None),
    }
}

/// A number as Redis reads one: no sign but minus, no leading zero.
pub(super) fn decimal(text: &[u8]) -> Option<i64> {
    let (sign, digits) = match text {
        [digit @ b'0'..=b'9'] => return Some(i64::from(digit - b'0')),
        [b'1'..=b'9', ..] => (1, text),
        [b'-', b'1'..=b'9', ..] => (-1, &text[1..]),
        _ => return None,
    };
    digits.iter().try_fold(0_i64, |number, byte| {
        let digit = byte.is_ascii_digit().then(|| i64::from(byte - b'0'))?;
        number.checked_mul(10)?.checked_add(sign * digit)
    })
}
