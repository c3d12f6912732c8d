//! A blocked Bloom filter: cheap to build.
//!
//! All probes of a key fall into one line of 64 bytes, so a lookup costs one cache miss; at ten
//! bits per key and six probes about one absent key in a hundred passes.

use bytes::Bytes;

use crate::tables::sstable::format::BLOCK_BYTES_MAX;

/// A cache line.
pub(super) const LINE_BYTES: usize = 64;
pub(super) const LINE_BITS: u32 = 512;
/// Kind, count of probes and two zero bytes, behind the lines.
const TAIL_BYTES: usize = 4;
/// The kind in the tail.
pub(super) const KIND: u8 = 1;
/// More probes cost time and win nothing up to twenty bits per key.
const PROBES_MAX: u8 = 12;

/// Builds a filter from one hash per key; `bits_per_key` > 0. `None` if too large for a block.
pub(super) fn build(hashes: &[u64], bits_per_key: u8) -> Option<Vec<u8>> {
    let bits = hashes.len().checked_mul(usize::from(bits_per_key))?;
    let line_count = bits.div_ceil(LINE_BYTES * 8).max(1);
    let bytes = line_count
        .checked_mul(LINE_BYTES)?
        .checked_add(TAIL_BYTES)?;
    if bytes > BLOCK_BYTES_MAX || u32::try_from(line_count).is_err() {
        return None;
    }
    // The optimum for lines of 64 bytes: a little under bits * ln 2.
    let probes = u8::try_from((u32::from(bits_per_key) * 3 + 2) / 5)
        .unwrap_or(PROBES_MAX)
        .clamp(1, PROBES_MAX);
    let mut out = vec![0; bytes - TAIL_BYTES];
    for &hash in hashes {
        let line = line(&out, hash);
        for bit in bits_of(hash, probes) {
            out[line + bit / 8] |= 1 << (bit % 8);
        }
    }
    out.extend_from_slice(&[KIND, probes, 0, 0]);
    Some(out)
}

/// A decoded Bloom filter.
#[derive(Clone, Debug)]
pub(in crate::tables::sstable) struct Bloom {
    lines: Bytes,
    probes: u8,
}

impl Bloom {
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let &[.., kind, probes, 0, 0] = &*bytes else {
            return None;
        };
        bytes.truncate(bytes.len() - TAIL_BYTES);
        let lines = bytes.len() / LINE_BYTES;
        let known = kind == KIND && (1..=PROBES_MAX).contains(&probes);
        let whole = lines > 0 && bytes.len().is_multiple_of(LINE_BYTES);
        let bounded = u32::try_from(lines).is_ok();
        (known && whole && bounded).then_some(Self {
            lines: bytes,
            probes,
        })
    }

    /// Whether the table may hold the key with this hash: never false for one that it holds.
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        let start = line(&self.lines, hash);
        let line = &self.lines[start..start + LINE_BYTES];
        bits_of(hash, self.probes).all(|bit| line[bit / 8] & (1 << (bit % 8)) != 0)
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        // The lines are not aligned in memory.
        let start = line(&self.lines, hash);
        kelp_mapped::prefetch(&self.lines[start]);
        kelp_mapped::prefetch(&self.lines[start + LINE_BYTES - 1]);
    }

    pub(super) fn bytes(&self) -> usize {
        self.lines.len()
    }
}

/// Where the line of a hash starts: the upper half of the hash, scaled to the count of lines.
fn line(lines: &[u8], hash: u64) -> usize {
    let count = u64::try_from(lines.len() / LINE_BYTES).expect("a length fits 64 bits");
    let line = ((hash >> 32) * count) >> 32;
    usize::try_from(line).expect("the line is below the count of lines") * LINE_BYTES
}

/// The bits of a hash in its line: the upper nine bits after each of several multiplications.
fn bits_of(hash: u64, probes: u8) -> impl Iterator<Item = usize> {
    (0..probes).scan(hash, |state, _| {
        *state = state.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let bit = *state >> (u64::BITS - LINE_BITS.trailing_zeros());
        Some(usize::try_from(bit).expect("nine bits fit"))
    })
}
