//! The versions of one key, by log position.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_state::Revision;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Version {
    /// The revision of the write.
    pub(super) at: Revision,
    /// `None` if the key is absent.
    pub(super) value: Option<Bytes>,
}

/// All versions of a key.
///
/// Invariants:
/// - The first version is "absent", at the start of the log.
/// - Positions increase.
#[derive(Clone, Debug)]
pub(super) struct KeyVersions {
    versions: Vec<Version>,
    /// The versions with each value, in order; filled by `complete`.
    by_value: BTreeMap<Option<Bytes>, Vec<usize>>,
}

impl KeyVersions {
    pub(super) fn new() -> Self {
        Self {
            versions: vec![Version {
                at: Revision::ABSENT,
                value: None,
            }],
            by_value: BTreeMap::new(),
        }
    }

    pub(super) fn last(&self) -> &Version {
        self.versions.last().expect("a key begins with a version")
    }

    /// Sets the value from `at` on. Replaces an earlier, never visible write of the same command.
    pub(super) fn set(&mut self, at: Revision, value: Option<Bytes>) {
        if self.last().at == at {
            self.versions.pop();
        }
        self.versions.push(Version { at, value });
    }

    /// Builds the index by value. Call after the last write.
    pub(super) fn complete(&mut self) {
        for (number, version) in self.versions.iter().enumerate() {
            let same = self.by_value.entry(version.value.clone()).or_default();
            same.push(number);
        }
    }

    pub(super) fn versions(&self) -> &[Version] {
        &self.versions
    }

    /// The version visible at position `at`.
    pub(super) fn at(&self, at: Revision) -> &Version {
        &self.versions[self.number_at(at)]
    }

    /// The index of the version visible at position `at`.
    pub(super) fn number_at(&self, at: Revision) -> usize {
        self.versions
            .partition_point(|version| version.at <= at)
            .saturating_sub(1)
    }

    /// The first position at or after `from` where the key has `value` (and `revision`, if given).
    pub(super) fn next(
        &self,
        value: Option<&Bytes>,
        revision: Option<Revision>,
        from: Revision,
    ) -> Option<Revision> {
        let same = self.by_value.get(&value.cloned())?;
        let number = match revision {
            Some(revision) => *same
                .binary_search_by_key(&revision, |number| self.versions[*number].at)
                .ok()
                .map(|place| &same[place])?,
            None => *same.get(same.partition_point(|number| self.is_over(*number, from)))?,
        };
        (!self.is_over(number, from)).then(|| self.versions[number].at.max(from))
    }

    /// Whether another version has followed by `at`.
    fn is_over(&self, number: usize, at: Revision) -> bool {
        self.versions
            .get(number + 1)
            .is_some_and(|next| next.at <= at)
    }
}
