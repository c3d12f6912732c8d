//! The items of a listpack. Each ends with its own size, for reading backwards.

use bytes::{Buf, BufMut, Bytes};

use super::encoder::put_length;
use super::packed::{END, take, take_integer, take_size, text};

/// The header and the end byte.
const FRAME_BYTES: u64 = 7;
/// Five groups of 7 bits hold any 32-bit size.
const SIZE_BYTES_MAX: usize = 5;

/// How the sizes 2^14 - 1, 2^21 - 1 and 2^28 - 1 are written after an item.
///
/// Most servers compute the width of a size instead of reading it, so they read only their own form,
/// and may abort on the other one. A stream has no encoding that avoids these sizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SizeForm {
    /// With a group of zeros first. This is the form of DUMP, and so a part of the log format.
    #[default]
    Padded,
    /// Like every other size, as the first releases of Redis 8.8, Redis 8.10 and Valkey 9.1 write it.
    Shortest,
}

/// A listpack that is being written.
#[derive(Default)]
pub(super) struct Listpack {
    items: Vec<u8>,
    count: u16,
    form: SizeForm,
    /// Whether the other form would give other bytes.
    pub(super) depends_on_form: bool,
}

impl Listpack {
    pub(super) fn new(form: SizeForm) -> Self {
        Self {
            form,
            ..Self::default()
        }
    }

    pub(super) fn push_integer(&mut self, number: u64) {
        let start = self.items.len();
        match number {
            0..0x80 => self.items.put_uint(number, 1),
            0x80..0x1000 => self.items.put_uint(0xC000 | number, 2),
            _ => {
                self.items.push(0xF4);
                self.items.put_u64_le(number);
            }
        }
        self.end_item(start);
    }

    pub(super) fn push_string(&mut self, string: &[u8]) {
        let start = self.items.len();
        match string.len() as u64 {
            length @ 0..0x40 => self.items.put_uint(0x80 | length, 1),
            length @ 0x40..0x1000 => self.items.put_uint(0xE000 | length, 2),
            length => self.items.put_uint_le((length << 8) | 0xF0, 5),
        }
        self.items.put_slice(string);
        self.end_item(start);
    }

    /// Appends the listpack as an RDB string.
    pub(super) fn finish(self, out: &mut Vec<u8>) {
        let total = self.items.len() as u64 + FRAME_BYTES;
        put_length(out, total);
        out.put_uint_le(total, 4);
        out.put_u16_le(self.count);
        out.put_slice(&self.items);
        out.push(END);
    }

    fn end_item(&mut self, start: usize) {
        let size = self.items.len() - start;
        let depends_on_form = matches!(size, 0x3FFF | 0x1F_FFFF | 0xFFF_FFFF);
        self.depends_on_form |= depends_on_form;
        let is_padded = depends_on_form && self.form == SizeForm::Padded;
        let highest = size.ilog2() / 7 + u32::from(is_padded);
        for group in (0..=highest).rev() {
            let bits = (size >> (7 * group)).to_le_bytes()[0];
            self.items
                .push(if group == highest { bits } else { bits | 0x80 });
        }
        self.count = self.count.saturating_add(1);
    }
}

/// Reads an item with its size in either form.
pub(super) fn take_item(rest: &mut Bytes) -> Option<Bytes> {
    let before = rest.len();
    let item = match rest.try_get_u8().ok()? {
        first @ 0..0x80 => text(first.into()),
        first @ 0x80..0xC0 => take(rest, (first & 0x3F).into())?,
        first @ 0xC0..0xE0 => {
            text((i16::from_be_bytes([first, rest.try_get_u8().ok()?]) << 3 >> 3).into())
        }
        first @ 0xE0..0xF0 => {
            let length = u16::from_be_bytes([first & 0x0F, rest.try_get_u8().ok()?]);
            take(rest, length.into())?
        }
        0xF0 => take_size(rest).and_then(|length| take(rest, length))?,
        first @ 0xF1..=0xF3 => text(take_integer(rest, usize::from(first - 0xF0) + 1)?),
        0xF4 => text(take_integer(rest, 8)?),
        _ => return None,
    };
    let (size, mut stated) = ((before - rest.len()) as u64, 0);
    for index in 0..SIZE_BYTES_MAX {
        let group = rest
            .try_get_u8()
            .ok()
            .filter(|group| (*group < 0x80) == (index == 0))?;
        stated = (stated << 7) | u64::from(group & 0x7F);
        if stated == size {
            return Some(item);
        }
    }
    None
}

#[cfg(test)]
mod tests;
