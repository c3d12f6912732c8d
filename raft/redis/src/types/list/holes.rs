//! The positions within a list that hold no element, and the conversion of indexes to positions.
//!
//! Each block of positions that has holes is a row with one bit per position. A list without holes
//! never reads this table.

use std::iter::{once, once_with};
use std::ops::Range;

use super::sequence::{End, List};
use crate::{Context, Error, Result};

/// The table of the blocks.
const HOLES: u8 = 4;
/// A row has 128 bytes, and an index among 10 million positions is at most 5,000 rows from an end.
const BLOCK_POSITIONS: u64 = 1_024;
const BLOCK_BYTES: usize = (BLOCK_POSITIONS / 8) as usize;

impl List {
    pub(super) fn hole_count(&self) -> u64 {
        self.positions.end - self.positions.start - self.count()
    }

    /// The position of the element at `index`, counted from the nearer end.
    pub(super) fn position_of(&self, context: &Context<'_>, index: u64) -> Result<u64> {
        let from = if index < self.count().div_ceil(2) {
            End::Head
        } else {
            End::Tail
        };
        let positions = &self.positions;
        // It grows by each hole between the end and the element.
        let mut distance = from.distance(&(0..self.count()), index);
        if distance == 0 || self.hole_count() == 0 {
            return Ok(from.at(positions, distance));
        }
        // At most all holes lie before the element, which bounds the blocks to read.
        let (reachable, _) = from.split(positions, distance + self.hole_count() + 1);
        // Holes are counted from that end inward, because each can move the element past the next.
        for block in self.blocks(context, &reachable, from) {
            let block = block?;
            let innermost = from.at(&block.positions(), BLOCK_POSITIONS - 1);
            let beyond = distance + block.count();
            // The element is in this block even after all of its holes, so only some may count.
            if beyond <= from.distance(positions, innermost) {
                for hole in from.inward().order(block.holes()) {
                    distance += u64::from(from.distance(positions, hole) <= distance);
                }
                break;
            }
            distance = beyond;
        }
        if distance >= reachable.end - reachable.start {
            return Err(Error::Corrupt("list holes"));
        }
        Ok(from.at(positions, distance))
    }

    /// The hole that is nearest to an end of `positions`, which are not empty.
    pub(super) fn first_hole(
        &self,
        context: &Context<'_>,
        positions: &Range<u64>,
        from: End,
    ) -> Result<Option<u64>> {
        if self.hole_count() > 0 {
            for block in self.blocks(context, positions, from) {
                let found = from
                    .inward()
                    .order(block?.holes())
                    .find(|hole| positions.contains(hole));
                if found.is_some() {
                    return Ok(found);
                }
            }
        }
        Ok(None)
    }

    /// Sets or clears the marks of ascending positions.
    pub(super) fn mark_holes(
        &self,
        context: &mut Context<'_>,
        positions: &[u64],
        is_hole: bool,
    ) -> Result<()> {
        for group in
            positions.chunk_by(|one, other| one / BLOCK_POSITIONS == other / BLOCK_POSITIONS)
        {
            let mut block = self.block(context, group[0] / BLOCK_POSITIONS)?;
            for position in group {
                block.mark(*position, is_hole);
            }
            self.put_block(context, &block)?;
        }
        Ok(())
    }

    /// Clears the marks of `removed`, the outermost positions at an end.
    pub(super) fn trim_holes(
        &self,
        context: &mut Context<'_>,
        removed: &Range<u64>,
        end: End,
    ) -> Result<()> {
        let numbers = block_numbers(removed);
        let (outer, innermost) = end.split(&numbers, numbers.end - numbers.start - 1);
        self.delete_rows(context, HOLES, outer)?;
        // Only the innermost block can also have holes that stay.
        let mut block = self.block(context, innermost.start)?;
        for hole in block.holes().filter(|hole| removed.contains(hole)) {
            block.mark(hole, false);
        }
        self.put_block(context, &block)
    }

    /// The block at an end of `positions`, by a point read, then the other blocks that have holes.
    fn blocks<'a>(
        &'a self,
        context: &'a Context<'_>,
        positions: &Range<u64>,
        from: End,
    ) -> impl Iterator<Item = Result<Block>> {
        let (first, others) = from.split(&block_numbers(positions), 1);
        // Lazy, so that a search that ends in the first block starts no scan.
        let rows = once_with(move || self.scan(context, HOLES, &others, from.inward()));
        let others = rows
            .flatten()
            .map(|row| row.and_then(|(number, bits)| Block::decode(number, &bits)));
        once(self.block(context, first.start)).chain(others)
    }

    fn block(&self, context: &Context<'_>, number: u64) -> Result<Block> {
        // Callers change marks before the count and the positions, or a last hole would be missed.
        let row = match self.hole_count() {
            0 => None,
            _ => context.get(&self.key(HOLES, number))?,
        };
        Block::decode(number, row.as_deref().unwrap_or(&[0; BLOCK_BYTES]))
    }

    fn put_block(&self, context: &mut Context<'_>, block: &Block) -> Result<()> {
        let key = self.key(HOLES, block.number);
        match block.count() {
            0 => context.delete(key),
            _ => context.put(key, block.bits.to_vec().into()),
        }
    }
}

fn block_numbers(positions: &Range<u64>) -> Range<u64> {
    positions.start / BLOCK_POSITIONS..positions.end.div_ceil(BLOCK_POSITIONS)
}

struct Block {
    number: u64,
    bits: [u8; BLOCK_BYTES],
}

impl Block {
    fn decode(number: u64, bits: &[u8]) -> Result<Self> {
        let bits = bits.try_into().map_err(|_| Error::Corrupt("list holes"))?;
        Ok(Self { number, bits })
    }

    fn positions(&self) -> Range<u64> {
        self.number * BLOCK_POSITIONS..(self.number + 1) * BLOCK_POSITIONS
    }

    fn count(&self) -> u64 {
        let words = self.bits.as_chunks().0.iter();
        words
            .map(|word| u64::from(u64::from_le_bytes(*word).count_ones()))
            .sum()
    }

    /// The positions of its holes, ascending.
    fn holes(&self) -> impl DoubleEndedIterator<Item = u64> + use<> {
        let start = self.positions().start;
        let bytes = self
            .bits
            .into_iter()
            .enumerate()
            .filter(|(_, byte)| *byte != 0);
        bytes.flat_map(move |(at, byte)| {
            (0..8)
                .filter(move |bit| byte >> bit & 1 == 1_u8)
                .map(move |bit: u64| start + 8 * at as u64 + bit)
        })
    }

    fn mark(&mut self, position: u64, is_hole: bool) {
        let offset = (position % BLOCK_POSITIONS) as usize;
        let byte = &mut self.bits[offset / 8];
        *byte = *byte & !(1 << (offset % 8)) | u8::from(is_hole) << (offset % 8);
    }
}
