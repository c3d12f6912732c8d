//! The decimal digits of a double, by Grisu2 (Loitsch, "Printing floating-point numbers quickly and
//! accurately with integers", 2010).
//!
//! They always read back exactly, but are not always the shortest. Redis prints the same ones.

/// Every eighth power of ten from 10^-348 to 10^340 is enough to scale any double.
const POWERS: [Power; 87] = {
    let mut powers = [Power::new(-348); 87];
    let mut index = 1;
    while index < powers.len() {
        powers[index] = Power::new(powers[index - 1].decimal + 8);
        index += 1;
    }
    powers
};

/// The most fraction bits of the scaled number. Its integer part has at most ten digits.
const FRACTION_BITS_MAX: i32 = 60;

/// `(digits, place)` such that `digits * 10^place` reads as the absolute value of `number`, which is
/// finite and not zero.
pub(super) fn digits(number: f64) -> (u128, i32) {
    const HIDDEN_BIT: u128 = 1 << 52;
    let bits = u128::from(number.abs().to_bits());
    let (mantissa, exponent) = match i32::try_from(bits >> 52).expect("it has 11 bits") {
        0 => (bits, -1074),
        biased => (bits % HIDDEN_BIT + HIDDEN_BIT, biased - 1075),
    };
    let shift = mantissa.leading_zeros() - 64;
    let fraction_bits = |power: &Power| shift.cast_signed() - exponent - power.binary - 64;
    let power = &POWERS[POWERS.partition_point(|power| fraction_bits(power) > FRACTION_BITS_MAX)];
    let scale = |quarters: u128| ((quarters << (shift - 2)) * power.mantissa + (1 << 63)) >> 64;

    // All numbers from `low` to `high` read back as `number`.
    let high = scale(4 * mantissa + 2) - 1;
    let low = scale(4 * mantissa - if mantissa == HIDDEN_BIT { 1 } else { 2 }) + 1;
    let (mut rest, mut width, mut excess) = (high, high - low, high - scale(4 * mantissa));
    let (mut digits, mut place, mut unit) = (0, 9, 1_000_000_000 << fraction_bits(power));
    loop {
        (digits, rest) = (digits * 10 + rest / unit, rest % unit);
        if rest < width + u128::from(place >= 0) {
            break;
        }
        if place > 0 {
            unit /= 10;
        } else {
            (rest, width, excess) = (rest * 10, width * 10, excess * 10);
        }
        place -= 1;
    }
    while rest + unit <= width && excess.abs_diff(rest + unit) < excess.abs_diff(rest) {
        (digits, rest) = (digits - 1, rest + unit);
    }
    (digits, place - power.decimal)
}

/// `10^decimal` as `mantissa * 2^binary`, rounded to 64 bits.
#[derive(Clone, Copy)]
struct Power {
    decimal: i32,
    binary: i32,
    mantissa: u128,
}

impl Power {
    const fn new(decimal: i32) -> Self {
        // With 120 bits, the errors of all steps stay far below the final rounding.
        let (mut mantissa, mut binary, mut reached) = (1_u128 << 119, -119, 0);
        while reached != decimal {
            mantissa = if decimal > 0 {
                (mantissa << 4) * 10
            } else {
                (mantissa << 4) / 10
            };
            let surplus = mantissa.ilog2() - 119;
            mantissa >>= surplus;
            binary += surplus.cast_signed() - 4;
            reached += decimal.signum();
        }
        Self {
            decimal,
            binary: binary + 56,
            mantissa: (mantissa + (1 << 55)) >> 56,
        }
    }
}
