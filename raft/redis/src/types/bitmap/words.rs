//! Counts and finds bits in a range of bytes. The loops have shapes that the compiler vectorises.

use std::ops::Range;

/// The rows that are added bit by bit before any bits are counted.
const ROW_COUNT: usize = 16;
const ROW_WORDS: usize = 32;
/// A search tests so many bytes at once.
const BLOCK_BYTES: usize = 512;

/// The number of ones within `bits`, which is not empty.
pub(super) fn count(text: &[u8], bits: &Range<usize>) -> u64 {
    let bytes = &text[bits.start / 8..bits.end.div_ceil(8)];
    let before = bytes[0] & !(0xFF >> (bits.start % 8));
    let after = bytes[bytes.len() - 1] & (0x7F >> ((bits.end - 1) % 8));
    count_all(bytes) - u64::from(before.count_ones() + after.count_ones())
}

/// The offset of the first `wanted` bit within `bits`, which is not empty.
pub(super) fn find(text: &[u8], bits: &Range<usize>, wanted: bool) -> Option<usize> {
    let unwanted = if wanted { 0 } else { 0xFF };
    let mut at = bits.start / 8;
    let mut matching = (text[at] ^ unwanted) & (0xFF >> (bits.start % 8));
    if matching == 0 {
        at += 1 + first_other(&text[at + 1..bits.end.div_ceil(8)], unwanted)?;
        matching = text[at] ^ unwanted;
    }
    Some(at * 8 + matching.leading_zeros() as usize).filter(|offset| *offset < bits.end)
}

fn first_other(bytes: &[u8], unwanted: u8) -> Option<usize> {
    let same = [unwanted; BLOCK_BYTES];
    let mut blocks = bytes.chunks(BLOCK_BYTES);
    let start = BLOCK_BYTES * blocks.position(|block| *block != same[..block.len()])?;
    let offset = bytes[start..].iter().position(|byte| *byte != unwanted)?;
    Some(start + offset)
}

/// The baseline of x86-64 cannot count bits in one instruction. So carry-save adders first reduce 16
/// words to 5, as in the method of Harley and Seal.
fn count_all(bytes: &[u8]) -> u64 {
    let ones = |word: u64| u64::from(word.count_ones());
    let (words, last) = bytes.as_chunks::<8>();
    let (blocks, rest) = words.as_chunks::<{ ROW_COUNT * ROW_WORDS }>();
    let mut count = last.iter().map(|byte| ones((*byte).into())).sum();
    for word in rest {
        count += ones(u64::from_ne_bytes(*word));
    }
    for block in blocks {
        for column in 0..ROW_WORDS {
            let word = |row: usize| u64::from_ne_bytes(block[row * ROW_WORDS + column]);
            let low = add_seven([
                word(0),
                word(1),
                word(2),
                word(3),
                word(4),
                word(5),
                word(6),
            ]);
            let high = add_seven([
                word(7),
                word(8),
                word(9),
                word(10),
                word(11),
                word(12),
                word(13),
            ]);
            let (units, carry) = add(low[0], high[0], word(14));
            let (twos, carry) = add(low[1], high[1], carry);
            let (fours, eights) = add(low[2], high[2], carry);
            count += ones(word(15)) + ones(units);
            count += 2 * ones(twos) + 4 * ones(fours) + 8 * ones(eights);
        }
    }
    count
}

/// The three binary digits of the sum at each bit position, the lowest first.
#[inline]
fn add_seven(words: [u64; 7]) -> [u64; 3] {
    let low = add(words[0], words[1], words[2]);
    let high = add(words[3], words[4], words[5]);
    let (units, carry) = add(low.0, high.0, words[6]);
    let (twos, fours) = add(low.1, high.1, carry);
    [units, twos, fours]
}

/// The sum and the carry at each bit position.
#[inline]
fn add(first: u64, second: u64, third: u64) -> (u64, u64) {
    let odd = first ^ second;
    (odd ^ third, (first & second) | (odd & third))
}
