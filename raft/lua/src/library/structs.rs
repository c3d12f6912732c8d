//! The `struct` library. Native sizes, alignment and byte order are always those of x86-64.

use super::Functions;
use super::format::{take_while, until_zero};
use crate::{Result, Value, Vm, number};

/// The widest integer, as in Redis.
const INTEGER_BYTES_MAX: usize = 32;

pub(super) const FUNCTIONS: Functions = &[("pack", pack), ("unpack", unpack), ("size", size)];

/// The unread part of a format string, and the modes that it has set.
struct Layout<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

struct Field {
    letter: u8,
    size: usize,
    offset: usize,
}

impl<'a> Layout<'a> {
    fn new(vm: &Vm<'_>, format: &'a [u8]) -> Result<Self> {
        vm.charge(3 * format.len())?;
        Ok(Self {
            rest: until_zero(format),
            is_big_endian: false,
            alignment: 1,
        })
    }

    /// The next field, at `offset` or at the next aligned offset.
    fn next(&mut self, vm: &mut Vm<'_>, offset: usize) -> Result<Option<Field>> {
        while let Some(&letter) = self.rest.split_off_first() {
            let size = match letter {
                b's' => 0,
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'c' => self.count(vm, 1)?,
                b'i' | b'I' => match self.count(vm, 4)? {
                    size @ ..=INTEGER_BYTES_MAX => size,
                    size => {
                        return Err(vm.error(format!(
                            "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                        )));
                    }
                },
                _ => {
                    self.set_mode(vm, letter)?;
                    continue;
                }
            };
            let unit = if letter == b'c' {
                1
            } else {
                size.clamp(1, self.alignment)
            };
            let padding = (unit - (offset & (unit - 1))) & (unit - 1);
            return Ok(Some(Field {
                letter,
                size,
                offset: offset + padding,
            }));
        }
        Ok(None)
    }

    fn set_mode(&mut self, vm: &mut Vm<'_>, letter: u8) -> Result {
        match letter {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = letter == b'>',
            b'!' => match self.count(vm, 8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => return Err(vm.error(format!("alignment {other} is not a power of 2"))),
            },
            _ => {
                let problem = [&b"invalid format option '"[..], &[letter], b"'"].concat();
                return Err(vm.argument_error(1, problem));
            }
        }
        Ok(())
    }

    fn count(&mut self, vm: &mut Vm<'_>, default: usize) -> Result<usize> {
        let digits = take_while(&mut self.rest, u8::is_ascii_digit);
        if digits.is_empty() {
            return Ok(default);
        }
        let count = String::from_utf8_lossy(digits).parse::<i32>();
        Ok(count.map_err(|_| vm.error("integral size overflow"))? as usize)
    }

    fn encode(&self, field: &Field, number: f64) -> Vec<u8> {
        let bits = match field.letter {
            b'f' => number::float_bits(number).into(),
            b'd' => number::double_bits(number),
            _ => number::to_unsigned(number),
        };
        let mut bytes = bits.to_le_bytes().to_vec();
        bytes.resize(field.size, 0);
        if self.is_big_endian {
            bytes.reverse();
        }
        bytes
    }

    fn decode(&self, field: &Field, mut bytes: Vec<u8>) -> f64 {
        if !self.is_big_endian {
            bytes.reverse();
        }
        let bits = number::big_endian(&bytes);
        match field.letter {
            b'f' => f32::from_bits(bits as u32).into(),
            b'd' => f64::from_bits(bits),
            b'a'..=b'z' => number::sign_extend(bits, field.size) as f64,
            _ => bits as f64,
        }
    }
}

fn pack(vm: &mut Vm<'_>) -> Result {
    let format = vm.text_argument(1)?;
    let (mut layout, mut output, mut position) = (Layout::new(vm, &format)?, Vec::new(), 1);
    while let Some(field) = layout.next(vm, output.len())? {
        output.resize(field.offset, 0);
        position += usize::from(field.letter != b'x');
        match field.letter {
            b'x' => vm.append(&mut output, &[0])?,
            b'c' | b's' => {
                let text = vm.text_argument(position)?;
                // Redis names the argument after the string.
                vm.require(text.len() >= field.size, position + 1, "string too short")?;
                let written = match field.size {
                    0 => &text[..],
                    size => &text[..size],
                };
                vm.append(&mut output, written)?;
                output.extend((field.letter == b's').then_some(0));
            }
            _ => {
                let number = vm.number_argument(position)?;
                vm.append(&mut output, &layout.encode(&field, number))?;
            }
        }
    }
    vm.push_string(output)
}

fn unpack(vm: &mut Vm<'_>) -> Result {
    let (format, data) = (vm.text_argument(1)?, vm.text_argument(2)?);
    let start = vm.integer_or(3, 1)?;
    vm.require(start > 0, 3, "offset must be 1 or greater")?;
    let (mut layout, mut offset) = (Layout::new(vm, &format)?, start as usize - 1);
    let mut values: Vec<Value> = Vec::new();
    while let Some(mut field) = layout.next(vm, offset)? {
        if field.letter == b'c' && field.size == 0 {
            let size = values.pop().and_then(|value| vm.to_number(value));
            let size = size.ok_or_else(|| vm.error("format 'c0' needs a previous size"))?;
            field.size = number::to_unsigned(size) as usize;
        }
        let end = field.offset.saturating_add(field.size);
        vm.require(end <= data.len(), 2, "data string too short")?;
        if !vm.can_push(values.len() + 2) {
            return Err(vm.error("stack overflow (too many results)"));
        }
        let rest = &data[field.offset..];
        match field.letter {
            b'x' => {}
            b'c' => values.push(vm.string(&rest[..field.size])?),
            b's' => {
                let text = until_zero(rest);
                vm.charge(text.len() / 8)?;
                if text.len() == rest.len() {
                    return Err(vm.error("unfinished string in data"));
                }
                field.size = text.len() + 1;
                values.push(vm.string(text)?);
            }
            _ => values.push(layout.decode(&field, rest[..field.size].to_vec()).into()),
        }
        offset = field.offset + field.size;
    }
    vm.push_all(&values)?;
    vm.push(offset + 1)
}

fn size(vm: &mut Vm<'_>) -> Result {
    let format = vm.text_argument(1)?;
    let (mut layout, mut offset) = (Layout::new(vm, &format)?, 0);
    while let Some(field) = layout.next(vm, offset)? {
        vm.require(field.letter != b's', 1, "option 's' has no fixed size")?;
        let is_fixed = field.letter != b'c' || field.size > 0;
        vm.require(is_fixed, 1, "option 'c0' has no fixed size")?;
        offset = field.offset + field.size;
    }
    vm.push(offset)
}
