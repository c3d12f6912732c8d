//! The `cmsgpack` library. As in Redis, it has no binary and no extension types.

use super::output::Output;
use super::{Functions, shape};
use crate::{Id, Result, Value, Vm, number};

/// Deeper tables are packed as `nil`, as in Redis. This also ends cycles.
const PACK_DEPTH_MAX: usize = 16;
const NIL: u8 = 0xc0;

pub(super) const FUNCTIONS: Functions = &[
    ("pack", pack),
    ("unpack", |vm| unpack(vm, 0, 0)),
    ("unpack_one", |vm| {
        vm.integer_or(2, 0).and_then(|offset| unpack(vm, 1, offset))
    }),
    ("unpack_limit", |vm| {
        let (limit, offset) = (vm.integer_argument(2)?, vm.integer_or(3, 0)?);
        unpack(vm, limit, offset)
    }),
];

fn pack(vm: &mut Vm<'_>) -> Result {
    let has_input = !vm.arguments().is_empty();
    vm.require(has_input, 0, "MessagePack pack needs input.")?;
    Output::push_result(vm, |vm, output| {
        (vm.arguments().iter()).try_for_each(|value| write(vm, output, *value, 0))
    })
}

fn write(vm: &Vm<'_>, output: &mut Output, value: Value, depth: usize) -> Result {
    let mut header = |(tag, size): (u8, usize), bits: u64| {
        output.append(vm, &[tag])?;
        output.append(vm, &bits.to_be_bytes()[8 - size..])
    };
    match value {
        Value::Boolean(value) => header((0xc2 + u8::from(value), 0), 0),
        Value::Number(number) => match number::truncate(number) {
            integer if integer as f64 == number => header(integer_form(integer), integer as u64),
            _ if f64::from(number as f32) == number => {
                header((0xca, 4), number::float_bits(number).into())
            }
            _ => header((0xcb, 8), number::double_bits(number)),
        },
        Value::String(string) => {
            let text = vm.text(string);
            let form = match text.len() {
                length @ 0..32 => (0xa0 | length as u8, 0),
                32..256 => (0xd9, 1),
                length => long_form(0xda, length),
            };
            header(form, text.len() as u64)?;
            output.append(vm, text)
        }
        Value::Table(table) if depth < PACK_DEPTH_MAX => {
            let (count, largest) = shape(vm, table);
            let is_array = largest == Some(count);
            let (short, long) = if is_array { (0x90, 0xdc) } else { (0x80, 0xde) };
            let form = if count < 16 {
                (short | count as u8, 0)
            } else {
                long_form(long, count)
            };
            header(form, count as u64)?;
            let mut cursor = 0;
            while let Some((key, value)) = vm.next(table, &mut cursor) {
                if !is_array {
                    write(vm, output, key, depth + 1)?;
                }
                write(vm, output, value, depth + 1)?;
            }
            Ok(())
        }
        _ => header((NIL, 0), 0),
    }
}

/// The tag and the size of a length of 16 or 32 bits.
fn long_form(tag: u8, length: usize) -> (u8, usize) {
    if length <= 0xffff {
        (tag, 2)
    } else {
        (tag + 1, 4)
    }
}

fn integer_form(integer: i64) -> (u8, usize) {
    match integer {
        ..-0x8000_0000 => (0xd3, 8),
        -0x8000_0000..-0x8000 => (0xd2, 4),
        -0x8000..-0x80 => (0xd1, 2),
        -0x80..-0x20 => (0xd0, 1),
        -0x20..0x80 => (integer as u8, 0),
        0x80..0x100 => (0xcc, 1),
        0x100..0x1_0000 => (0xcd, 2),
        0x1_0000..0x1_0000_0000 => (0xce, 4),
        _ => (0xcf, 8),
    }
}

/// Pushes the next offset and up to `limit` values, or only all values if both are zero.
fn unpack(vm: &mut Vm<'_>, limit: i64, offset: i64) -> Result {
    let text = vm.text_argument(1)?;
    let length = text.len();
    if limit < 0 || offset < 0 {
        // Redis reports the length in place of the limit.
        return Err(vm.error(format!(
            "Invalid request to unpack with offset of {offset} and limit of {length}."
        )));
    }
    let Some(mut rest) = text.get(offset as usize..) else {
        return Err(vm.error(format!(
            "Start offset {offset} greater than input length {length}."
        )));
    };
    let takes_all = limit == 0 && offset == 0;
    let mut values = Vec::new();
    while !rest.is_empty() && (takes_all || values.len() < limit as usize) {
        if !vm.can_push(values.len() + 1) {
            let advice = "use unpack_one or unpack_limit instead.";
            return Err(vm.error(format!(
                "stack overflow (too many return values at once; {advice})"
            )));
        }
        values.push(read(vm, &mut rest)?);
    }
    if !takes_all {
        let next = (length - rest.len()) as i64;
        vm.push(if rest.is_empty() { -1 } else { next })?;
    }
    vm.push_all(&values)
}

/// A table that lacks items. The keys and the values of a map both count as items.
struct Level {
    table: Id,
    is_map: bool,
    item_count: u64,
    read_count: u64,
    key: Value,
}

fn read(vm: &mut Vm<'_>, rest: &mut &[u8]) -> Result<Value> {
    let mut levels = Vec::new();
    let root = read_item(vm, rest, &mut levels)?;
    while let Some(level) = levels.last() {
        if level.read_count == level.item_count {
            levels.pop();
            continue;
        }
        let parent = levels.len() - 1;
        let item = read_item(vm, rest, &mut levels)?;
        let level = &mut levels[parent];
        if !level.is_map {
            vm.heap
                .set_element(level.table, level.read_count as usize, item)?;
        } else if level.read_count.is_multiple_of(2) {
            level.key = item;
        } else {
            vm.set(level.table, level.key, item)?;
        }
        level.read_count += 1;
    }
    Ok(root)
}

/// Reads a scalar, or the header of a table, which it adds to `levels`.
fn read_item(vm: &mut Vm<'_>, rest: &mut &[u8], levels: &mut Vec<Level>) -> Result<Value> {
    vm.charge(2)?;
    let mut take = |vm: &mut Vm<'_>, size: usize| {
        rest.split_off(..size)
            .ok_or_else(|| vm.error("Missing bytes in input."))
    };
    let tag = take(vm, 1)?[0];
    let size = match tag {
        0xcc | 0xd0 | 0xd9 => 1,
        0xcd | 0xd1 | 0xda | 0xdc | 0xde => 2,
        0xca | 0xce | 0xd2 | 0xdb | 0xdd | 0xdf => 4,
        0xcb | 0xcf | 0xd3 => 8,
        _ => 0,
    };
    let bits = match tag {
        0x80..0xa0 => u64::from(tag & 15),
        0xa0..0xc0 => u64::from(tag & 31),
        _ => number::big_endian(take(vm, size)?),
    };
    Ok(match tag {
        ..0x80 | 0xe0.. => f64::from(tag as i8).into(),
        NIL => Value::Nil,
        0xc2 | 0xc3 => (tag == 0xc3).into(),
        0xca => f64::from(f32::from_bits(bits as u32)).into(),
        0xcb => f64::from_bits(bits).into(),
        0xcc..=0xcf => (bits as i64).into(),
        0xd0..=0xd3 => number::sign_extend(bits, size).into(),
        0xa0..0xc0 | 0xd9..=0xdb => take(vm, bits as usize).and_then(|text| vm.string(text))?,
        0x80..0xa0 | 0xdc..=0xdf => {
            let table = vm.table(Vec::new())?;
            let is_map = matches!(tag, 0x80..0x90 | 0xde | 0xdf);
            levels.push(Level {
                table,
                is_map,
                item_count: bits << u8::from(is_map),
                read_count: 0,
                key: Value::Nil,
            });
            Value::Table(table)
        }
        _ => return Err(vm.error("Bad data format in input.")),
    })
}
