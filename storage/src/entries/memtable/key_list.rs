//! The keys of a memtable, numbered in the order of their first writes.
//!
//! This is all that changes about a key. There is one writer, and readers take no lock.

use std::sync::OnceLock;

use crate::base::sync::atomic::{AtomicU32, Ordering};

/// The first part has so many keys, and each later one twice as many as the one before.
const FIRST_PART_KEYS: usize = 8;

/// Enough for every 32-bit number.
const PARTS_MAX: usize = 30;

#[derive(Default)]
pub(super) struct KeyList {
    parts: [OnceLock<Box<[Key]>>; PARTS_MAX],
    count: AtomicU32,
}

#[derive(Default)]
pub(super) struct Key {
    /// The position of its newest version.
    pub(super) newest: AtomicU32,
    /// The key that was added before this one, by [`Chain`](super::versions::Chain).
    pub(super) earlier: [AtomicU32; 2],
}

impl KeyList {
    /// Adds the key whose only version is at `position`. The caller is the only writer.
    #[inline]
    pub(super) fn push(&self, position: u32) {
        let number = self.len();
        let (part, at) = place_of(number);
        let unused = std::iter::repeat_with(Key::default).take(FIRST_PART_KEYS << part);
        let key = &self.parts[part].get_or_init(|| unused.collect())[at];
        key.newest.store(position, Ordering::Relaxed);
        self.count.store(number + 1, Ordering::Release);
    }

    #[inline]
    pub(super) fn at(&self, number: u32) -> &Key {
        let (part, at) = place_of(number);
        &self.parts[part].get().expect("keys are never removed")[at]
    }

    #[inline]
    pub(super) fn len(&self) -> u32 {
        self.count.load(Ordering::Acquire)
    }
}

/// The part of a key, and its index there.
#[inline]
fn place_of(number: u32) -> (usize, usize) {
    let shifted = number as usize + FIRST_PART_KEYS;
    let part = (shifted.ilog2() - FIRST_PART_KEYS.ilog2()) as usize;
    (part, shifted - (FIRST_PART_KEYS << part))
}
