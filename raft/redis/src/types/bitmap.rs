//! The commands that treat a string as bits. Bit 0 is the highest bit of the first byte.
//!
//! They read and write only the parts that they need of a string in segments.

mod field;
mod sparse;
#[cfg(test)]
mod tests;
mod words;

use std::ops::Range;

use bytes::Bytes;

use crate::arguments::{integer, keyword};
use crate::segments::Text;
use crate::table::commands;
use crate::{Class, Context, Error, Kind, Reply, Result, Rules, keys};

commands! {
    Bitmap:
    "bitcount" -2 [ReadOnly; PassesValues] OneKey: Read, View => bitcount, "2.6.0"
        "Counts the bits that are 1." { option_rule: (Rules::counts_bits_to_end, |arguments| arguments.len() == 3) };
    "bitfield" -2 [Write DenyOom] OneKey: ReadWrite, Log => field::bitfield, "3.2.0"
        "Reads and changes integers of any width within a string.";
    "bitfield_ro" -2 [ReadOnly Fast] OneKey: Read, View => field::bitfield_ro, "6.0.0" "Like BITFIELD, but only reads.";
    "bitop" -4 [Write DenyOom] Range(2, -1, 1): Write Read, Log => bitop, "2.6.0"
        "Stores the AND, OR, XOR, NOT, DIFF, DIFF1, ANDOR or ONE of strings.";
    "bitpos" -3 [ReadOnly; PassesValues] OneKey: Read, View => bitpos, "2.8.7" "Returns the offset of the first 0 or 1.";
    "getbit" 3 [ReadOnly Fast] OneKey: Read, View => field::getbit, "2.2.0" "Returns one bit of a string.";
    "setbit" 4 [Write DenyOom] OneKey: ReadWrite, Log => field::setbit, "2.2.0"
        "Changes one bit and returns its old value.";
}

fn bitcount(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let text = Text::open(context, &arguments[1])?;
    if !text.exists() {
        return Ok(Reply::Integer(0));
    }
    let (start, stop) = match &arguments[2..] {
        [] => (0, -1),
        [start] if context.rules.counts_bits_to_end() => (integer(start)?, -1),
        [start, stop] | [start, stop, _] => (integer(start)?, integer(stop)?),
        _ => return Err(Error::syntax()),
    };
    if stop < start && start < 0 {
        return Ok(Reply::Integer(0));
    }
    let bits = bit_range(text.length(), start, stop, unit_bits(arguments.get(4))?);
    let mut count = 0;
    for part in bit_parts(context, &text, bits) {
        let (_, bytes, within) = part?;
        count += words::count(&bytes, &within);
    }
    Ok(Reply::count(count))
}

fn bitpos(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let wanted = match integer(&arguments[2])? {
        bit @ (0 | 1) => bit == 1,
        _ => return Err(Error::of("ERR The bit argument must be 1 or 0.")),
    };
    let text = Text::open(context, &arguments[1])?;
    if !text.exists() {
        return Ok(Reply::Integer(-i64::from(wanted)));
    }
    if arguments.len() > 6 {
        return Err(Error::syntax());
    }
    let bound = |at: usize| arguments.get(at).map(|bound| integer(bound)).transpose();
    let (start, unit, stop) = (bound(3)?, unit_bits(arguments.get(5))?, bound(4)?);
    let bits = bit_range(text.length(), start.unwrap_or(0), stop.unwrap_or(-1), unit);
    Ok(match first_bit(context, &text, bits.clone(), wanted)? {
        Some(offset) => Reply::count(offset),
        // Without an end, the string continues with zeros.
        None if !wanted && stop.is_none() && !bits.is_empty() => Reply::count(bits.end),
        None => Reply::Integer(-1),
    })
}

fn first_bit(
    context: &Context<'_>,
    text: &Text<'_>,
    bits: Range<usize>,
    wanted: bool,
) -> Result<Option<usize>> {
    let mut next = bits.start;
    for part in bit_parts(context, text, bits.clone()) {
        let (start, bytes, within) = part?;
        if !wanted && next < start {
            break;
        }
        next = start + within.end;
        if let Some(offset) = words::find(&bytes, &within, wanted) {
            return Ok(Some(start + offset));
        }
    }
    Ok((!wanted && next < bits.end).then_some(next))
}

/// The stored parts that have some of `bits`: the offset of the first bit, the bytes, and those bits
/// counted from there.
fn bit_parts<'a>(
    context: &'a Context<'_>,
    text: &Text<'_>,
    bits: Range<usize>,
) -> impl Iterator<Item = Result<(usize, Bytes, Range<usize>)>> + use<'a> {
    let parts = text.parts(context, &(bits.start / 8..bits.end.div_ceil(8)));
    let parts = parts.map(move |part| {
        let (offset, bytes) = part?;
        let start = offset * 8;
        let end = bits.end.saturating_sub(start).min(bytes.len() * 8);
        let within = bits.start.saturating_sub(start)..end;
        Ok((!within.is_empty()).then_some((start, bytes, within)))
    });
    parts.filter_map(Result::transpose)
}

fn bitop(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (key, sources) = (&arguments[2], &arguments[3..]);
    if context.rules.has_segments()
        && let Some(reply) = sparse::bitop(context, &keyword(&arguments[1]), key, sources)?
    {
        return Ok(reply);
    }
    let result = match &keyword(&arguments[1])[..] {
        name if is_comparison(name) && !context.rules.has_bitop_comparisons() => {
            return Err(Error::syntax());
        }
        b"diff" => with_others(context, "DIFF", sources, |first, any| first & !any)?,
        b"diff1" => with_others(context, "DIFF1", sources, |first, any| !first & any)?,
        b"andor" => with_others(context, "ANDOR", sources, |first, any| first & any)?,
        b"one" => in_exactly_one(context, sources)?,
        b"and" => combine(context, sources, 0xFF, |one, other| one & other)?,
        b"or" => combine(context, sources, 0, |one, other| one | other)?,
        b"xor" => combine(context, sources, 0, |one, other| one ^ other)?,
        b"not" if sources.len() == 1 => combine(context, sources, 0, |_, byte| !byte)?,
        b"not" => {
            return Err(Error::of(
                "ERR BITOP NOT must be called with a single source key.",
            ));
        }
        _ => return Err(Error::syntax()),
    };
    let old = context.lookup_stored(key)?;
    if !result.is_empty() {
        context.set_string(key, old.as_ref(), &result, None)?;
        context.notify(Class::String, "set", key);
    } else if let Some(old) = old {
        keys::delete(context, key, &old)?;
    }
    Ok(Reply::count(result.len()))
}

/// Whether an operation of BITOP needs `Rules::has_bitop_comparisons`.
fn is_comparison(name: &[u8]) -> bool {
    matches!(&keyword(name)[..], b"diff" | b"diff1" | b"andor" | b"one")
}

/// Combines the first string with the OR of the others.
fn with_others(
    context: &mut Context<'_>,
    name: &str,
    keys: &[Bytes],
    operation: impl Fn(u8, u8) -> u8,
) -> Result<Vec<u8>> {
    if keys.len() < 2 {
        return Err(Error::new(format!(
            "ERR BITOP {name} must be called with at least two source keys."
        )));
    }
    let first = string_at(context, &keys[0])?;
    let mut result = combine(context, &keys[1..], 0, |one, other| one | other)?;
    result.resize(result.len().max(first.len()), 0);
    for (any, byte) in result.iter_mut().zip(&first) {
        *any = operation(*byte, *any);
    }
    for any in &mut result[first.len()..] {
        *any = operation(0, *any);
    }
    Ok(result)
}

/// The bits that are 1 in exactly one of the strings.
fn in_exactly_one(context: &mut Context<'_>, keys: &[Bytes]) -> Result<Vec<u8>> {
    let (mut once, mut seen) = (Vec::new(), Vec::new());
    for key in keys {
        let source = string_at(context, key)?;
        once.resize(once.len().max(source.len()), 0_u8);
        seen.resize(once.len(), 0_u8);
        for ((single, any), byte) in once.iter_mut().zip(&mut seen).zip(&source) {
            *single = (*single & !byte) | (byte & !*any);
            *any |= byte;
        }
    }
    Ok(once)
}

/// An absent key is an empty string.
fn string_at(context: &mut Context<'_>, key: &[u8]) -> Result<Bytes> {
    let found = context.lookup_as(key, Kind::String)?;
    Ok(found.map_or_else(Bytes::new, |value| value.body))
}

/// Folds strings byte by byte, starting with `initial`. Shorter ones continue with zeros.
fn combine(
    context: &mut Context<'_>,
    keys: &[Bytes],
    initial: u8,
    operation: impl Fn(u8, u8) -> u8,
) -> Result<Vec<u8>> {
    let (mut result, mut padding) = (Vec::new(), initial);
    // Behind this length, the zeros of a short source change nothing. Only AND clears bytes.
    let mut clearable = if operation(0xFF, 0) == 0 {
        usize::MAX
    } else {
        0
    };
    for key in keys {
        let source = string_at(context, key)?;
        let cleared = source.len()..result.len().min(clearable).max(source.len());
        clearable = clearable.min(source.len());
        // Reading the source was charged; the rest of the result was not.
        context.charge(if context.rules.charges_cleared_bytes_only() {
            cleared.len()
        } else {
            result.len().saturating_sub(source.len())
        } as u64)?;
        result.resize(result.len().max(source.len()), padding);
        for (byte, other) in result.iter_mut().zip(&source) {
            *byte = operation(*byte, *other);
        }
        result[cleared].fill(0);
        padding = operation(padding, 0);
    }
    Ok(result)
}

fn unit_bits(argument: Option<&Bytes>) -> Result<usize> {
    match argument.map(|unit| keyword(unit)).as_deref() {
        None | Some(b"byte") => Ok(8),
        Some(b"bit") => Ok(1),
        _ => Err(Error::syntax()),
    }
}

/// The bits of the units from `start` to `stop`. A bound before the string means its first unit.
fn bit_range(bytes: usize, start: i64, stop: i64, unit_bits: usize) -> Range<usize> {
    let length = bytes * 8 / unit_bits;
    let resolve = |bound: i64| {
        let distance =
            usize::try_from(bound.unsigned_abs()).map_or(length, |units| units.min(length));
        if bound < 0 {
            length - distance
        } else {
            distance
        }
    };
    let (start, end) = (resolve(start), length.min(resolve(stop) + 1));
    if start < end {
        start * unit_bits..end * unit_bits
    } else {
        0..0
    }
}

/// The bytes from `start` on, with zeros after the end of the string.
fn padded<const BYTES: usize>(text: &[u8], start: usize) -> [u8; BYTES] {
    let rest = text.get(start..).unwrap_or_default();
    rest.first_chunk().copied().unwrap_or_else(|| {
        let mut bytes = [0; BYTES];
        bytes[..rest.len()].copy_from_slice(rest);
        bytes
    })
}
