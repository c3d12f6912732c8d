//! The x87 80-bit floating-point numbers in which Redis computes INCRBYFLOAT and the like.
//!
//! Each step is computed exactly with integers and then rounded to the nearest, ties to even.

use std::cmp::Ordering;
use std::ops::Neg;

use bytes::Bytes;
use num_bigint::{BigInt, BigUint, Sign};

use crate::{Context, Error, Result};

const MANTISSA_BITS: i64 = 64;
/// Two to this power is the smallest subnormal number.
const EXPONENT_MIN: i64 = -16_445;
/// Two to this power is above all finite numbers.
const EXPONENT_END: i64 = 16_384;
/// Redis refuses a longer text.
const TEXT_BYTES_MAX: usize = 5_119;
/// With a larger decimal exponent, no mantissa that fits the text is in range.
const DECIMAL_EXPONENT_MAX: u32 = 10_100;
/// Redis prints this many decimal places.
const PLACES: u32 = 17;
/// The work of a conversion, and of each digit or place of the exponent in it.
const CONVERSION_WORK: u64 = 256;
const DIGIT_WORK: u64 = 32;

const NOT_FINITE: Error = Error::of("ERR increment would produce NaN or Infinity");

/// A number that is not NaN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LongDouble {
    /// A mantissa and the power of two that multiplies it.
    Finite(BigInt, i64),
    Infinite(Sign),
}

impl LongDouble {
    /// Reads a number as `strtold` does. NaN, spaces, overflow and underflow to zero give `None`.
    pub(crate) fn parse(context: &Context<'_>, text: &[u8]) -> Result<Option<Self>> {
        if text.len() > TEXT_BYTES_MAX {
            return Ok(None);
        }
        context.charge(CONVERSION_WORK + DIGIT_WORK * text.len() as u64)?;
        let text = text.to_ascii_lowercase();
        let (sign, text) = split_sign(&text);
        let (radix, text) = match text {
            b"inf" | b"infinity" => return Ok(Some(Self::Infinite(sign))),
            [b'0', b'x', rest @ ..] => (16, rest),
            _ => (10, text),
        };
        let Some((mut mantissa, mut exponent)) = split_number(text, radix) else {
            return Ok(None);
        };
        if mantissa == BigUint::ZERO {
            return Ok(Some(Self::Finite(BigInt::ZERO, 0)));
        }
        if radix == 10 {
            let Ok(places @ ..=DECIMAL_EXPONENT_MAX) = u32::try_from(exponent.abs()) else {
                return Ok(None);
            };
            context.charge(DIGIT_WORK * u64::from(places))?;
            let power = BigUint::from(5_u8).pow(places);
            if exponent >= 0 {
                mantissa *= power;
            } else {
                // The quotient has two bits to spare. The last records whether it is inexact.
                let shift = power.bits().cast_signed() + MANTISSA_BITS + 2;
                let scaled = mantissa << shift;
                mantissa = &scaled / &power;
                if &mantissa * power != scaled {
                    mantissa.set_bit(0, true);
                }
                exponent -= shift;
            }
        }
        Ok(rounded(mantissa, exponent)
            .filter(|(mantissa, _)| *mantissa != BigUint::ZERO)
            .map(|(mantissa, exponent)| {
                Self::Finite(BigInt::from_biguint(sign, mantissa), exponent)
            }))
    }

    /// The largest finite number.
    pub(crate) fn largest() -> Self {
        Self::Finite(u64::MAX.into(), EXPONENT_END - MANTISSA_BITS)
    }

    pub(crate) fn is_finite(&self) -> bool {
        matches!(self, Self::Finite(..))
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        let side = |number: &Self| match number {
            Self::Finite(..) => Sign::NoSign,
            Self::Infinite(sign) => *sign,
        };
        match self.aligned(other) {
            Some((left, right, _)) => left.cmp(&right),
            None => side(self).cmp(&side(other)),
        }
    }

    /// The rounded sum, if it is finite.
    pub(crate) fn sum(&self, context: &Context<'_>, other: &Self) -> Result<Option<Self>> {
        let Some((left, right, exponent)) = self.aligned(other) else {
            return Ok(None);
        };
        let (sign, mantissa) = (left + right).into_parts();
        context.charge(CONVERSION_WORK + mantissa.bits())?;
        let signed =
            |(mantissa, exponent)| Self::Finite(BigInt::from_biguint(sign, mantissa), exponent);
        Ok(rounded(mantissa, exponent).map(signed))
    }

    /// The `text` of the `sum`.
    pub(crate) fn sum_text(&self, context: &Context<'_>, other: &Self) -> Result<Bytes> {
        self.sum(context, other)?.ok_or(NOT_FINITE)?.text(context)
    }

    /// As `%.17Lf` prints it, without trailing zeros. An error reply if it is not finite.
    pub(crate) fn text(&self, context: &Context<'_>) -> Result<Bytes> {
        let Self::Finite(mantissa, exponent) = self else {
            return Err(NOT_FINITE);
        };
        let scaled = shifted_right(mantissa.magnitude() * 10_u64.pow(PLACES), -exponent);
        context.charge(DIGIT_WORK * scaled.bits() / 3)?;
        let sign = if mantissa.sign() == Sign::Minus && scaled != BigUint::ZERO {
            "-"
        } else {
            ""
        };
        let mut text = format!("{sign}{scaled:0width$}", width = PLACES as usize + 1);
        text.insert(text.len() - PLACES as usize, '.');
        text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
        Ok(text.into())
    }

    /// The mantissas of two finite numbers for a common exponent, and that exponent.
    fn aligned(&self, other: &Self) -> Option<(BigInt, BigInt, i64)> {
        let (Self::Finite(left, left_exponent), Self::Finite(right, right_exponent)) =
            (self, other)
        else {
            return None;
        };
        let exponent = *left_exponent.min(right_exponent);
        Some((
            left << (left_exponent - exponent),
            right << (right_exponent - exponent),
            exponent,
        ))
    }
}

impl Neg for LongDouble {
    type Output = Self;

    fn neg(self) -> Self {
        match self {
            Self::Finite(mantissa, exponent) => Self::Finite(-mantissa, exponent),
            Self::Infinite(sign) => Self::Infinite(-sign),
        }
    }
}

fn split_sign(text: &[u8]) -> (Sign, &[u8]) {
    match text {
        [b'-', rest @ ..] => (Sign::Minus, rest),
        [b'+', rest @ ..] | rest => (Sign::Plus, rest),
    }
}

/// The digits as an integer, and its exponent: of ten for radix 10, of two for radix 16.
fn split_number(text: &[u8], radix: u32) -> Option<(BigUint, i64)> {
    let (mark, place) = if radix == 16 { (b'p', 4) } else { (b'e', 1) };
    let mut parts = text.splitn(2, |byte| *byte == mark);
    let mut halves = parts.next()?.splitn(2, |byte| *byte == b'.');
    let (whole, fraction) = (halves.next()?, halves.next().unwrap_or_default());
    let digits = [whole, fraction].concat();
    let (sign, exponent) = split_sign(parts.next().unwrap_or(b"0"));
    if exponent.is_empty() || !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    let exponent = i64::from(exponent.iter().try_fold(0_u32, |sum, digit| {
        let digit = char::from(*digit).to_digit(10)?;
        Some(sum.saturating_mul(10).saturating_add(digit))
    })?);
    let exponent = if sign == Sign::Minus {
        -exponent
    } else {
        exponent
    };
    Some((
        BigUint::parse_bytes(&digits, radix)?,
        exponent - place * i64::try_from(fraction.len()).ok()?,
    ))
}

/// The nearest number of the format; `None` on overflow.
fn rounded(mantissa: BigUint, exponent: i64) -> Option<(BigUint, i64)> {
    let excess = (mantissa.bits().cast_signed() - MANTISSA_BITS)
        .max(EXPONENT_MIN - exponent)
        .max(0);
    let (mantissa, exponent) = (shifted_right(mantissa, excess), exponent + excess);
    (mantissa.bits().cast_signed() + exponent <= EXPONENT_END).then_some((mantissa, exponent))
}

/// Divides by a power of two, with rounding.
fn shifted_right(number: BigUint, bits: i64) -> BigUint {
    let Ok(half) = u64::try_from(bits - 1) else {
        return number << -bits;
    };
    let rounds_up =
        number.bit(half) && (number.bit(half + 1) || number.trailing_zeros() != Some(half));
    (number >> bits) + u8::from(rounds_up)
}
