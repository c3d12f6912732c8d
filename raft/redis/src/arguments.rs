//! Reads the arguments of commands, with the errors that Redis gives.

use std::borrow::Cow;
use std::ops::Range;
use std::slice::Iter;
use std::time::Duration;

use bytes::Bytes;

use crate::number::{parse_float, parse_integer};
use crate::{DATABASE_COUNT, Error, Result};

/// Bytes of an argument that an error repeats, as in Redis.
pub(crate) const SHOWN_BYTES_MAX: usize = 128;

/// Whether the argument is `word` in any case.
#[inline]
pub fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// The start of an argument in lower case, for matching against keywords.
pub fn keyword(argument: &[u8]) -> Vec<u8> {
    argument[..argument.len().min(SHOWN_BYTES_MAX)].to_ascii_lowercase()
}

/// The start of an argument, for an error text.
pub fn shown(argument: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&argument[..argument.len().min(SHOWN_BYTES_MAX)])
}

/// The value of an option, or a syntax error.
pub fn next<'a>(rest: &mut impl Iterator<Item = &'a Bytes>) -> Result<&'a Bytes> {
    rest.next().ok_or_else(Error::syntax)
}

/// The next `count` arguments, if there are so many.
pub(crate) fn next_many<'a>(rest: &mut Iter<'a, Bytes>, count: u64) -> Option<&'a [Bytes]> {
    let count = usize::try_from(count).ok()?;
    let (many, after) = rest.as_slice().split_at_checked(count)?;
    *rest = after.iter();
    Some(many)
}

/// An integer whose negation is one too.
pub(crate) fn negatable(argument: &[u8]) -> Result<i64> {
    match integer(argument)? {
        i64::MIN => Err(Error::new(format!(
            "ERR value is out of range, value must between -{0} and {0}",
            i64::MAX
        ))),
        number => Ok(number),
    }
}

/// A signed integer.
pub fn integer(argument: &[u8]) -> Result<i64> {
    parse_integer(argument).ok_or_else(Error::not_integer)
}

/// An integer of at least `least`; anything else is the error `text`.
pub fn at_least(argument: &[u8], least: u64, text: &'static str) -> Result<u64> {
    let number = parse_integer(argument).and_then(|number| u64::try_from(number).ok());
    number
        .filter(|number| *number >= least)
        .ok_or(Error::of(text))
}

/// A count that is not negative.
pub fn count(argument: &[u8]) -> Result<u64> {
    at_least(argument, 0, "ERR value is out of range, must be positive")
}

/// A number that is not NaN.
pub fn float(argument: &[u8]) -> Result<f64> {
    parse_float(argument).ok_or_else(Error::not_float)
}

/// The number of a database.
pub fn database(argument: &[u8]) -> Result<u8> {
    let number = u8::try_from(integer(argument)?).ok();
    number
        .filter(|number| *number < DATABASE_COUNT)
        .ok_or(Error::of("ERR DB index is out of range"))
}

/// The timeout of a blocking command, in seconds. Zero is no timeout.
pub fn timeout(argument: &[u8]) -> Result<Option<Duration>> {
    /// Its end in Unix milliseconds must fit an `i64`.
    const MILLIS_MAX: f64 = 9.223e18;
    let seconds =
        parse_float(argument).ok_or(Error::of("ERR timeout is not a float or out of range"))?;
    match (seconds * 1e3).ceil() {
        millis if millis < 0.0 => Err(Error::of("ERR timeout is negative")),
        millis if millis > MILLIS_MAX => Err(Error::of("ERR timeout is out of range")),
        millis => Ok((millis > 0.0).then(|| Duration::from_secs_f64(millis / 1e3))),
    }
}

/// The indexes from `start` to `stop` inclusive, where negative ones count from the end.
pub(crate) fn index_range(start: i64, stop: i64, length: u64) -> Range<u64> {
    let start = u64::try_from(start).unwrap_or_else(|_| length.saturating_add_signed(start));
    let end = u64::try_from(stop).map_or_else(
        |_| length.saturating_add_signed(stop + 1),
        |stop| length.min(stop + 1),
    );
    if start < end { start..end } else { 0..0 }
}
