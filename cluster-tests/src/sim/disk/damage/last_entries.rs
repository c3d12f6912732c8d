//! The end of a log that nothing durable proves to have been synced.

use std::ops::Range;
use std::path::{Path, PathBuf};

use kelp_storage::seams::Vfs;
use kelp_storage::testing::MemFs;

use super::{Damage, DamageDone, long, witnessed_bytes};
use crate::sim::SimRng;

const MAGIC: &[u8] = b"KFRM";
const FRAME_HEADER_BYTES: usize = 40;
const RECORD_HEADER_BYTES: usize = 8;
/// The record kind of a log entry.
const APPEND: u8 = 1;

/// Flips a bit of the last entries, if the log is in the state that [`LastEntries`](super::DamageTarget::LastEntries)
/// names.
pub(super) fn flip(memory: &MemFs, rng: &SimRng, paths: &[PathBuf]) -> Option<DamageDone> {
    let written = |path: &&PathBuf| {
        let durable = memory.durable_bytes(path);
        durable.is_ok_and(|bytes| last_frame(&bytes).is_some())
    };
    let path = paths.iter().rev().find(written)?;
    let durable = memory.durable_bytes(path).ok()?;
    let frame = last_frame(&durable)?;
    let is_last = last_frame(&visible(memory, path)?).as_ref() == Some(&frame);
    if !is_last || witnessed_bytes(&durable) > frame.start || !has_entry(&durable[frame.clone()]) {
        return None;
    }
    // Every non-zero byte is covered by a check.
    let places: Vec<usize> = frame.filter(|place| durable[*place] != 0).collect();
    let offset = *rng.pick(&places);
    let flipped = durable[offset] ^ (1 << rng.below(8));
    let done = memory.overwrite_durable(path, long(offset), &[flipped]);
    done.unwrap_or(false).then(|| DamageDone {
        damage: Damage::BitFlip,
        path: path.clone(),
        offset: long(offset),
        bytes: 1,
        missing_at: None,
    })
}

fn visible(memory: &MemFs, path: &Path) -> Option<Vec<u8>> {
    let file = memory.open(path).ok()?;
    let mut bytes = vec![0; usize::try_from(file.len().ok()?).ok()?];
    let count = file.read_at(&mut bytes, 0).ok()?;
    bytes.truncate(count);
    Some(bytes)
}

/// The last frame with records.
fn last_frame(bytes: &[u8]) -> Option<Range<usize>> {
    let starts = (0..bytes.len()).step_by(8).rev();
    let mut frames = starts.filter(|start| bytes[*start..].starts_with(MAGIC));
    frames.find_map(|start| {
        let length = bytes.get(start + 8..start + 12)?.try_into().ok()?;
        let length = usize::try_from(u32::from_le_bytes(length)).ok()?;
        let end = start + FRAME_HEADER_BYTES + length;
        (length > 0 && end <= bytes.len()).then_some(start..end)
    })
}

fn has_entry(frame: &[u8]) -> bool {
    let mut records = frame.get(FRAME_HEADER_BYTES..).unwrap_or_default();
    while let Some(length) = records.first_chunk::<4>() {
        let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
        if records.get(RECORD_HEADER_BYTES) == Some(&APPEND) {
            return true;
        }
        let end = length
            .saturating_add(RECORD_HEADER_BYTES)
            .min(records.len());
        records = records.get(end.next_multiple_of(8)..).unwrap_or_default();
    }
    false
}
