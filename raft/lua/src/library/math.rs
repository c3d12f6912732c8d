//! The `math` library. The `libm` crate gives the same bits on every platform.

use super::Functions;
use crate::{Result, Vm};

const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;
const FUNCTION_STEPS: usize = 4;
/// The parameters of POSIX `lrand48`, so that a seeded script draws the same numbers as in Redis.
const RANDOM_MULTIPLIER: u64 = 0x5_deec_e66d;
const RANDOM_INCREMENT: u64 = 0xb;
const RANDOM_SEED_SUFFIX: u64 = 0x330e;
const RANDOM_MAX: u64 = (1 << 31) - 1;

pub(super) const FUNCTIONS: Functions = &[
    ("abs", |vm| unary(vm, f64::abs)),
    ("acos", |vm| unary(vm, libm::acos)),
    ("asin", |vm| unary(vm, libm::asin)),
    ("atan", |vm| unary(vm, libm::atan)),
    ("ceil", |vm| unary(vm, libm::ceil)),
    ("cos", |vm| unary(vm, libm::cos)),
    ("cosh", |vm| unary(vm, libm::cosh)),
    ("exp", |vm| unary(vm, libm::exp)),
    ("floor", |vm| unary(vm, libm::floor)),
    ("log", |vm| unary(vm, libm::log)),
    ("log10", |vm| unary(vm, libm::log10)),
    ("sin", |vm| unary(vm, libm::sin)),
    ("sinh", |vm| unary(vm, libm::sinh)),
    ("sqrt", |vm| unary(vm, libm::sqrt)),
    ("tan", |vm| unary(vm, libm::tan)),
    ("tanh", |vm| unary(vm, libm::tanh)),
    ("deg", |vm| unary(vm, |angle| angle / RADIANS_PER_DEGREE)),
    ("rad", |vm| unary(vm, |angle| angle * RADIANS_PER_DEGREE)),
    ("atan2", |vm| binary(vm, libm::atan2)),
    ("fmod", |vm| binary(vm, libm::fmod)),
    ("mod", |vm| binary(vm, libm::fmod)),
    ("pow", |vm| binary(vm, libm::pow)),
    ("ldexp", |vm| {
        binary(vm, |number, exponent| libm::ldexp(number, exponent as i32))
    }),
    ("frexp", |vm| {
        let (fraction, exponent) = libm::frexp(vm.number_argument(1)?);
        vm.push_all(&[fraction.into(), f64::from(exponent).into()])
    }),
    ("modf", |vm| {
        let (fraction, whole) = libm::modf(vm.number_argument(1)?);
        vm.push_all(&[whole.into(), fraction.into()])
    }),
    ("max", |vm| extreme(vm, f64::gt)),
    ("min", |vm| extreme(vm, f64::lt)),
    ("random", random),
    ("randomseed", |vm| {
        vm.random = (vm.integer_argument(1)? as u64) << 16 | RANDOM_SEED_SUFFIX;
        Ok(())
    }),
];

fn unary(vm: &mut Vm<'_>, function: fn(f64) -> f64) -> Result {
    vm.charge(FUNCTION_STEPS)?;
    let result = function(vm.number_argument(1)?);
    vm.push(result)
}

fn binary(vm: &mut Vm<'_>, function: fn(f64, f64) -> f64) -> Result {
    vm.charge(2 * FUNCTION_STEPS)?;
    let result = function(vm.number_argument(1)?, vm.number_argument(2)?);
    vm.push(result)
}

fn extreme(vm: &mut Vm<'_>, is_better: fn(&f64, &f64) -> bool) -> Result {
    let mut best = vm.number_argument(1)?;
    for position in 2..=vm.arguments().len() {
        vm.charge(1)?;
        let number = vm.number_argument(position)?;
        if is_better(&number, &best) {
            best = number;
        }
    }
    vm.push(best)
}

fn random(vm: &mut Vm<'_>) -> Result {
    vm.random = vm
        .random
        .wrapping_mul(RANDOM_MULTIPLIER)
        .wrapping_add(RANDOM_INCREMENT);
    let fraction = ((vm.random >> 17 & RANDOM_MAX) % RANDOM_MAX) as f64 / RANDOM_MAX as f64;
    let count = vm.arguments().len();
    let low = match count {
        0 => return vm.push(fraction),
        1 => 1,
        2 => vm.integer_argument(1)?,
        _ => return Err(vm.error("wrong number of arguments")),
    };
    let high = vm.integer_argument(count)?;
    vm.require(low <= high, count, "interval is empty")?;
    vm.push(libm::floor(fraction * (high - low + 1) as f64) + low as f64)
}
