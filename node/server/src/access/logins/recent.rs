//! A bounded map that keeps the entries that were used last.

use std::collections::BTreeMap;

/// Holds at least the last `count_min` keys that were used, and at most twice as many.
pub(super) struct Recent<K, V> {
    newer: BTreeMap<K, V>,
    older: BTreeMap<K, V>,
    count_min: usize,
}

impl<K: Copy + Ord, V: Copy> Recent<K, V> {
    pub(super) fn new(count_min: usize) -> Self {
        Self {
            newer: BTreeMap::new(),
            older: BTreeMap::new(),
            count_min,
        }
    }

    pub(super) fn get(&mut self, key: K) -> Option<V> {
        let value = *self.newer.get(&key).or_else(|| self.older.get(&key))?;
        self.insert(key, value);
        Some(value)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        self.newer.insert(key, value);
        if self.newer.len() >= self.count_min {
            self.older = std::mem::take(&mut self.newer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_in_use_stays_and_others_are_forgotten() {
        let mut recent = Recent::new(4);
        recent.insert(0, 'a');
        for key in 1..100 {
            recent.insert(key, 'b');
            assert_eq!(recent.get(0), Some('a'));
            assert!(recent.newer.len() + recent.older.len() <= 8);
        }
        assert_eq!([recent.get(1), recent.get(98)], [None, Some('b')]);
    }
}
