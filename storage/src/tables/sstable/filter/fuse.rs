//! A binary fuse filter: small and precise (Graf, Lemire: Binary Fuse Filters, 2022).
//!
//! Each key has three one-byte slots in consecutive segments, whose XOR is its fingerprint. The
//! false positive rate is 1/256. Construction uses peeling: a slot used by only one key can be set
//! last, so that key is removed, which leaves further slots with only one key.

use bytes::Bytes;

use crate::base::codec::{Reader, index};
use crate::tables::sstable::format::BLOCK_BYTES_MAX;

/// The kind in the tail.
pub(super) const KIND: u8 = 2;

/// Seed, count of segments, and the tail: kind, the logarithm of a segment's length, two zero bytes.
const TRAILER_BYTES: usize = 16;

const SLOTS: u32 = 3;

/// Segments have at most 2^18 slots, which fit the second-level cache.
const SEGMENT_BITS_MAX: u8 = 18;

/// An attempt fails at most 1% of the time, so this limit is never reached in practice.
const TRIES_MAX: u64 = 100;

/// The parameters that map hashes to slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shape {
    seed: u64,
    /// Segments in which a first slot may be.
    segment_count: u32,
    segment_bits: u8,
}

impl Shape {
    /// The shape for so many keys, with the constants of the paper.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is an estimate, and the filter says what came of it"
    )]
    fn of(key_count: usize) -> Option<Self> {
        let keys = (key_count.max(2)) as f64;
        let segment_bits = (keys.ln() / 3.33_f64.ln() + 2.25).floor() as u8;
        let segment_bits = segment_bits.min(SEGMENT_BITS_MAX);
        let factor = (0.875 + 0.25 * 1e6_f64.ln() / keys.ln()).max(1.125);
        let slots = (keys * factor).round();
        let segments = (slots / f64::from(1_u32 << segment_bits)).ceil();
        let segment_count = (segments as u32).saturating_sub(SLOTS - 1).max(1);
        let shape = Self {
            seed: 0,
            segment_count,
            segment_bits,
        };
        shape.slot_count().is_some().then_some(shape)
    }

    /// The count of slots; none when a block cannot hold them.
    fn slot_count(self) -> Option<usize> {
        let segments = u64::from(self.segment_count) + u64::from(SLOTS - 1);
        let slots = usize::try_from(segments << self.segment_bits).ok()?;
        (slots <= BLOCK_BYTES_MAX - TRAILER_BYTES).then_some(slots)
    }

    /// The slots of a hash, each in another segment, and its fingerprint.
    fn slots(self, hash: u64) -> ([usize; 3], u8) {
        self.slots_of_mixed(mix(hash.wrapping_add(self.seed)))
    }

    /// The first slot rises with `mixed`.
    fn slots_of_mixed(self, mixed: u64) -> ([usize; 3], u8) {
        let first_slots = u64::from(self.segment_count) << self.segment_bits;
        let first = (u128::from(mixed) * u128::from(first_slots)) >> 64;
        let first = u64::try_from(first).expect("it is below the count of slots");
        let segment = 1_u64 << self.segment_bits;
        let second = (first + segment) ^ ((mixed >> 18) & (segment - 1));
        let third = (first + 2 * segment) ^ (mixed & (segment - 1));
        let [fingerprint, ..] = (mixed ^ (mixed >> 32)).to_le_bytes();
        ([first, second, third].map(index), fingerprint)
    }
}

/// Builds a filter over `hashes`. None when it would be longer than a block may be.
pub(super) fn build(hashes: &[u64]) -> Option<Vec<u8>> {
    Shape::of(hashes.len())?;
    (1..=TRIES_MAX).find_map(|attempt| build_with(hashes, mix(attempt)))
}

/// Also `None` if this seed fails.
fn build_with(hashes: &[u64], seed: u64) -> Option<Vec<u8>> {
    let mixed = hashes.iter().map(|hash| mix(hash.wrapping_add(seed)));
    let mut mixed: Vec<_> = mixed.collect();
    // In this order, the slots in use stay in the processor's cache. Duplicates cannot be peeled.
    mixed.sort_unstable();
    mixed.dedup();
    let shape = Shape {
        seed,
        ..Shape::of(mixed.len())?
    };
    let slot_count = shape.slot_count()?;
    let order = peel(&mixed, shape, slot_count)?;
    let mut slots = vec![0_u8; slot_count];
    for (hash, alone) in order.into_iter().rev() {
        let ([first, second, third], fingerprint) = shape.slots_of_mixed(hash);
        slots[alone] = 0;
        slots[alone] = fingerprint ^ slots[first] ^ slots[second] ^ slots[third];
    }
    slots.extend_from_slice(&shape.seed.to_le_bytes());
    slots.extend_from_slice(&shape.segment_count.to_le_bytes());
    slots.extend_from_slice(&[KIND, shape.segment_bits, 0, 0]);
    Some(slots)
}

/// The peeling order: each mixed hash with a slot that no later one uses. `None` if this seed fails.
fn peel(hashes: &[u64], shape: Shape, slot_count: usize) -> Option<Vec<(u64, usize)>> {
    // Per slot, the count and XOR of its hashes. At count 1, the XOR is the remaining hash.
    let mut counts = vec![0_u32; slot_count];
    let mut sums = vec![0_u64; slot_count];
    for &hash in hashes {
        for slot in shape.slots_of_mixed(hash).0 {
            counts[slot] += 1;
            sums[slot] ^= hash;
        }
    }
    let mut alone: Vec<usize> = (0..slot_count).filter(|slot| counts[*slot] == 1).collect();
    let mut order = Vec::with_capacity(hashes.len());
    while let Some(slot) = alone.pop() {
        if counts[slot] != 1 {
            continue;
        }
        let hash = sums[slot];
        order.push((hash, slot));
        for other in shape.slots_of_mixed(hash).0 {
            counts[other] -= 1;
            sums[other] ^= hash;
            if counts[other] == 1 {
                alone.push(other);
            }
        }
    }
    (order.len() == hashes.len()).then_some(order)
}

/// A decoded fuse filter.
#[derive(Clone, Debug)]
pub(in crate::tables::sstable) struct Fuse {
    slots: Bytes,
    shape: Shape,
}

impl Fuse {
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let slots_end = bytes.len().checked_sub(TRAILER_BYTES)?;
        let mut reader = Reader::new(&bytes[slots_end..]);
        let (seed, segment_count) = (reader.u64()?, reader.u32()?);
        let [kind, segment_bits, 0, 0] = reader.array()? else {
            return None;
        };
        let shape = Shape {
            seed,
            segment_count,
            segment_bits,
        };
        let known = kind == KIND && segment_bits <= SEGMENT_BITS_MAX && segment_count > 0;
        let whole = known && shape.slot_count() == Some(slots_end);
        bytes.truncate(slots_end);
        whole.then_some(Self {
            slots: bytes,
            shape,
        })
    }

    pub(super) fn may_contain(&self, hash: u64) -> bool {
        let ([first, second, third], fingerprint) = self.shape.slots(hash);
        self.slots[first] ^ self.slots[second] ^ self.slots[third] == fingerprint
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        for slot in self.shape.slots(hash).0 {
            kelp_mapped::prefetch(&self.slots[slot]);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.slots.len()
    }
}

/// The finalizer of `MurmurHash3`.
fn mix(mut hash: u64) -> u64 {
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xFF51_AFD7_ED55_8CCD);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xC4CE_B9FE_1A85_EC53);
    hash ^ (hash >> 33)
}
