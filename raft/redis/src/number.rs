//! Numbers as Redis reads and writes them, independent of the platform.

mod grisu;
pub(crate) mod long_double;

/// A double holds each integer of so many digits.
const EXACT_DIGITS_MAX: usize = 15;

/// An integer without plus sign, leading zero or surrounding text.
pub(crate) fn parse_integer(text: &[u8]) -> Option<i64> {
    match text {
        b"0" => Some(0),
        [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] if text.len() <= 20 => {
            str::from_utf8(text).ok()?.parse().ok()
        }
        _ => None,
    }
}

/// A decimal or hexadecimal number, or infinity. NaN, overflow and underflow to zero are refused.
pub(crate) fn parse_float(text: &[u8]) -> Option<f64> {
    // Most scores are counts or times.
    if (1..=EXACT_DIGITS_MAX).contains(&text.len()) && text.iter().all(u8::is_ascii_digit) {
        return Some(
            text.iter()
                .fold(0.0, |sum, digit| sum * 10.0 + f64::from(digit - b'0')),
        );
    }
    let (number, has_nonzero_digit) = read_float(str::from_utf8(text).ok()?)?;
    let is_out_of_range = has_nonzero_digit && (number.is_infinite() || number == 0.0);
    (!is_out_of_range).then_some(number)
}

/// Like `parse_float`, but allows overflow, underflow and leading spaces. An empty text is zero.
pub(crate) fn parse_float_lenient(text: &[u8]) -> Option<f64> {
    if text.is_empty() {
        return Some(0.0);
    }
    Some(read_float(str::from_utf8(text.trim_ascii_start()).ok()?)?.0)
}

/// A text that reads back as `number`, with the digits and notation that Redis 7.2 chooses.
pub(crate) fn format_float(number: f64) -> String {
    /// 2^62: integers up to this are written with all digits.
    const INTEGER_MAX: f64 = 4_611_686_018_427_387_904.0;
    if !number.is_finite() || number == 0.0 {
        return number.to_string().to_lowercase();
    }
    if number.fract() == 0.0 && number.abs() <= INTEGER_MAX {
        #[expect(clippy::cast_possible_truncation, reason = "it is an integer in range")]
        return (number as i64).to_string();
    }
    let sign = if number < 0.0 { "-" } else { "" };
    let (digits, place) = grisu::digits(number);
    let with_point = |decimals: u32| {
        let (unit, width) = (10_u128.pow(decimals), decimals as usize);
        format!("{sign}{}.{:0width$}", digits / unit, digits % unit)
    };
    let exponent = place + digits.ilog10().cast_signed();
    match place {
        0..8 => format!("{sign}{}", digits * 10_u128.pow(place.unsigned_abs())),
        ..0 if place > -7 || exponent.abs() < 4 => with_point(place.unsigned_abs()),
        _ if digits < 10 => format!("{sign}{digits}e{exponent:+}"),
        _ => format!("{}e{exponent:+}", with_point(digits.ilog10())),
    }
}

/// A number that is not NaN, and whether its mantissa has a digit other than 0.
fn read_float(text: &str) -> Option<(f64, bool)> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if let Some(("0x" | "0X", digits)) = unsigned.split_at_checked(2) {
        let (number, has_nonzero_digit) = read_hexadecimal(digits)?;
        let is_negative = text.starts_with('-');
        let number = if is_negative { -number } else { number };
        return Some((number, has_nonzero_digit));
    }
    let number: f64 = text.parse().ok()?;
    let mut mantissa = text.bytes().take_while(|byte| !byte.is_ascii_alphabetic());
    (!number.is_nan()).then(|| (number, mantissa.any(|byte| matches!(byte, b'1'..=b'9'))))
}

/// Like `read_float`, for what follows `0x`, such as `1.8p3`.
#[expect(
    clippy::cast_precision_loss,
    reason = "the conversion rounds the mantissa"
)]
fn read_hexadecimal(text: &str) -> Option<(f64, bool)> {
    let (digits, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction_bits = i32::try_from(fraction.len()).ok()?.checked_mul(4)?;
    let mut exponent = exponent.parse::<i32>().ok()?.saturating_sub(fraction_bits);
    let mut mantissa = 0_u64;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if let Some(shifted) = mantissa.checked_mul(16) {
            mantissa = shifted + digit;
        } else {
            // Digits that do not fit only decide a tie.
            mantissa |= u64::from(digit != 0);
            exponent = exponent.saturating_add(4);
        }
    }
    (whole.len() + fraction.len() > 0)
        .then(|| (libm::scalbn(mantissa as f64, exponent), mantissa != 0))
}
