//! The `bit` library: operations on 32 bits, with signed results.

use super::Functions;
use crate::{Result, Vm, number};

/// 2^52 + 2^51. Adding it rounds a number and leaves the integer in the low bits of the double.
const ROUNDING_BIAS: f64 = 6_755_399_441_055_744.0;

pub(super) const FUNCTIONS: Functions = &[
    ("tobit", |vm| map(vm, |bits| bits)),
    ("bnot", |vm| map(vm, |bits| !bits)),
    ("bswap", |vm| map(vm, u32::swap_bytes)),
    ("band", |vm| fold(vm, |left, right| left & right)),
    ("bor", |vm| fold(vm, |left, right| left | right)),
    ("bxor", |vm| fold(vm, |left, right| left ^ right)),
    ("lshift", |vm| shift(vm, u32::wrapping_shl)),
    ("rshift", |vm| shift(vm, u32::wrapping_shr)),
    ("arshift", |vm| {
        shift(vm, |bits, count| (bits as i32).wrapping_shr(count) as u32)
    }),
    ("rol", |vm| shift(vm, u32::rotate_left)),
    ("ror", |vm| shift(vm, u32::rotate_right)),
    ("tohex", to_hex),
];

fn bits(vm: &mut Vm<'_>, position: usize) -> Result<u32> {
    vm.charge(1)?;
    Ok(number::double_bits(vm.number_argument(position)? + ROUNDING_BIAS) as u32)
}

fn map(vm: &mut Vm<'_>, operation: fn(u32) -> u32) -> Result {
    let result = operation(bits(vm, 1)?);
    vm.push(f64::from(result as i32))
}

fn shift(vm: &mut Vm<'_>, operation: fn(u32, u32) -> u32) -> Result {
    let result = operation(bits(vm, 1)?, bits(vm, 2)?);
    vm.push(f64::from(result as i32))
}

fn fold(vm: &mut Vm<'_>, operation: fn(u32, u32) -> u32) -> Result {
    let mut result = bits(vm, 1)?;
    for position in (2..=vm.arguments().len()).rev() {
        result = operation(result, bits(vm, position)?);
    }
    vm.push(f64::from(result as i32))
}

fn to_hex(vm: &mut Vm<'_>) -> Result {
    let value = bits(vm, 1)?;
    let width = if vm.arguments().len() < 2 {
        8
    } else {
        bits(vm, 2)? as i32
    };
    let digits = if width < 0 {
        format!("{value:08X}")
    } else {
        format!("{value:08x}")
    };
    vm.push_string(&digits[8 - width.unsigned_abs().min(8) as usize..])
}
