//! Reads a compressed bitmap of Redis 8.12 as the string that has the same bits.
//!
//! The encoding is the portable form of 64-bit Roaring bitmaps: buckets of 2^32 bits, each with
//! containers of 2^16 bits. What is accepted here is part of the log format.

use std::io::Read;

use bytes::{Buf, Bytes};

use super::decoder::{Decoder, RdbError, Result};
use crate::segments::LENGTH_MAX;

/// Starts a bucket without containers of runs.
const COOKIE_PLAIN: u32 = 12_346;
/// Starts any other bucket, below its number of containers.
const COOKIE_RUNS: u32 = 12_347;
/// A bucket with runs has a table of offsets from this many containers on.
const OFFSETS_COUNT_MIN: usize = 4;
/// A container with more bits set has all its bits instead of their positions.
const POSITIONS_COUNT_MAX: usize = 4_096;
const CONTAINER_BYTES: usize = 8 << 10;

impl<R: Read> Decoder<R> {
    pub(super) fn bitmap(&mut self) -> Result<Bytes> {
        let (length, encoded) = (self.length()?, self.string()?);
        if length > LENGTH_MAX as u64 {
            return Err(RdbError::Unfit("a bitmap is longer than a string can be"));
        }
        let mut text = vec![0; self.reserve(length)?];
        expand(&encoded, &mut text).ok_or(RdbError::Malformed("bitmap"))?;
        Ok(text.into())
    }
}

/// Sets the bits in `text`. Positions must ascend, so the work is linear in the two sizes.
fn expand(mut rest: &[u8], text: &mut [u8]) -> Option<()> {
    match rest.try_get_u64_le().ok()? {
        0 => {}
        // No string is long enough for a later bucket.
        1 if rest.try_get_u32_le().ok()? == 0 => expand_bucket(&mut rest, text)?,
        _ => return None,
    }
    rest.is_empty().then_some(())
}

fn expand_bucket(rest: &mut &[u8], text: &mut [u8]) -> Option<()> {
    let (count, run_flags) = match rest.try_get_u32_le().ok()? {
        COOKIE_PLAIN => (rest.try_get_u32_le().ok()?.try_into().ok()?, &[][..]),
        cookie if cookie & 0xFFFF == COOKIE_RUNS => {
            let count = (cookie >> 16) as usize + 1;
            (count, rest.split_off(..count.div_ceil(8))?)
        }
        _ => return None,
    };
    let mut headers = rest.split_off(..count.checked_mul(4)?)?;
    if run_flags.is_empty() || count >= OFFSETS_COUNT_MIN {
        rest.split_off(..headers.len())?;
    }
    let mut previous = None;
    for index in 0..count {
        let (number, bit_count) = (short(&mut headers)?, short(&mut headers)? + 1);
        (previous.replace(number) < Some(number)).then_some(())?;
        let part = text.get_mut(number * CONTAINER_BYTES..)?;
        let flags = run_flags.get(index / 8).unwrap_or(&0);
        let has_runs = flags & (1 << (index % 8)) != 0;
        let set_count = if has_runs {
            let run_count = short(rest)?;
            set_runs(part, (0..run_count).map(|_| short(rest).zip(short(rest))))?
        } else if bit_count <= POSITIONS_COUNT_MAX {
            set_runs(part, (0..bit_count).map(|_| Some((short(rest)?, 0))))?
        } else {
            let mut set_count = 0;
            let bytes = rest.split_off(..CONTAINER_BYTES)?.iter().enumerate();
            for (at, byte) in bytes.filter(|(_, byte)| **byte != 0) {
                *part.get_mut(at)? = byte.reverse_bits();
                set_count += byte.count_ones() as usize;
            }
            set_count
        };
        (set_count == bit_count).then_some(())?;
    }
    Some(())
}

/// Each run is its first position and the number of further ones. Returns how many bits it set.
fn set_runs(part: &mut [u8], runs: impl Iterator<Item = Option<(usize, usize)>>) -> Option<usize> {
    let (mut next, mut set_count) = (0, 0);
    for run in runs {
        let (first, further) = run?;
        let last = first + further;
        (next <= first && last < 8 * CONTAINER_BYTES).then_some(())?;
        for at in first / 8..=last / 8 {
            let (before, after) = (
                first.saturating_sub(8 * at),
                (8 * at + 7).saturating_sub(last),
            );
            *part.get_mut(at)? |= (0xFF >> before) & (0xFF << after);
        }
        (next, set_count) = (last + 1, set_count + further + 1);
    }
    Some(set_count)
}

fn short(rest: &mut &[u8]) -> Option<usize> {
    rest.try_get_u16_le().ok().map(usize::from)
}
