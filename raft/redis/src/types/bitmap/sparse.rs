//! BITOP with a source in segments. Except for NOT, it costs only as much as the stored segments.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::segments::{self, SEGMENT_BYTES, Text};
use crate::{Class, Context, Error, Reply, Result};

/// The most bytes of segments that it collects: half of what a request may hold, and 2^29 dense bits.
const COLLECTED_BYTES_MAX: usize = 64 << 20;

/// The work of combining one segment.
const SEGMENT_WORK: u64 = SEGMENT_BYTES as u64;

/// Full segments by index; the others are zeros.
type Contents = BTreeMap<usize, Vec<u8>>;

/// `None` unless the operation is valid for these sources, and one of them is in segments.
pub(super) fn bitop(
    context: &mut Context<'_>,
    name: &[u8],
    key: &[u8],
    sources: &[Bytes],
) -> Result<Option<Reply>> {
    let (first, others) = sources.split_at(1);
    match name {
        b"and" | b"or" | b"xor" | b"one" => {}
        b"not" if others.is_empty() => {}
        b"diff" | b"diff1" | b"andor" if !others.is_empty() => {}
        _ => return Ok(None),
    }
    let (mut length, mut has_segments) = (0, false);
    for source in sources {
        let text = Text::open(context, source)?;
        length = text.length().max(length);
        has_segments |= text.is_in_segments();
    }
    if !has_segments {
        return Ok(None);
    }
    let mut result = Contents::new();
    match name {
        b"or" => fold(context, &mut result, sources, |any, byte| any | byte)?,
        b"xor" => fold(context, &mut result, sources, |odd, byte| odd ^ byte)?,
        b"one" => result = in_exactly_one(context, sources)?,
        b"and" => {
            fold(context, &mut result, first, |_, byte| byte)?;
            fold(context, &mut result, others, |all, byte| all & byte)?;
        }
        b"not" => {
            result = ones(context, length)?;
            fold(context, &mut result, first, |one, byte| one ^ byte)?;
        }
        _ => {
            fold(context, &mut result, others, |any, byte| any | byte)?;
            match name {
                b"diff" => fold(context, &mut result, first, |any, byte| byte & !any)?,
                b"diff1" => fold(context, &mut result, first, |any, byte| !byte & any)?,
                _ => fold(context, &mut result, first, |any, byte| byte & any)?,
            }
        }
    }
    let old = context.lookup_stored(key)?;
    segments::replace(context, key, old.as_ref(), length, result)?;
    context.notify(Class::String, "set", key);
    Ok(Some(Reply::count(length)))
}

/// Combines each string into `result`. With a zero from a string, `operation` must return its other
/// argument or zero.
fn fold(
    context: &mut Context<'_>,
    result: &mut Contents,
    keys: &[Bytes],
    operation: impl Fn(u8, u8) -> u8,
) -> Result<()> {
    let (keeps_own, takes_new) = (operation(0xFF, 0) != 0, operation(0, 0xFF) != 0);
    for key in keys {
        let mut replaced = if keeps_own {
            Contents::new()
        } else {
            std::mem::take(result)
        };
        for_each_segment(context, key, &mut |index, source| {
            let mut bytes = match result.remove(&index).or_else(|| replaced.remove(&index)) {
                Some(bytes) => bytes,
                None if takes_new => zeros(result.len() + replaced.len())?,
                None => return Ok(()),
            };
            for (byte, other) in bytes.iter_mut().zip(source) {
                *byte = operation(*byte, *other);
            }
            if !keeps_own {
                bytes[source.len()..].fill(0);
            }
            result.insert(index, bytes);
            Ok(())
        })?;
    }
    Ok(())
}

/// The bits that are 1 in exactly one of the strings.
fn in_exactly_one(context: &mut Context<'_>, keys: &[Bytes]) -> Result<Contents> {
    let (mut once, mut seen) = (Contents::new(), Contents::new());
    for key in keys {
        for_each_segment(context, key, &mut |index, source| {
            let count = once.len() + seen.len();
            let take = |from: &mut Contents| from.remove(&index).map_or_else(|| zeros(count), Ok);
            let (mut single, mut any) = (take(&mut once)?, take(&mut seen)?);
            for ((single, any), byte) in single.iter_mut().zip(&mut any).zip(source) {
                *single = (*single & !byte) | (byte & !*any);
                *any |= byte;
            }
            once.insert(index, single);
            seen.insert(index, any);
            Ok(())
        })?;
    }
    Ok(once)
}

/// Visits the stored segments of a string in either layout.
fn for_each_segment(
    context: &mut Context<'_>,
    key: &[u8],
    visit: &mut dyn FnMut(usize, &[u8]) -> Result<()>,
) -> Result<()> {
    let text = Text::open(context, key)?;
    for part in text.parts(context, &(0..text.length())) {
        let (offset, bytes) = part?;
        for (index, segment) in (offset / SEGMENT_BYTES..).zip(bytes.chunks(SEGMENT_BYTES)) {
            context.charge(SEGMENT_WORK)?;
            visit(index, segment)?;
        }
    }
    Ok(())
}

/// A string of `length` bytes in which all bits are 1.
fn ones(context: &Context<'_>, length: usize) -> Result<Contents> {
    check_count(length.div_ceil(SEGMENT_BYTES))?;
    context.charge(length as u64)?;
    let segments = (0..length).step_by(SEGMENT_BYTES).map(|start| {
        let mut bytes = vec![0; SEGMENT_BYTES];
        bytes[..SEGMENT_BYTES.min(length - start)].fill(0xFF);
        bytes
    });
    Ok(segments.enumerate().collect())
}

/// One more segment besides `count` others.
fn zeros(count: usize) -> Result<Vec<u8>> {
    check_count(count + 1).map(|()| vec![0; SEGMENT_BYTES])
}

fn check_count(count: usize) -> Result<()> {
    if count > COLLECTED_BYTES_MAX / SEGMENT_BYTES {
        return Err(Error::new(format!(
            "ERR BITOP needs over {COLLECTED_BYTES_MAX} bytes for the used segments of its result"
        )));
    }
    Ok(())
}
