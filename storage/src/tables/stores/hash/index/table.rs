//! One shard of the index: a hash table with linear probing, whose entries are in the order of their
//! tags. That order ends a search early at a high load, and makes a resize one sequential pass.

use kelp_mapped::prefetch;

use super::super::extent::{Address, SLOT_BITS};
use crate::base::codec::{index, long};

/// It sorts after every entry, because no address has all of its bits set.
const UNUSED: u64 = u64::MAX;

/// The bits of an address at first. Higher addresses take more, and leave fewer to the tag.
const ADDRESS_BITS_MIN: u32 = SLOT_BITS + 6;

/// Above this load, an insert would move many entries.
const LOAD_PERCENT_MAX: usize = 85;
/// The load after a resize, so that the next one is due after a quarter more entries.
const RESIZED_LOAD_PERCENT: usize = 68;
/// Below this load the table shrinks.
const LOAD_PERCENT_MIN: usize = 40;

/// The table has no wrap-around: it grows by this many words when entries pass its end.
const TAIL_WORDS: usize = 16;

/// Invariants:
/// - The entries ascend by their tags.
/// - No unused word lies between the home of an entry and the entry.
#[derive(Clone)]
pub(super) struct Table {
    /// The tag in the high bits, the address in the low ones.
    words: Vec<u64>,
    home_count: usize,
    entry_count: usize,
    address_mask: u64,
}

impl Table {
    pub(super) const EMPTY: Self = Self {
        words: Vec::new(),
        home_count: 0,
        entry_count: 0,
        address_mask: (1 << ADDRESS_BITS_MIN) - 1,
    };

    pub(super) fn len(&self) -> usize {
        self.entry_count
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.words.capacity() * size_of::<u64>()
    }

    /// Whether it can take `count` more entries with addresses up to `highest`.
    pub(super) fn can_take(&self, count: usize, highest: Address) -> bool {
        (self.entry_count + count) * 100 <= self.home_count * LOAD_PERCENT_MAX
            && highest.pack() < self.address_mask
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.entry_count * 100 < self.home_count * LOAD_PERCENT_MIN
    }

    /// A table for `count` entries with addresses up to `highest`, which has those of this one that
    /// `is_kept`.
    pub(super) fn resized(
        &self,
        count: usize,
        highest: Address,
        is_kept: impl Fn(Address) -> bool,
    ) -> Self {
        let home_count = (count * 100).div_ceil(RESIZED_LOAD_PERCENT);
        let mut table = Self {
            words: vec![UNUSED; home_count + TAIL_WORDS.min(count)],
            home_count,
            entry_count: 0,
            address_mask: self.address_mask | u64::MAX >> (highest.pack() + 1).leading_zeros(),
        };
        let mut next = 0;
        for &word in &self.words {
            if word != UNUSED && is_kept(self.address(word)) {
                let at = table.home(word).max(next);
                *table.word_mut(at) = table.tag(word) | word & self.address_mask;
                table.entry_count += 1;
                next = at + 1;
            }
        }
        table
    }

    /// The addresses of the entries with the tag of `hash`.
    #[inline]
    pub(super) fn candidates(&self, hash: u64) -> impl Iterator<Item = Address> {
        let has_tag = move |word: &&u64| self.tag(**word) == self.tag(hash) && **word != UNUSED;
        let words = self.words[self.first(hash)..].iter().take_while(has_tag);
        words.map(|word| self.address(*word))
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        let home = self.home(hash);
        for word in [self.words.get(home), self.words.get(home + 7)] {
            word.inspect(|word| prefetch(*word));
        }
    }

    /// Adds an entry that it [can take](Self::can_take), also if an equal one exists.
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, address: Address) {
        assert!(
            address.pack() < self.address_mask,
            "{address:?} is too high"
        );
        let (mut at, mut moved) = (self.home(hash), self.tag(hash) | address.pack());
        while moved != UNUSED {
            let word = self.word_mut(at);
            (*word, moved) = (moved.min(*word), moved.max(*word));
            at += 1;
        }
        self.entry_count += 1;
    }

    /// Removes one entry that exists.
    #[inline]
    pub(super) fn remove(&mut self, hash: u64, address: Address) {
        let found = self.candidates(hash).position(|own| own == address);
        let mut at = self.first(hash) + found.expect("each record has an entry");
        while let Some(&next) = self.words.get(at + 1)
            && next != UNUSED
            && self.home(next) <= at
        {
            self.words[at] = next;
            at += 1;
        }
        self.words[at] = UNUSED;
        self.entry_count -= 1;
    }

    /// Where the entries with the tag of `hash` begin.
    #[inline]
    fn first(&self, hash: u64) -> usize {
        let home = self.home(hash);
        let words = self.words[home..].iter();
        home + words.take_while(|word| **word < self.tag(hash)).count()
    }

    #[inline]
    fn word_mut(&mut self, at: usize) -> &mut u64 {
        if at == self.words.len() {
            self.words.reserve_exact(TAIL_WORDS);
            self.words.resize(at + TAIL_WORDS, UNUSED);
        }
        &mut self.words[at]
    }

    /// Scales the tag to the table, which keeps the order.
    #[inline]
    fn home(&self, hash: u64) -> usize {
        let scaled = u128::from(self.tag(hash)) * u128::from(long(self.home_count));
        index((scaled >> u64::BITS) as u64)
    }

    #[inline]
    fn tag(&self, hash: u64) -> u64 {
        hash & !self.address_mask
    }

    #[inline]
    fn address(&self, word: u64) -> Address {
        Address::unpack(word & self.address_mask)
    }
}
