//! The global functions.

use super::Functions;
use crate::{Error, Result, Value, Vm, compile, number};

/// Compiling dense code takes about this many steps per byte.
const COMPILE_STEPS_PER_BYTE: usize = 16;
const COMPILE_STEPS: usize = 100;

pub(super) const FUNCTIONS: Functions = &[
    ("assert", assert),
    ("collectgarbage", collect_garbage),
    ("error", error),
    ("gcinfo", |vm| vm.push(vm.heap.meter.bytes() / 1024)),
    ("getmetatable", get_metatable),
    ("load", load),
    ("loadstring", load_string),
    ("next", next),
    ("pcall", pcall),
    ("rawequal", |vm| {
        let (left, right) = (vm.any_argument(1)?, vm.any_argument(2)?);
        vm.push(vm.heap.equal(left, right))
    }),
    ("rawget", |vm| {
        let (table, key) = (vm.table_argument(1)?, vm.any_argument(2)?);
        vm.push(vm.get(table, key))
    }),
    ("rawset", |vm| {
        let table = vm.table_argument(1)?;
        let (key, value) = (vm.any_argument(2)?, vm.any_argument(3)?);
        vm.set(table, key, value)?;
        vm.push(Value::Table(table))
    }),
    ("select", select),
    ("setmetatable", set_metatable),
    ("tonumber", to_number),
    ("tostring", |vm| {
        let value = vm.any_argument(1)?;
        let text = vm.display(value)?;
        vm.push(text)
    }),
    ("type", |vm| {
        let value = vm.any_argument(1)?;
        vm.push_string(value.type_name())
    }),
    ("unpack", unpack),
    ("xpcall", xpcall),
];

pub(super) fn install_iterators(vm: &mut Vm<'_>) -> Result {
    let pairs = [vm.native(next, &[])?, Value::Nil];
    let ipairs = [vm.native(next_element, &[])?, Value::Number(0.0)];
    for (name, state) in [("pairs", pairs), ("ipairs", ipairs)] {
        let function = vm.native(start_iteration, &state)?;
        vm.set_field(vm.globals(), name, function)?;
    }
    Ok(())
}

fn start_iteration(vm: &mut Vm<'_>) -> Result {
    let table = Value::Table(vm.table_argument(1)?);
    let results = [vm.state()[0], table, vm.state()[1]];
    vm.push_all(&results)
}

fn next(vm: &mut Vm<'_>) -> Result {
    let table = vm.table_argument(1)?;
    let Some(mut cursor) = vm.heap.cursor_after(table, vm.argument(2)) else {
        return Err(vm.error_at(0, b"invalid key to 'next'"));
    };
    match vm.next(table, &mut cursor) {
        Some((key, value)) => vm.push_all(&[key, value]),
        None => vm.push(Value::Nil),
    }
}

fn next_element(vm: &mut Vm<'_>) -> Result {
    let (index, table) = (vm.integer_argument(2)? + 1, vm.table_argument(1)?);
    match vm.get(table, index) {
        Value::Nil => Ok(()),
        value => vm.push_all(&[index.into(), value]),
    }
}

fn assert(vm: &mut Vm<'_>) -> Result {
    if vm.any_argument(1)?.is_true() {
        return vm.push_arguments(1);
    }
    let message = vm.optional(2, Vm::text_argument)?;
    Err(vm.error(message.as_deref().unwrap_or(b"assertion failed!")))
}

fn error(vm: &mut Vm<'_>) -> Result {
    let level = vm.integer_or(2, 1)?;
    Err(match vm.to_text(vm.argument(1)) {
        Some(message) if level > 0 => vm.error_at(level as usize, &message),
        _ => Error::Raised(vm.argument(1)),
    })
}

/// As in Redis, an error that is a table with a field `err` is returned as that field.
fn pcall(vm: &mut Vm<'_>) -> Result {
    vm.any_argument(1)?;
    let status = vm.thread.stack.len();
    vm.push(true)?;
    vm.push_arguments(1)?;
    let Some(error) = vm.call_protected(status + 1)? else {
        return Ok(());
    };
    vm.thread.stack[status] = false.into();
    let Value::Table(table) = error else {
        return vm.push(error);
    };
    match vm.field(table, "err") {
        message @ (Value::String(_) | Value::Number(_)) => vm.push(message),
        other => vm.push_all(&[error, other]),
    }
}

fn xpcall(vm: &mut Vm<'_>) -> Result {
    let handler = vm.any_argument(2)?;
    let status = vm.thread.stack.len();
    vm.push_all(&[true.into(), vm.argument(1)])?;
    let Some(error) = vm.call_protected(status + 1)? else {
        return Ok(());
    };
    vm.thread.stack[status] = false.into();
    vm.push_all(&[handler, error])?;
    if vm.call_protected(status + 1)?.is_some() {
        vm.push_string("error in error handling")?;
    }
    vm.thread.stack.resize(status + 2, Value::Nil);
    Ok(())
}

/// The schedule of the collector is fixed, so the options that tune it have no effect.
fn collect_garbage(vm: &mut Vm<'_>) -> Result {
    const OPTIONS: &[&str] = &[
        "collect",
        "count",
        "step",
        "stop",
        "restart",
        "setpause",
        "setstepmul",
    ];
    let option = vm.optional(1, |vm, position| vm.choice_argument(position, OPTIONS))?;
    match OPTIONS[option.unwrap_or(0)] {
        "collect" => vm.collect().and_then(|()| vm.push(0.0)),
        "step" => vm.collect().and_then(|()| vm.push(true)),
        "count" => vm.push(vm.heap.meter.bytes() as f64 / 1024.0),
        "stop" | "restart" => vm.push(0.0),
        _ => vm.push(200.0),
    }
}

fn get_metatable(vm: &mut Vm<'_>) -> Result {
    let value = vm.any_argument(1)?;
    match vm.metamethod(value, "__metatable") {
        Value::Nil => vm.push(vm.metatable(value).map_or(Value::Nil, Value::Table)),
        substitute => vm.push(substitute),
    }
}

fn set_metatable(vm: &mut Vm<'_>) -> Result {
    let table = vm.table_argument(1)?;
    let metatable = match vm.arguments().get(1) {
        Some(Value::Nil) => None,
        Some(Value::Table(metatable)) => Some(*metatable),
        _ => return Err(vm.argument_error(2, "nil or table expected")),
    };
    if !vm.metamethod(Value::Table(table), "__metatable").is_nil() {
        return Err(vm.error("cannot change a protected metatable"));
    }
    vm.set_metatable(table, metatable)?;
    vm.push(Value::Table(table))
}

fn load_string(vm: &mut Vm<'_>) -> Result {
    let source = vm.text_argument(1)?;
    push_compiled(vm, &source, &source)
}

fn load(vm: &mut Vm<'_>) -> Result {
    let reader = vm.function_argument(1)?;
    let slot = vm.thread.stack.len();
    let mut source = Vec::new();
    loop {
        vm.push(reader)?;
        if let Some(error) = vm.holding(source.len(), |vm| vm.call_protected(slot))? {
            return vm.push_all(&[Value::Nil, error]);
        }
        let piece = vm.thread.stack.drain(slot..).next().unwrap_or_default();
        match vm.to_text(piece) {
            Some(text) if !text.is_empty() => vm.append(&mut source, &text)?,
            None if !piece.is_nil() => {
                vm.push(Value::Nil)?;
                return vm.push_string("reader function must return a string");
            }
            _ => return push_compiled(vm, &source, b"=(load)"),
        }
    }
}

fn push_compiled(vm: &mut Vm<'_>, source: &[u8], default_name: &[u8]) -> Result {
    let name = vm.optional(2, Vm::text_argument)?;
    let name = name.as_deref().unwrap_or(default_name);
    vm.heap.meter.count_copy(name.len());
    vm.charge(COMPILE_STEPS + source.len() * COMPILE_STEPS_PER_BYTE)?;
    match compile(source, name) {
        Ok(chunk) => vm.load(&chunk).and_then(|function| vm.push(function)),
        Err(error) => {
            vm.push(Value::Nil)?;
            vm.push_string(error.to_string())
        }
    }
}

fn select(vm: &mut Vm<'_>) -> Result {
    let count = vm.arguments().len() as i64;
    if matches!(vm.argument(1), Value::String(text) if vm.text(text).starts_with(b"#")) {
        return vm.push(count - 1);
    }
    let index = vm.integer_argument(1)?;
    let index = if index < 0 { count + index } else { index };
    vm.require(index >= 1, 1, "index out of range")?;
    vm.push_arguments(index as usize + 1)
}

fn to_number(vm: &mut Vm<'_>) -> Result {
    let radix = vm.integer_or(2, 10)?;
    let number = if radix == 10 {
        let value = vm.any_argument(1)?;
        vm.to_number(value)
    } else {
        let text = vm.text_argument(1)?;
        vm.require((2..=36).contains(&radix), 2, "base out of range")?;
        vm.charge(text.len())?;
        parse_unsigned(&text, radix as u32).map(|integer| integer as f64)
    };
    vm.push(number.map_or(Value::Nil, Value::Number))
}

/// Parses like `strtoul`: a large number saturates, and a negative one wraps.
fn parse_unsigned(text: &[u8], radix: u32) -> Option<u64> {
    let (negative, mut digits) = number::split_sign(number::trim(text));
    if let (16, [b'0', b'x' | b'X', rest @ ..]) = (radix, digits) {
        digits = rest;
    }
    let value = digits.iter().try_fold(0_u64, |value, byte| {
        let digit = char::from(*byte).to_digit(radix)?;
        let shifted = value.saturating_mul(radix.into());
        Some(shifted.saturating_add(digit.into()))
    })?;
    let negated = value.wrapping_neg();
    (!digits.is_empty()).then_some(if negative { negated } else { value })
}

fn unpack(vm: &mut Vm<'_>) -> Result {
    let table = vm.table_argument(1)?;
    let first = vm.integer_or(2, 1)?;
    let last = vm.integer_or(3, vm.heap.tables[table].length() as i64)?;
    if !vm.can_push((last - first + 1).max(0) as usize) {
        return Err(vm.error("too many results to unpack"));
    }
    (first..=last).try_for_each(|index| vm.push(vm.get(table, index)))
}
