//! Replies to Lua values, and values to arguments. `version` is the protocol that `redis.setresp` chose.

use bytes::Bytes;
use kelp_lua::{Result, Value, Vm};
use kelp_wire::RespVersion;

use crate::Reply;
use crate::number::format_float;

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
pub(super) fn without_nan_sign(number: f64) -> f64 {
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

pub(super) fn trim_line_ends(mut text: &[u8]) -> &[u8] {
    while let [rest @ .., b'\r' | b'\n'] = text {
        text = rest;
    }
    text
}
