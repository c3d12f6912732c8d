//! Numbers as Redis reads and writes them, independent of the platform.

pub(crate) mod long_double;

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
    let text = str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if let Some(digits) = unsigned
        .strip_prefix("0x")
        .or_else(|| unsigned.strip_prefix("0X"))
    {
        let number = digits.chars().try_fold(0.0, |sum, digit| {
            Some(sum * 16.0 + f64::from(digit.to_digit(16)?))
        })?;
        let sign = if text.starts_with('-') { -1.0 } else { 1.0 };
        return (!digits.is_empty() && number.is_finite()).then_some(sign * number);
    }
    let number: f64 = text.parse().ok()?;
    let mut mantissa = text.bytes().take_while(|byte| !byte.is_ascii_alphabetic());
    let is_out_of_range =
        (number.is_infinite() || number == 0.0) && mantissa.any(|byte| matches!(byte, b'1'..=b'9'));
    (!number.is_nan() && !is_out_of_range).then_some(number)
}

/// The shortest text that reads back as `number`, with the notation that Redis 7.2 chooses.
pub(crate) fn format_float(number: f64) -> String {
    /// 2^62: integers up to this are written with all digits.
    const INTEGER_MAX: f64 = 4_611_686_018_427_387_904.0;
    if !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    if number.fract() == 0.0 && number.abs() <= INTEGER_MAX {
        return format!("{number:.0}");
    }
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific
        .split_once('e')
        .expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("an exponent is a number");
    let digits: i32 = mantissa
        .bytes()
        .map(|byte| i32::from(byte.is_ascii_digit()))
        .sum();
    let last_place = exponent + 1 - digits;
    if (-6..8).contains(&last_place) || exponent.abs() < 4 {
        number.to_string()
    } else {
        format!("{mantissa}e{exponent:+}")
    }
}
