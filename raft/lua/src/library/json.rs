//! The `cjson` library: its options and the encoder. Options last until the run ends.

use std::ops::RangeInclusive;

use super::output::Output;
use super::{Functions, json_decode, shape};
use crate::{Error, Id, Result, Value, Vm, number};

/// The counted size of an open array or object.
pub(super) const LEVEL_BYTES: usize = 64;
const OPTION_MAX: usize = i32::MAX as usize;
const SWITCH: &[&str] = &["off", "on"];
pub(super) const OFF: usize = 0;
const ON: usize = 1;
/// A table whose metatable has this field is an array, also if it is empty.
const ARRAY_MARK: &str = "__is_cjson_array";

pub(super) const FUNCTIONS: Functions = &[
    ("encode", encode::<false>),
    ("decode", json_decode::decode),
    ("encode_sparse_array", |vm| {
        choice(vm, SWITCH, |options| &mut options.sparse_as_object)?;
        integer(vm, 2, 0..=OPTION_MAX, |options| &mut options.sparse_ratio)?;
        integer(vm, 3, 0..=OPTION_MAX, |options| &mut options.sparse_safe)
    }),
    ("encode_max_depth", |vm| {
        integer(vm, 1, 1..=OPTION_MAX, |options| {
            &mut options.encode_depth_max
        })
    }),
    ("decode_max_depth", |vm| {
        integer(vm, 1, 1..=OPTION_MAX, |options| {
            &mut options.decode_depth_max
        })
    }),
    ("encode_number_precision", |vm| {
        integer(vm, 1, 1..=number::DIGITS, |options| &mut options.digits)
    }),
    ("encode_keep_buffer", |vm| {
        choice(vm, SWITCH, |options| &mut options.keep_buffer)
    }),
    ("encode_invalid_numbers", |vm| {
        choice(vm, &["off", "on", "null"], |options| {
            &mut options.encode_invalid
        })
    }),
    ("decode_invalid_numbers", |vm| {
        choice(vm, SWITCH, |options| &mut options.decode_invalid)
    }),
];

impl Vm<'_> {
    /// Adds `cjson.decode_array_with_array_mt`, and makes `cjson.encode` follow its marks. It is for
    /// the `extend` of [`crate::Lua::new`].
    pub fn install_marked_json_arrays(&mut self) -> Result {
        let Value::Table(json) = self.field(self.globals(), "cjson") else {
            unreachable!("the libraries are installed first");
        };
        let metatable = self.table(Vec::new())?;
        self.set_field(metatable, ARRAY_MARK, true.into())?;
        let option = self.native(mark_arrays, &[Value::Table(metatable)])?;
        self.set_field(json, "decode_array_with_array_mt", option)?;
        let encode = self.native(encode::<true>, &[])?;
        self.set_field(json, "encode", encode)
    }
}

#[derive(PartialEq, Eq)]
pub(crate) struct JsonOptions {
    sparse_as_object: usize,
    sparse_ratio: usize,
    sparse_safe: usize,
    encode_depth_max: usize,
    pub(super) decode_depth_max: usize,
    digits: usize,
    keep_buffer: usize,
    encode_invalid: usize,
    pub(super) decode_invalid: usize,
    marks_arrays: usize,
    /// What decoded arrays get while `marks_arrays` is on.
    pub(super) array_metatable: Option<Id>,
}

impl Default for JsonOptions {
    fn default() -> Self {
        Self {
            sparse_as_object: OFF,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            digits: number::DIGITS,
            keep_buffer: ON,
            encode_invalid: OFF,
            decode_invalid: ON,
            marks_arrays: OFF,
            array_metatable: None,
        }
    }
}

type Selector = fn(&mut JsonOptions) -> &mut usize;

/// Sets an option if the argument is given, and pushes its value.
fn integer(
    vm: &mut Vm<'_>,
    position: usize,
    allowed: RangeInclusive<usize>,
    option: Selector,
) -> Result {
    let current = *option(&mut vm.json);
    let value = vm.integer_or(position, current as i64)? as usize;
    if !allowed.contains(&value) {
        let (low, high) = allowed.into_inner();
        return Err(vm.argument_error(1, format!("expected integer between {low} and {high}")));
    }
    *option(&mut vm.json) = value;
    vm.push(value)
}

fn choice(vm: &mut Vm<'_>, choices: &[&str], option: Selector) -> Result {
    let value = match vm.argument(1) {
        Value::Nil => *option(&mut vm.json),
        Value::Boolean(on) => on.into(),
        _ => vm.choice_argument(1, choices)?,
    };
    *option(&mut vm.json) = value;
    if value > ON {
        vm.push_string(choices[value])
    } else {
        vm.push(value == ON)
    }
}

/// Its state is the metatable.
fn mark_arrays(vm: &mut Vm<'_>) -> Result {
    choice(vm, SWITCH, |options| &mut options.marks_arrays)?;
    let state = vm.state()[0];
    vm.json.array_metatable = match state {
        Value::Table(metatable) if vm.json.marks_arrays == ON => Some(metatable),
        _ => None,
    };
    Ok(())
}

/// A table whose closing bracket is not yet written.
struct Level {
    table: Id,
    /// `None` for an object.
    length: Option<usize>,
    cursor: usize,
}

fn encode<const FOLLOWS_MARKS: bool>(vm: &mut Vm<'_>) -> Result {
    vm.has_used_json = true;
    vm.require(vm.arguments().len() == 1, 1, "expected 1 argument")?;
    Output::push_result(vm, write_argument::<FOLLOWS_MARKS>)
}

fn write_argument<const FOLLOWS_MARKS: bool>(vm: &mut Vm<'_>, output: &mut Output) -> Result {
    let mut levels = Vec::new();
    let mut next = Some(vm.argument(1));
    loop {
        match next {
            Some(Value::Table(table)) => {
                let depth = levels.len() + 1;
                if depth > vm.json.encode_depth_max {
                    return Err(vm.error(format!("Cannot serialise, excessive nesting ({depth})")));
                }
                vm.heap.meter.admit(depth * LEVEL_BYTES)?;
                let mark = FOLLOWS_MARKS.then(|| vm.metamethod(Value::Table(table), ARRAY_MARK));
                let length = match mark {
                    None | Some(Value::Nil | Value::Boolean(false)) => array_length(vm, table)?,
                    Some(_) => Some(vm.heap.tables[table].length()),
                };
                output.append(vm, if length.is_some() { b"[" } else { b"{" })?;
                levels.push(Level {
                    table,
                    length,
                    cursor: 0,
                });
            }
            Some(value) => write_scalar(vm, output, value)?,
            None => {
                levels.pop();
            }
        }
        let Some(level) = levels.last_mut() else {
            return Ok(());
        };
        next = advance(vm, output, level)?;
    }
}

/// Writes what precedes the next value and returns that value, or writes the closing bracket.
fn advance(vm: &mut Vm<'_>, output: &mut Output, level: &mut Level) -> Result<Option<Value>> {
    let separator: &[u8] = if level.cursor == 0 { b"" } else { b"," };
    if let Some(length) = level.length {
        level.cursor += 1;
        let more = level.cursor <= length;
        output.append(vm, if more { separator } else { b"]" })?;
        return Ok(more.then(|| vm.get(level.table, level.cursor)));
    }
    let Some((key, value)) = vm.next(level.table, &mut level.cursor) else {
        return output.append(vm, b"}").map(|()| None);
    };
    output.append(vm, separator)?;
    let quote: &[u8] = match key {
        Value::String(_) => b"",
        Value::Number(_) => b"\"",
        _ => return Err(refuse(vm, key, "table key must be a number or string")),
    };
    output.append_uncounted(quote);
    write_scalar(vm, output, key)?;
    output.append_uncounted(quote);
    output.append_uncounted(b":");
    Ok(Some(value))
}

fn array_length(vm: &mut Vm<'_>, table: Id) -> Result<Option<usize>> {
    let (count, Some(largest @ 1..)) = shape(vm, table) else {
        return Ok(None);
    };
    let (sparse_ratio, sparse_safe) = (vm.json.sparse_ratio, vm.json.sparse_safe);
    if sparse_ratio == 0 || largest <= count.saturating_mul(sparse_ratio).max(sparse_safe) {
        Ok(Some(largest))
    } else if vm.json.sparse_as_object == ON {
        Ok(None)
    } else {
        Err(refuse(vm, Value::Table(table), "excessively sparse array"))
    }
}

fn write_scalar(vm: &mut Vm<'_>, output: &mut Output, value: Value) -> Result {
    match value {
        Value::String(string) => write_string(vm, output, vm.text(string)),
        Value::Boolean(value) => output.append(vm, if value { b"true" } else { b"false" }),
        Value::Number(number) if number.is_finite() || vm.json.encode_invalid == ON => {
            if vm.json.digits == number::DIGITS {
                return output.append(vm, &vm.to_text(value).unwrap_or_default());
            }
            vm.charge(number::FRACTION_STEPS)?;
            let text = number::general(number, vm.json.digits, false);
            output.append(vm, text.as_bytes())
        }
        Value::Number(_) if vm.json.encode_invalid == OFF => {
            Err(refuse(vm, value, "must not be NaN or Inf"))
        }
        Value::Nil | Value::Null | Value::Number(_) => output.append(vm, b"null"),
        _ => Err(refuse(vm, value, "type not supported")),
    }
}

/// Bytes, and the letters that stand for them after a backslash.
pub(super) const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (8, b'b'),
    (12, b'f'),
    (b'\n', b'n'),
    (b'\r', b'r'),
    (b'\t', b't'),
];

fn write_string(vm: &Vm<'_>, output: &mut Output, mut text: &[u8]) -> Result {
    vm.charge(text.len() / 8)?;
    output.append_uncounted(b"\"");
    let needs_escape = |byte: &u8| matches!(byte, 0..32 | b'"' | b'\\' | b'/' | 127);
    while let Some(index) = text.iter().position(needs_escape) {
        output.append(vm, &text[..index])?;
        if let Some((_, letter)) = ESCAPES.iter().find(|(byte, _)| *byte == text[index]) {
            output.append(vm, &[b'\\', *letter])?;
        } else {
            let digit = |value: u8| b"0123456789abcdef"[usize::from(value & 15)];
            output.append(vm, b"\\u00")?;
            output.append_uncounted(&[digit(text[index] >> 4), digit(text[index])]);
        }
        text = &text[index + 1..];
    }
    output.append(vm, text)?;
    output.append(vm, b"\"")
}

fn refuse(vm: &mut Vm<'_>, value: Value, reason: &str) -> Error {
    vm.error(format!("Cannot serialise {}: {reason}", value.type_name()))
}
