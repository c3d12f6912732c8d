//! Durations and sizes as people write them: `250ms`, `1h30m`, `10min`; `512`, `8MiB`, `2gb`, `1.5Gi`.

use std::time::Duration;

/// Why a quantity could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    /// There is no number in front, or one with a comma.
    #[error("'{0}' does not start with a number such as 2 or 1.5")]
    Number(String),
    /// The unit is missing or unknown.
    #[error("'{text}' {}: {units}", unit_problem(text))]
    Unit {
        /// The input.
        text: String,
        /// The accepted units.
        units: &'static str,
    },
    /// The value overflows.
    #[error("'{0}' is too large")]
    TooLarge(String),
}

fn unit_problem(text: &str) -> &'static str {
    if text
        .trim_end()
        .ends_with(|last: char| last.is_ascii_digit())
    {
        "needs a unit"
    } else {
        "has an unknown unit; use"
    }
}

/// Later digits of a fraction do not count. They are worth less than a byte of a tebibyte.
const FRACTION_DIGITS_MAX: usize = 15;

/// Reads a duration: numbers with the units `us`, `ms`, `s`, `m`, `h`, `d` or `w`, or their words.
pub fn parse_duration(text: &str) -> Result<Duration, QuantityError> {
    const SECOND: u64 = 1_000_000;
    let (mut rest, mut microseconds) = (text.trim(), 0_u64);
    loop {
        let term = Term::take(&mut rest, text)?;
        // A capital `M` may mean months.
        let each = match term.unit {
            "us" | "\u{b5}s" | "\u{3bc}s" => 1,
            "ms" => 1_000,
            "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
            "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
            "h" | "hr" | "hrs" | "hour" | "hours" => 3_600 * SECOND,
            "d" | "day" | "days" => 86_400 * SECOND,
            "w" | "week" | "weeks" => 604_800 * SECOND,
            _ => return Err(unit_error(text, "us, ms, s, m, h, d or w, as in 1h30m")),
        };
        let sum = term
            .times(each)
            .and_then(|own| own.checked_add(microseconds));
        microseconds = sum.ok_or_else(|| QuantityError::TooLarge(text.to_owned()))?;
        if rest.is_empty() {
            return Ok(Duration::from_micros(microseconds));
        }
    }
}

/// Reads a size in bytes, with a unit in any case. As in Redis and Kubernetes, `k`, `m`, `g` and `t`
/// are powers of 1,000. With `b`, `i` or `iB` behind them, they are powers of 1,024.
pub fn parse_bytes(text: &str) -> Result<u64, QuantityError> {
    let mut rest = text.trim();
    let term = Term::take(&mut rest, text)?;
    let each = bytes_of(&term.unit.to_ascii_lowercase()).filter(|_| rest.is_empty());
    let each = each.ok_or_else(|| unit_error(text, "KiB, MiB, GiB, TiB or none for bytes"))?;
    term.times(each)
        .ok_or_else(|| QuantityError::TooLarge(text.to_owned()))
}

fn bytes_of(unit: &str) -> Option<u64> {
    if matches!(unit, "" | "b") {
        return Some(1);
    }
    let mut prefixes = ['k', 'm', 'g', 't'].into_iter().zip(1..);
    prefixes.find_map(|(prefix, power)| match unit.strip_prefix(prefix)? {
        "" => Some(1_000_u64.pow(power)),
        "b" | "i" | "ib" => Some(1_024_u64.pow(power)),
        _ => None,
    })
}

fn unit_error(text: &str, units: &'static str) -> QuantityError {
    let text = text.to_owned();
    QuantityError::Unit { text, units }
}

/// A decimal number with its unit.
struct Term<'a> {
    whole: &'a str,
    fraction: &'a str,
    unit: &'a str,
}

impl<'a> Term<'a> {
    /// Removes one from the start of `rest`, which is the end of `text`.
    fn take(rest: &mut &'a str, text: &str) -> Result<Self, QuantityError> {
        let is_digit = |letter: char| letter.is_ascii_digit();
        let whole = take_while(rest, is_digit);
        let points = take_while(rest, |letter| letter == '.');
        let fraction = take_while(rest, is_digit);
        let has_fraction = !fraction.is_empty();
        if whole.is_empty()
            || points.len() != usize::from(has_fraction)
            || rest.starts_with(['.', ','])
        {
            return Err(QuantityError::Number(text.to_owned()));
        }
        take_while(rest, char::is_whitespace);
        let unit = take_while(rest, |letter| !is_digit(letter) && !letter.is_whitespace());
        take_while(rest, char::is_whitespace);
        Ok(Self {
            whole,
            fraction: &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)],
            unit,
        })
    }

    /// Rounds down. `None` if the product overflows.
    fn times(&self, each: u64) -> Option<u64> {
        let digits: u128 = [self.whole, self.fraction].concat().parse().ok()?;
        let scale = 10_u128.pow(u32::try_from(self.fraction.len()).ok()?);
        u64::try_from(digits.checked_mul(each.into())? / scale).ok()
    }
}

fn take_while<'a>(rest: &mut &'a str, fits: impl Fn(char) -> bool) -> &'a str {
    let taken;
    (taken, *rest) = rest.split_at(rest.find(|letter| !fits(letter)).unwrap_or(rest.len()));
    taken
}

#[cfg(test)]
mod tests;
