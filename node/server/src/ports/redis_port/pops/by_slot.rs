//! A map by reply slot. Most entries come and go in the order of their slots, at constant cost.

use std::collections::VecDeque;

/// An empty map keeps memory for so many entries: a usual pipeline.
const KEPT_COUNT_MAX: usize = 16;

/// Invariant: the slots ascend. Test: `it_behaves_like_an_ordered_map`.
pub(in crate::ports::redis_port) struct BySlot<T>(VecDeque<(u64, T)>);

impl<T> BySlot<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn first(&self) -> Option<&(u64, T)> {
        self.0.front()
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, slot: u64) -> Option<&mut T> {
        let at = self.find(slot).ok()?;
        Some(&mut self.0[at].1)
    }

    #[inline]
    pub(crate) fn insert(&mut self, slot: u64, value: T) {
        match self.find(slot) {
            Err(at) if at == self.0.len() => self.0.push_back((slot, value)),
            Err(at) => self.0.insert(at, (slot, value)),
            Ok(at) => self.0[at].1 = value,
        }
    }

    #[inline]
    pub(crate) fn remove(&mut self, slot: u64) -> Option<T> {
        let (_, value) = if self.first()?.0 == slot {
            self.0.pop_front()?
        } else {
            self.0.remove(self.find(slot).ok()?)?
        };
        if self.0.is_empty() && self.0.capacity() > KEPT_COUNT_MAX {
            self.0 = VecDeque::new();
        }
        Some(value)
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = (u64, T)> {
        self.0.into_iter()
    }

    #[inline]
    fn find(&self, slot: u64) -> Result<usize, usize> {
        match self.0.back() {
            Some((last, _)) if *last == slot => Ok(self.0.len() - 1),
            Some((last, _)) if *last > slot => self.0.binary_search_by_key(&slot, |entry| entry.0),
            _ => Err(self.0.len()),
        }
    }
}

impl<T> Default for BySlot<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_map(steps: Vec<(u8, Option<u8>)>) {
            let (mut map, mut model) = (BySlot::default(), BTreeMap::new());
            for (slot, value) in steps {
                let slot = u64::from(slot % 8);
                prop_assert_eq!(map.get_mut(slot), model.get_mut(&slot));
                if let Some(value) = value {
                    map.insert(slot, value);
                    model.insert(slot, value);
                } else {
                    prop_assert_eq!(map.remove(slot), model.remove(&slot));
                }
            }
            prop_assert!(map.into_entries().eq(model));
        }
    }
}
