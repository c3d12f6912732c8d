//! The members that one command changes. Most commands change one, which needs no allocation.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;

/// Invariant: `others` lacks the name of `first`, and is empty without it.
#[derive(Default)]
pub(super) struct Changes<'a> {
    first: Option<(&'a Bytes, Change)>,
    others: BTreeMap<&'a Bytes, Change>,
}

/// A member's score before and after a command; `None` if it is absent.
#[derive(Clone, Copy)]
pub(super) struct Change {
    pub(super) old: Option<f64>,
    pub(super) new: Option<f64>,
}

impl<'a> Changes<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(super) fn count(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    pub(super) fn get(&self, name: &Bytes) -> Option<Change> {
        match self.first? {
            (first, change) if first == name => Some(change),
            _ => self.others.get(name).copied(),
        }
    }

    pub(super) fn insert(&mut self, name: &'a Bytes, change: Change) {
        if self.first.is_none_or(|(first, _)| first == name) {
            self.first = Some((name, change));
        } else {
            self.others.insert(name, change);
        }
    }

    /// In the order of the names.
    pub(super) fn sorted(&self) -> Cow<'_, [(&'a Bytes, Change)]> {
        let Some(first) = self.first.filter(|_| !self.others.is_empty()) else {
            return self.first.as_slice().into();
        };
        let mut all = Vec::with_capacity(self.count());
        all.extend(self.others.iter().map(|(name, change)| (*name, *change)));
        all.insert(all.partition_point(|(name, _)| *name < first.0), first);
        all.into()
    }
}
