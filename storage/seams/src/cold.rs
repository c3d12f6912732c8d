//! Sorting and collecting with little machine code, for paths that run rarely or on few items.
//!
//! The standard library compiles its sort again for each type and each closure, about 5 kB each
//! time. Collecting into a `BTreeMap` or a `BTreeSet` sorts too. This module is in the lowest crate
//! so that all others share one instance.

use std::cmp::Ordering;

/// Stable sorts that cost one allocation, and an indirect call for each comparison.
pub trait ColdSort<T> {
    /// Like [`slice::sort_by`].
    fn cold_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like [`slice::sort_by_key`].
    fn cold_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.cold_sort_by(|left, right| key(left).cmp(&key(right)));
    }

    /// Like [`slice::sort`].
    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        self.cold_sort_by(T::cmp);
    }
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        if self.len() < 2 {
            return;
        }
        let mut compare = |left: usize, right: usize| compare(&self[left], &self[right]);
        let order = sorted_indexes(self.len(), &mut compare);
        permute(order, &mut |left, right| self.swap(left, right));
    }
}

/// Collecting by one insert for each item.
pub trait ColdCollect: Iterator + Sized {
    /// Like [`Iterator::collect`], for a `BTreeMap` or a `BTreeSet`.
    fn cold_collect<C: Default + Extend<Self::Item> + IntoIterator<Item = Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> ColdCollect for I {}

fn sorted_indexes(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order: Vec<usize> = (0..count).collect();
    order.sort_by(|left, right| compare(*left, *right));
    order
}

/// Brings the item at `order[index]` to `index`, cycle by cycle.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut index = start;
        loop {
            // An index that has its item points to itself.
            let source = std::mem::replace(&mut order[index], index);
            if source == start {
                break;
            }
            swap(index, source);
            index = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{Rng, SeededRng};

    #[test]
    fn the_results_are_those_of_the_standard_library() {
        let rng = SeededRng::new(1);
        for count in 0..200 {
            // The keys repeat, so the values show which of equal items comes first.
            let items: Vec<_> = (0..count).map(|at| (rng.next_u64() % 20, at)).collect();
            let (mut sorted, mut expected) = (items.clone(), items.clone());
            sorted.cold_sort_by_key(|(key, _)| *key);
            expected.sort_by_key(|(key, _)| *key);
            assert_eq!(sorted, expected);

            let map: BTreeMap<_, _> = items.iter().copied().cold_collect();
            assert_eq!(map, BTreeMap::from_iter(items));
        }
    }
}
