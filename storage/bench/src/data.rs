//! Keys and values from a seed.

use kelp_seams::{Rng, SeededRng};

pub const KEY_BYTES: usize = 16;
pub const VALUE_BYTES: usize = 128;

/// The key of a number: decimal, so that numbers and keys have one order.
pub fn key(number: u64) -> [u8; KEY_BYTES] {
    let mut key = [b'0'; KEY_BYTES];
    let mut rest = number;
    for digit in key.iter_mut().rev() {
        *digit = b'0' + u8::try_from(rest % 10).expect("a digit is small");
        rest /= 10;
    }
    key
}

/// A key with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub key: [u8; KEY_BYTES],
    pub value: &'a [u8],
}

/// The number of different values in records. It is a prime, so that they all occur, and small, so
/// that comparing a value adds no cache miss.
const RECORD_VALUES: u64 = 65_521;

/// Generates values that are 50% compressible, as slices of one buffer.
pub struct Values {
    text: Vec<u8>,
    next: usize,
}

impl Values {
    pub fn new(seed: u64) -> Self {
        let rng = SeededRng::new(seed);
        let mut text = Vec::with_capacity(1 << 20);
        while text.len() < 1 << 20 {
            let mut piece = [0; 50];
            rng.fill(&mut piece);
            text.extend_from_slice(&piece);
            text.extend_from_slice(&piece);
        }
        Self { text, next: 0 }
    }

    /// The record of a number, which is the same in each call.
    pub fn record(&self, number: u64) -> Record<'_> {
        let start = (number * VALUE_BYTES as u64 % RECORD_VALUES) as usize;
        Record {
            key: key(number),
            value: &self.text[start..start + VALUE_BYTES],
        }
    }

    pub fn next(&mut self) -> &[u8] {
        if self.next + VALUE_BYTES > self.text.len() {
            self.next = 0;
        }
        let value = &self.text[self.next..self.next + VALUE_BYTES];
        self.next += VALUE_BYTES;
        value
    }
}

/// Numbers below `count`, each once, in an order that looks random.
pub fn shuffled(count: u64, seed: u64) -> Vec<u64> {
    let rng = SeededRng::new(seed);
    let mut numbers: Vec<u64> = (0..count).collect();
    for end in (1..numbers.len()).rev() {
        let other = usize::try_from(rng.next_u64() % (end as u64 + 1)).expect("it is an index");
        numbers.swap(end, other);
    }
    numbers
}
