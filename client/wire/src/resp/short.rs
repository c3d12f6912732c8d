//! The usual form of a command: a complete array whose numbers have at most three digits.
//!
//! What has another form is left to the states of the parser, which also report errors.

use super::parser::{RespArguments, Span};

/// A command with more arguments does enough work of its own.
const ARGUMENT_COUNT_MAX: usize = 8;

/// A command that was parsed ahead of its turn. It is within the limits of any node.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShortCommand {
    spans: [Span; ARGUMENT_COUNT_MAX],
    count: usize,
}

impl ShortCommand {
    /// Becomes the command at `start` and returns its end, if that is short and complete.
    #[inline]
    pub fn parse(&mut self, input: &[u8], start: usize) -> Option<usize> {
        let (count, mut rest) = number(b'*', input.get(start..)?)?;
        for span in self.spans.get_mut(..count)? {
            (*span, rest) = argument(input, rest)?;
        }
        self.count = count;
        Some(input.len() - rest.len())
    }

    /// `input` starts with the bytes that it was parsed from.
    #[inline]
    pub fn arguments<'a>(&'a self, input: &'a [u8]) -> RespArguments<'a> {
        RespArguments {
            source: input,
            spans: &self.spans[..self.count],
        }
    }
}

/// The argument that starts `rest`, which is the end of `input`, and what follows it.
#[inline]
pub(super) fn argument<'a>(input: &[u8], rest: &'a [u8]) -> Option<(Span, &'a [u8])> {
    let (bytes, text) = number(b'$', rest)?;
    let [b'\r', b'\n', after @ ..] = text.get(bytes..)? else {
        return None;
    };
    let span = Span {
        start: u32::try_from(input.len() - text.len()).ok()?,
        bytes: u32::try_from(bytes).ok()?,
    };
    Some((span, after))
}

/// The number in a line that starts with `mark`, and what follows the line.
#[expect(clippy::inline_always, reason = "a call costs as much as the body")]
#[inline(always)]
pub(super) fn number(mark: u8, input: &[u8]) -> Option<(usize, &[u8])> {
    let digit = |byte: &u8| Some(usize::from(byte.wrapping_sub(b'0'))).filter(|it| *it < 10);
    match input {
        [first, ..] if *first != mark => None,
        [_, ones, b'\r', b'\n', after @ ..] => Some((digit(ones)?, after)),
        [_, b'0', ..] => None,
        [_, tens, ones, b'\r', b'\n', after @ ..] => {
            Some((10 * digit(tens)? + digit(ones)?, after))
        }
        [_, hundreds, tens, ones, b'\r', b'\n', after @ ..] => Some((
            100 * digit(hundreds)? + 10 * digit(tens)? + digit(ones)?,
            after,
        )),
        _ => None,
    }
}
