//! Replies to Lua values and back. `version` is the protocol that `redis.setresp` chose.

use bytes::Bytes;
use kelp_lua::{Id, Result, Value, Vm, truncate};
use kelp_wire::RespVersion;

use crate::Reply;
use crate::number::format_float;

/// Nesting of a script's reply. Replies are encoded, decoded and dropped by recursion.
const DEPTH_MAX: usize = 200;
/// The counted size of an item of a reply. A table that appears twice counts twice.
const ITEM_BYTES: usize = 48;

pub(super) fn to_value(vm: &mut Vm<'_>, reply: &Reply, version: RespVersion) -> Result<Value> {
    let is_v3 = version == RespVersion::V3;
    let (name, inner) = match reply {
        Reply::Simple(text) => ("ok", vm.string(&text[..])?),
        Reply::Error(text) => return error_table(vm, text),
        Reply::Double(number) if is_v3 => ("double", Value::Number(*number)),
        Reply::BigNumber(digits) if is_v3 => ("big_number", vm.string(&digits[..])?),
        Reply::Verbatim(format, text) if is_v3 => {
            let (format, text) = (vm.string(&format[..])?, vm.string(&text[..])?);
            let fields = [("string", text), ("format", format)];
            ("verbatim_string", record(vm, &fields)?)
        }
        Reply::Map(items) if is_v3 => ("map", keyed(vm, items, 2)?),
        Reply::Set(items) if is_v3 => ("set", keyed(vm, items, 1)?),
        Reply::Null | Reply::NullArray if is_v3 => return Ok(Value::Nil),
        Reply::Null | Reply::NullArray => return Ok(false.into()),
        Reply::Boolean(value) if is_v3 => return Ok((*value).into()),
        Reply::Boolean(value) => return Ok(i64::from(*value).into()),
        Reply::Integer(number) => return Ok((*number).into()),
        Reply::Double(number) => return vm.string(format_float(*number)),
        Reply::Bulk(text) | Reply::BigNumber(text) | Reply::Verbatim(_, text) => {
            return vm.string(&text[..]);
        }
        Reply::Array(items) | Reply::Map(items) | Reply::Set(items) | Reply::Push(items) => {
            let mut elements = Vec::with_capacity(items.len());
            for item in items {
                elements.push(to_value(vm, item, version)?);
            }
            return vm.table(elements).map(Value::Table);
        }
    };
    record(vm, &[(name, inner)])
}

/// A table from keys and values in turn, or with `width` 1 from keys whose value is `true`.
fn keyed(vm: &mut Vm<'_>, items: &[Reply], width: usize) -> Result<Value> {
    let table = vm.table(Vec::new())?;
    for entry in items.chunks(width) {
        let key = to_value(vm, &entry[0], RespVersion::V3)?;
        let value = entry.get(1).unwrap_or(&Reply::Boolean(true));
        let value = to_value(vm, value, RespVersion::V3)?;
        vm.set(table, key, value)?;
    }
    Ok(Value::Table(table))
}

pub(super) fn record(vm: &mut Vm<'_>, fields: &[(&str, Value)]) -> Result<Value> {
    let table = vm.table(Vec::new())?;
    for (name, value) in fields {
        vm.set_field(table, name, *value)?;
    }
    Ok(Value::Table(table))
}

/// The table `{err = text}`. A text of one word gets the code `ERR`.
pub(super) fn error_table(vm: &mut Vm<'_>, text: &[u8]) -> Result<Value> {
    vm.charge(text.len() / 8)?;
    let text = until_zero(text);
    let (code, message) = match text.iter().position(|byte| *byte == b' ') {
        Some(space) => text.split_at(space + 1),
        None => (&b"ERR "[..], text),
    };
    let start = message
        .iter()
        .take_while(|byte| b"\r\n".contains(byte))
        .count();
    let text = vm.string([code, trim_line_ends(&message[start..])].concat())?;
    record(vm, &[("err", text)])
}

pub(super) fn to_reply(
    vm: &mut Vm<'_>,
    value: Value,
    version: RespVersion,
    depth: usize,
) -> Result<Reply> {
    vm.allocate(ITEM_BYTES)?;
    Ok(match value {
        Value::String(string) => Reply::Bulk(bytes(vm, string)?),
        Value::Number(number) => Reply::Integer(truncate(number)),
        Value::Boolean(value) if version == RespVersion::V3 => Reply::Boolean(value),
        Value::Boolean(true) => Reply::Integer(1),
        Value::Table(_) if depth == DEPTH_MAX => Reply::Error("ERR reached lua stack limit".into()),
        Value::Table(table) => match scalar(vm, table)? {
            Some(reply) => reply,
            None => aggregate(vm, table, version, depth + 1)?,
        },
        _ => Reply::Null,
    })
}

/// The reply for a table such as `{ok = 'OK'}`.
fn scalar(vm: &mut Vm<'_>, table: Id) -> Result<Option<Reply>> {
    Ok(Some(
        if let Value::String(string) = vm.field(table, "err") {
            let text = bytes(vm, string)?;
            Reply::Error(text.slice_ref(trim_line_ends(until_zero(&text))))
        } else if let Value::String(string) = vm.field(table, "ok") {
            let text = bytes(vm, string)?;
            Reply::Simple(text.slice_ref(until_zero(&text)))
        } else if let Value::Number(number) = vm.field(table, "double") {
            Reply::Double(without_nan_sign(number))
        } else if let Value::String(string) = vm.field(table, "big_number") {
            let digits = bytes(vm, string)?.into_iter();
            Reply::BigNumber(
                digits
                    .map(|byte| if b"\r\n".contains(&byte) { b' ' } else { byte })
                    .collect(),
            )
        } else if let Value::Table(inner) = vm.field(table, "verbatim_string")
            && let Value::String(format) = vm.field(inner, "format")
            && let Value::String(string) = vm.field(inner, "string")
        {
            let format = std::array::from_fn(|index| *vm.text(format).get(index).unwrap_or(&b' '));
            Reply::Verbatim(format, bytes(vm, string)?)
        } else {
            return Ok(None);
        },
    ))
}

fn aggregate(vm: &mut Vm<'_>, table: Id, version: RespVersion, depth: usize) -> Result<Reply> {
    let (mut items, mut cursor) = (Vec::new(), 0);
    for (name, has_values) in [("map", true), ("set", false)] {
        let Value::Table(inner) = vm.field(table, name) else {
            continue;
        };
        while let Some((key, value)) = vm.next(inner, &mut cursor) {
            items.push(to_reply(vm, key, version, depth)?);
            if has_values {
                items.push(to_reply(vm, value, version, depth)?);
            }
        }
        return Ok(if has_values {
            Reply::Map(items)
        } else {
            Reply::Set(items)
        });
    }
    loop {
        match vm.get(table, items.len() + 1) {
            Value::Nil => return Ok(Reply::Array(items)),
            element => items.push(to_reply(vm, element, version, depth)?),
        }
    }
}

fn bytes(vm: &mut Vm<'_>, string: Id) -> Result<Bytes> {
    vm.allocate(vm.text(string).len())?;
    Ok(vm.text(string).clone().into())
}

/// The arguments of a command, up to the first value that is none. A number keeps all its digits,
/// unlike in `tostring`.
pub(super) fn to_arguments(vm: &Vm<'_>, values: &[Value]) -> Vec<Bytes> {
    /// The first short strings share one allocation, which a message may keep alive.
    const SHARED_BYTES_MAX: usize = 128;
    let mut shared = Vec::with_capacity(SHARED_BYTES_MAX);
    for value in values {
        if let Value::String(string) = *value
            && let text = &**vm.text(string)
            && shared.len() + text.len() <= SHARED_BYTES_MAX
        {
            shared.extend_from_slice(text);
        }
    }
    let (mut shared, mut arguments) = (Bytes::from(shared), Vec::with_capacity(values.len()));
    for value in values {
        arguments.push(match *value {
            // A string that did not fit is longer than all that came into the buffer after it.
            Value::String(string) if vm.text(string).len() <= shared.len() => {
                shared.split_to(vm.text(string).len())
            }
            Value::String(string) => vm.text(string).clone().into(),
            Value::Number(number) => format_float(without_nan_sign(number + 0.0)).into(),
            _ => break,
        });
    }
    arguments
}

/// Processors disagree on the sign of a computed NaN.
fn without_nan_sign(number: f64) -> f64 {
    if number.is_nan() {
        f64::NAN.abs()
    } else {
        number
    }
}

/// Redis ends a status or an error at a zero byte.
pub(super) fn until_zero(text: &[u8]) -> &[u8] {
    &text[..text.iter().take_while(|byte| **byte != 0).count()]
}

fn trim_line_ends(mut text: &[u8]) -> &[u8] {
    while let [rest @ .., b'\r' | b'\n'] = text {
        text = rest;
    }
    text
}
