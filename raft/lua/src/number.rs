//! Numbers to and from text, in the forms of the C library but without it.
//!
//! Processors disagree on the sign and payload of a NaN, so nothing here reveals them.

use crate::Text;

/// The significant digits of `tostring`.
pub(crate) const DIGITS: usize = 14;
/// The steps for formatting a number that is not a small integer.
pub(crate) const FRACTION_STEPS: usize = 60;

/// The numbers without digits. A longer word comes before its prefix.
const WORDS: [(&str, f64); 3] = [
    ("infinity", f64::INFINITY),
    ("inf", f64::INFINITY),
    ("nan", f64::NAN),
];

/// Drops the fraction. NaN and numbers out of range give `i64::MIN`, as Redis does on x86-64.
pub fn truncate(number: f64) -> i64 {
    if number.abs() < i64::MAX as f64 {
        number as i64
    } else {
        i64::MIN
    }
}

/// The two's complement of a negative number, or the unsigned value. Overflow gives 0.
pub(crate) fn to_unsigned(number: f64) -> u64 {
    if number < 0.0 {
        truncate(number) as u64
    } else if number < u64::MAX as f64 {
        number as u64
    } else {
        0
    }
}

pub(crate) fn double_bits(number: f64) -> u64 {
    if number.is_nan() {
        0x7ff8 << 48
    } else {
        number.to_bits()
    }
}

pub(crate) fn float_bits(number: f64) -> u32 {
    if number.is_nan() {
        0x7fc0 << 16
    } else {
        (number as f32).to_bits()
    }
}

/// Reads up to 8 bytes, the most significant first. Of more bytes, the last 8 count.
pub(crate) fn big_endian(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |bits, byte| bits << 8 | u64::from(*byte))
}

/// Interprets the lowest `size` bytes as a signed integer.
pub(crate) fn sign_extend(bits: u64, size: usize) -> i64 {
    let unused = 64 - 8 * size.clamp(1, 8);
    (bits << unused) as i64 >> unused
}

pub(crate) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

pub(crate) fn trim(text: &[u8]) -> &[u8] {
    let text = &text[text.iter().take_while(|byte| is_space(**byte)).count()..];
    let trailing = text.iter().rev().take_while(|byte| is_space(**byte));
    &text[..text.len() - trailing.count()]
}

/// Splits off a sign, and returns whether it is a minus.
pub(crate) fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [sign @ (b'-' | b'+'), rest @ ..] => (*sign == b'-', rest),
        _ => (false, text),
    }
}

/// Parses a number that may be surrounded by white space.
pub(crate) fn parse(text: &[u8]) -> Option<f64> {
    let text = trim(text.split(|byte| *byte == 0).next()?);
    parse_prefix(text).and_then(|(number, length)| (length == text.len()).then_some(number))
}

/// Parses the longest prefix that is a number, like `strtod`, and returns its length too.
pub(crate) fn parse_prefix(text: &[u8]) -> Option<(f64, usize)> {
    let (negative, rest) = split_sign(text);
    let (number, length) = hexadecimal(rest).or_else(|| decimal(rest)).or_else(|| {
        WORDS.into_iter().find_map(|(word, number)| {
            let start = rest.get(..word.len())?;
            start
                .eq_ignore_ascii_case(word.as_bytes())
                .then_some((number, word.len()))
        })
    })?;
    let number = if negative { -number } else { number };
    Some((number, text.len() - rest.len() + length))
}

/// The steps for having parsed `length` bytes. Rounding a mantissa beyond 64 bits can take time in
/// proportion to the exponent.
pub(crate) fn parse_steps(length: usize, number: Option<f64>) -> usize {
    let exponent = |number| (double_bits(number) >> 52 & 0x7ff).abs_diff(1023) as usize;
    length + number.filter(|_| length > 19).map_or(0, exponent)
}

/// Finds the ends of the mantissa and of the exponent that `marker` introduces.
fn scan(text: &[u8], radix: u32, marker: u8) -> Option<(usize, usize)> {
    let digits = |text: &[u8], radix| {
        text.iter()
            .take_while(|byte| char::from(**byte).is_digit(radix))
            .count()
    };
    let mut count = digits(text, radix);
    let mut mantissa = count;
    if text.get(count) == Some(&b'.') {
        count += digits(&text[count + 1..], radix);
        mantissa = count + 1;
    }
    let mut end = mantissa;
    if text.get(mantissa).map(u8::to_ascii_lowercase) == Some(marker) {
        let (_, rest) = split_sign(&text[mantissa + 1..]);
        if let length @ 1.. = digits(rest, 10) {
            end = text.len() - rest.len() + length;
        }
    }
    (count > 0).then_some((mantissa, end))
}

fn decimal(text: &[u8]) -> Option<(f64, usize)> {
    let (_, end) = scan(text, 10, b'e')?;
    Some((str::from_utf8(&text[..end]).ok()?.parse().ok()?, end))
}

fn hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let [b'0', b'x' | b'X', text @ ..] = text else {
        return None;
    };
    let (mantissa, end) = scan(text, 16, b'p')?;
    let mut exponent: f64 = match text.get(mantissa + 1..end) {
        Some(digits) => str::from_utf8(digits).ok()?.parse().ok()?,
        None => 0.0,
    };
    let (mut bits, mut fraction) = (0_u64, false);
    for byte in &text[..mantissa] {
        let Some(digit) = char::from(*byte).to_digit(16) else {
            fraction = true;
            continue;
        };
        if bits >> 60 == 0 {
            bits = bits << 4 | u64::from(digit);
        } else {
            // Further digits can only decide the rounding.
            bits |= u64::from(digit != 0);
            exponent += 4.0;
        }
        if fraction {
            exponent -= 4.0;
        }
    }
    Some((libm::scalbn(bits as f64, exponent as i32), end + 2))
}

fn small_integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    (number.abs() < 1e14 && (integer as f64).to_bits() == number.to_bits()).then_some(integer)
}

/// The steps that [`to_text`] costs.
pub(crate) fn text_steps(number: f64) -> usize {
    if small_integer(number).is_some() {
        4
    } else {
        FRACTION_STEPS
    }
}

/// Formats like `%.14g`.
pub(crate) fn to_text(number: f64) -> Text {
    let Some(integer) = small_integer(number) else {
        return general(number, DIGITS, false).into();
    };
    let mut digits = [b'-'; DIGITS + 1];
    let (mut start, mut rest) = (digits.len(), integer.unsigned_abs());
    loop {
        start -= 1;
        digits[start] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            return digits[start - usize::from(integer < 0)..].into();
        }
    }
}

/// Formats like `%f`.
pub(crate) fn fixed(number: f64, precision: usize) -> String {
    if number.is_nan() {
        "nan".into()
    } else {
        format!("{number:.precision$}")
    }
}

/// Formats like `%e`.
pub(crate) fn scientific(number: f64, precision: usize) -> String {
    match split_exponent(number, precision) {
        Some((mantissa, exponent)) => format!("{mantissa}e{exponent:+03}"),
        None => fixed(number, 0),
    }
}

/// Formats like `%g`.
pub(crate) fn general(number: f64, digits: usize, keep_zeros: bool) -> String {
    let precision = digits.saturating_sub(1);
    let Some((mantissa, exponent)) = split_exponent(number, precision) else {
        return fixed(number, 0);
    };
    let shorten = |mut text: String| {
        if !keep_zeros && text.contains('.') {
            text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
        }
        text
    };
    if (-4..=precision as i32).contains(&exponent) {
        shorten(fixed(number, (precision as i32 - exponent) as usize))
    } else {
        format!("{}e{exponent:+03}", shorten(mantissa))
    }
}

/// Returns `None` for a number that is not finite.
fn split_exponent(number: f64, precision: usize) -> Option<(String, i32)> {
    let mut text = format!("{number:.precision$e}");
    let marker = text.find('e')?;
    let exponent = text[marker + 1..].parse().ok()?;
    text.truncate(marker);
    Some((text, exponent))
}
