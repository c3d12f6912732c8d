//! The `string` library. Letters and their order are those of ASCII.

use super::{Functions, format, search};
use crate::{Result, Vm, truncate};

pub(super) const FUNCTIONS: Functions = &[
    ("byte", byte),
    ("char", from_codes),
    // Redis loads no binary chunk, so only the signature that makes `loadstring` fail matters.
    ("dump", |vm| {
        vm.function_argument(1)
            .and_then(|_| vm.push_string("\x1bLua"))
    }),
    ("find", search::find),
    ("format", format::format),
    ("gfind", search::gmatch),
    ("gmatch", search::gmatch),
    ("gsub", search::gsub),
    ("len", |vm| {
        vm.text_argument(1).and_then(|text| vm.push(text.len()))
    }),
    ("lower", |vm| map(vm, <[u8]>::make_ascii_lowercase)),
    ("match", search::first_match),
    ("rep", repeat),
    ("reverse", |vm| map(vm, <[u8]>::reverse)),
    ("sub", substring),
    ("upper", |vm| map(vm, <[u8]>::make_ascii_uppercase)),
];

/// Reads an index from 1 into `text`. A negative one counts from the end. It may be out of range.
pub(super) fn index_argument(
    vm: &mut Vm<'_>,
    position: usize,
    default: i64,
    text: &[u8],
) -> Result<usize> {
    let index = vm
        .optional(position, Vm::number_argument)?
        .map_or(default, truncate);
    let end = text.len() as i64 + 1;
    Ok(if index < 0 { index + end } else { index }.clamp(0, end) as usize)
}

fn slice(text: &[u8], first: usize, last: usize) -> &[u8] {
    text.get(first.saturating_sub(1)..last.min(text.len()))
        .unwrap_or_default()
}

fn substring(vm: &mut Vm<'_>) -> Result {
    let text = vm.text_argument(1)?;
    vm.number_argument(2)?;
    let first = index_argument(vm, 2, 1, &text)?;
    let last = index_argument(vm, 3, -1, &text)?;
    vm.push_string(slice(&text, first, last))
}

fn byte(vm: &mut Vm<'_>) -> Result {
    let text = vm.text_argument(1)?;
    let first = index_argument(vm, 2, 1, &text)?;
    let bytes = slice(&text, first, index_argument(vm, 3, first as i64, &text)?);
    if !vm.can_push(bytes.len()) {
        return Err(vm.error("stack overflow (string slice too long)"));
    }
    bytes.iter().try_for_each(|byte| vm.push(f64::from(*byte)))
}

fn from_codes(vm: &mut Vm<'_>) -> Result {
    let mut text = Vec::new();
    for position in 1..=vm.arguments().len() {
        let code = vm.integer_argument(position)?;
        vm.require((0..=255).contains(&code), position, "invalid value")?;
        vm.append(&mut text, &[code as u8])?;
    }
    vm.push_string(text)
}

fn map(vm: &mut Vm<'_>, change: fn(&mut [u8])) -> Result {
    let mut text = vm.text_argument(1)?.to_vec();
    vm.charge(2 + text.len() / 16)?;
    change(&mut text);
    vm.push_string(text)
}

fn repeat(vm: &mut Vm<'_>) -> Result {
    let text = vm.text_argument(1)?;
    let count = vm.integer_argument(2)?.max(0) as usize;
    vm.heap.meter.admit(text.len().saturating_mul(count))?;
    vm.push_string(text.repeat(count))
}
