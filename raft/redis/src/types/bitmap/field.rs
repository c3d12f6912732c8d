//! Integers of 1 to 64 bits within a string. GETBIT and SETBIT use a field of one bit.

use std::borrow::Cow;

use bytes::Bytes;

use super::padded;
use crate::arguments::{integer, keyword};
use crate::number::parse_integer;
use crate::segments::{Editor, Text};
use crate::{Class, Context, Error, Reply, Result};

const BAD_OFFSET: &str = "ERR bit offset is not an integer or out of range";
const BAD_TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. \
                        Note that u64 is not supported but i64 is.";

pub(super) fn getbit(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let step = (Field::bit(&arguments[2])?, Action::Get);
    Ok(execute(context, &arguments[1], &[step])?.remove(0))
}

pub(super) fn setbit(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let field = Field::bit(&arguments[2])?;
    let Some(bit @ (0 | 1)) = parse_integer(&arguments[3]) else {
        return Err(Error::of("ERR bit is not an integer or out of range"));
    };
    let step = (field, Action::Set(bit, Overflow::Wrap));
    Ok(execute(context, &arguments[1], &[step])?.remove(0))
}

pub(super) fn bitfield(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    execute(context, &arguments[1], &parse(&arguments[2..])?).map(Reply::Array)
}

pub(super) fn bitfield_ro(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let steps = parse(&arguments[2..])?;
    if steps.iter().any(|(_, action)| *action != Action::Get) {
        return Err(Error::of(
            "ERR BITFIELD_RO only supports the GET subcommand",
        ));
    }
    execute(context, &arguments[1], &steps).map(Reply::Array)
}

fn parse(mut arguments: &[Bytes]) -> Result<Vec<(Field, Action)>> {
    let (mut steps, mut overflow) = (Vec::new(), Overflow::Wrap);
    while let [name, values @ ..] = arguments {
        arguments = match (&keyword(name)[..], values) {
            (b"overflow", [mode, rest @ ..]) => {
                overflow = match &keyword(mode)[..] {
                    b"wrap" => Overflow::Wrap,
                    b"sat" => Overflow::Saturate,
                    b"fail" => Overflow::Fail,
                    _ => return Err(Error::of("ERR Invalid OVERFLOW type specified")),
                };
                rest
            }
            (b"get", [kind, offset, rest @ ..]) => {
                steps.push((Field::parse(kind, offset)?, Action::Get));
                rest
            }
            (name @ (b"set" | b"incrby"), [kind, offset, number, rest @ ..]) => {
                let action = if name == b"set" {
                    Action::Set
                } else {
                    Action::Add
                };
                let field = Field::parse(kind, offset)?;
                steps.push((field, action(integer(number)?, overflow)));
                rest
            }
            _ => return Err(Error::syntax()),
        };
    }
    Ok(steps)
}

/// Returns one reply per step. As in Redis, a write extends the string even if it overflows.
fn execute(context: &mut Context<'_>, key: &[u8], steps: &[(Field, Action)]) -> Result<Vec<Reply>> {
    let old = Text::open(context, key)?;
    let writes = steps.iter().filter(|(_, action)| *action != Action::Get);
    let needed = writes.map(|(field, _)| field.end_byte()).max().unwrap_or(0);
    if old.needs_segments(context, needed) {
        let mut editor = Editor::new(old);
        editor.grow(needed)?;
        let replies = edit(context, &mut editor, steps)?;
        if editor.is_changed() {
            editor.save(context)?;
            context.notify(Class::String, "setbit", key);
        }
        return Ok(replies);
    }
    let bytes = old.whole(context)?.unwrap_or_default();
    let mut text = Cow::Borrowed(&bytes[..]);
    if needed > text.len() as u64 {
        let length = context.check_string_length(needed)?;
        context.charge(needed)?;
        text.to_mut().resize(length, 0);
    }
    let results = steps
        .iter()
        .map(|(field, action)| field.apply(&mut text, *action));
    let replies = results
        .map(|number| number.map_or(Reply::Null, Reply::count))
        .collect();
    if let Cow::Owned(changed) = text {
        old.update(context, &changed)?;
        context.notify(Class::String, "setbit", key);
    }
    Ok(replies)
}

/// Applies each step to the few bytes of its field.
fn edit(
    context: &Context<'_>,
    editor: &mut Editor<'_>,
    steps: &[(Field, Action)],
) -> Result<Vec<Reply>> {
    let mut replies = Vec::with_capacity(steps.len());
    for (field, action) in steps {
        let (start, offset) = (field.offset as usize / 8, field.offset % 8);
        let end = start + (offset + field.width).div_ceil(8) as usize;
        let old = editor.read(context, start..end)?;
        let mut bytes = Cow::Borrowed(&old[..]);
        let number = Field { offset, ..*field }.apply(&mut bytes, *action);
        if let Cow::Owned(changed) = bytes {
            editor.write(context, start, &changed)?;
        }
        replies.push(number.map_or(Reply::Null, Reply::count));
    }
    Ok(replies)
}

/// The place and type of an integer. Its values fit an `i64`.
#[derive(Clone, Copy)]
struct Field {
    /// Redis also limits it to 32 bits.
    offset: u32,
    width: u32,
    is_signed: bool,
}

impl Field {
    fn bit(offset: &[u8]) -> Result<Self> {
        let offset = parse_u32(offset).ok_or(Error::of(BAD_OFFSET))?;
        Ok(Self {
            offset,
            width: 1,
            is_signed: false,
        })
    }

    fn parse(kind: &[u8], offset: &[u8]) -> Result<Self> {
        let (is_signed, width) = match (kind.first(), kind.get(1..).and_then(parse_u32)) {
            (Some(b'i'), Some(width @ 1..=64)) => (true, width),
            (Some(b'u'), Some(width @ 1..=63)) => (false, width),
            _ => return Err(Error::of(BAD_TYPE)),
        };
        let offset = match offset {
            [b'#', index @ ..] => parse_u32(index).and_then(|index| index.checked_mul(width)),
            _ => parse_u32(offset),
        };
        Ok(Self {
            offset: offset.ok_or(Error::of(BAD_OFFSET))?,
            width,
            is_signed,
        })
    }

    fn end_byte(self) -> u64 {
        (u64::from(self.offset) + u64::from(self.width)).div_ceil(8)
    }

    /// Returns the number for the reply. The string is copied only if it changes.
    fn apply(self, text: &mut Cow<'_, [u8]>, action: Action) -> Option<i128> {
        let (start, shift) = (self.offset as usize / 8, 128 - self.offset % 8 - self.width);
        let bits = i128::from_be_bytes(padded(text, start)) >> shift;
        let old = self.fit(bits, Overflow::Wrap)?;
        let new = match action {
            Action::Get => old,
            Action::Set(number, overflow) if self.is_signed => self.fit(number.into(), overflow)?,
            // Redis takes a negative number as a large one here.
            Action::Set(number, overflow) => self.fit(number.cast_unsigned().into(), overflow)?,
            Action::Add(number, overflow) => self.fit(old + i128::from(number), overflow)?,
        };
        if new != old {
            let flips = ((old ^ new) & self.mask()) << shift;
            for (byte, flip) in text.to_mut()[start..].iter_mut().zip(flips.to_be_bytes()) {
                *byte ^= flip;
            }
        }
        let returns_old = matches!(action, Action::Set(..));
        Some(if returns_old { old } else { new })
    }

    fn fit(self, number: i128, overflow: Overflow) -> Option<i128> {
        let least = -(i128::from(self.is_signed) << (self.width - 1));
        let nearest = number.clamp(least, least + self.mask());
        match overflow {
            Overflow::Wrap => Some((number.wrapping_sub(least) & self.mask()) + least),
            Overflow::Saturate => Some(nearest),
            Overflow::Fail => (nearest == number).then_some(number),
        }
    }

    fn mask(self) -> i128 {
        (1 << self.width) - 1
    }
}

fn parse_u32(text: &[u8]) -> Option<u32> {
    parse_integer(text)?.try_into().ok()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}
