//! The sparse encoding: runs of equal registers. Each function accepts a malformed body.

use std::ops::Range;

use crate::{Error, Result};

/// The highest value that the five bits of a run can hold.
pub(super) const VALUE_MAX: u8 = 32;
/// The longest run of a value other than zero: its length has two bits.
const VALUE_RUN_MAX: usize = 4;
/// The longest run of zeros that is one byte: its length has six bits.
const SHORT_RUN_MAX: usize = 64;

/// The bytes to replace and their replacement, if register `index` is below `value`.
pub(super) fn raise(
    body: &[u8],
    index: usize,
    value: u8,
) -> Result<Option<(Range<usize>, Vec<u8>)>> {
    let (mut rest, mut offset, mut previous, mut start) = (body, index, None, 0);
    let old = loop {
        let at = body.len() - rest.len();
        let run = Run::take(&mut rest)?;
        if offset < run.length {
            break run;
        }
        (offset, previous, start) = (offset - run.length, Some(run), at);
    };
    if old.value >= value {
        return Ok(None);
    }
    let next = (!rest.is_empty())
        .then(|| Run::take(&mut rest))
        .transpose()?;
    let parts = [
        (old.value, offset),
        (value, 1),
        (old.value, old.length - offset - 1),
    ];
    let parts = parts.map(|(value, length)| Run { value, length });
    let runs = previous.into_iter().chain(parts).chain(next);
    Ok(Some((start..body.len() - rest.len(), join(runs))))
}

/// Raises `registers` to those of the body, which must cover them exactly.
pub(super) fn merge_into(mut body: &[u8], mut registers: &mut [u8]) -> Result<()> {
    while !body.is_empty() || !registers.is_empty() {
        let run = Run::take(&mut body)?;
        let covered = registers
            .split_off_mut(..run.length)
            .ok_or_else(malformed)?;
        if run.value > 0 {
            for register in covered {
                *register = run.value.max(*register);
            }
        }
    }
    Ok(())
}

/// The shortest body for registers of at most `VALUE_MAX`.
pub(super) fn encode(registers: &[u8]) -> Vec<u8> {
    let runs = registers.chunk_by(u8::eq).flat_map(|equal| {
        equal.chunks(if equal[0] == 0 {
            equal.len()
        } else {
            VALUE_RUN_MAX
        })
    });
    join(runs.map(|run| Run {
        value: run[0],
        length: run.len(),
    }))
}

/// The text of PFDEBUG DECODE.
pub(super) fn describe(mut body: &[u8]) -> Result<String> {
    let mut words = Vec::new();
    while let Some(first) = body.first().copied() {
        let Run { value, length } = Run::take(&mut body)?;
        words.push(match first {
            ..0x40 => format!("z:{length}"),
            0x40..0x80 => format!("Z:{length}"),
            0x80.. => format!("v:{value},{length}"),
        });
    }
    Ok(words.join(" "))
}

/// Encodes runs. It drops empty ones, and joins equal neighbours that fit one byte.
fn join(runs: impl Iterator<Item = Run>) -> Vec<u8> {
    let (mut runs, mut out) = (runs.filter(|run| run.length > 0).peekable(), Vec::new());
    while let Some(Run { value, mut length }) = runs.next() {
        while let Some(next) =
            runs.next_if(|next| next.value == value && length + next.length <= VALUE_RUN_MAX)
        {
            length += next.length;
        }
        let [low, high, ..] = (length - 1).to_le_bytes();
        match value {
            0 if length <= SHORT_RUN_MAX => out.push(low),
            0 => out.extend([0x40 | high, low]),
            _ => out.push(0x80 | (value - 1) << 2 | low),
        }
    }
    out
}

fn malformed() -> Error {
    Error::of("INVALIDOBJ Corrupted HLL object detected")
}

#[derive(Clone, Copy)]
struct Run {
    value: u8,
    length: usize,
}

impl Run {
    #[inline]
    fn take(body: &mut &[u8]) -> Result<Self> {
        let (value, high, low, rest) = match *body {
            [low @ ..0x40, rest @ ..] => (0, 0, *low, rest),
            [high @ 0x40..0x80, low, rest @ ..] => (0, high & 0x3F, *low, rest),
            [byte @ 0x80..=0xFF, rest @ ..] => ((byte >> 2 & 0x1F) + 1, 0, byte & 0x03, rest),
            _ => return Err(malformed()),
        };
        *body = rest;
        let length = usize::from(u16::from_be_bytes([high, low])) + 1;
        Ok(Self { value, length })
    }
}
