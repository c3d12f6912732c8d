//! Counts the records whose key an earlier record of the same import had.

use std::collections::HashSet;
use std::hash::{BuildHasherDefault, DefaultHasher, Hasher as _};

use indicatif::HumanCount;
use kelp_command::words::counted;

/// The most keys that are remembered, each as a hash of 8 bytes: about 40 MB.
const KEYS_MAX: usize = 2_000_000;

pub(super) struct Repeats {
    seen: HashSet<u64, BuildHasherDefault<DefaultHasher>>,
    keys_max: usize,
    count: u64,
    /// Whether a key was not remembered, so that its repeats are missed.
    is_incomplete: bool,
}

impl Default for Repeats {
    fn default() -> Self {
        Self {
            seen: HashSet::default(),
            keys_max: KEYS_MAX,
            count: 0,
            is_incomplete: false,
        }
    }
}

impl Repeats {
    pub(super) fn note(&mut self, key: &[u8]) {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let hash = hasher.finish();
        if self.seen.len() < self.keys_max {
            self.count += u64::from(!self.seen.insert(hash));
        } else if self.seen.contains(&hash) {
            self.count += 1;
        } else {
            self.is_incomplete = true;
        }
    }

    /// The end of the import's summary; empty if there is no repeat.
    pub(super) fn summary(&self) -> String {
        let records = counted(self.count, "record");
        match (self.count, self.is_incomplete) {
            (0, false) => String::new(),
            (_, false) => format!("; {records} repeated a key, and the last value counts"),
            (_, true) => format!(
                "; {records} repeated one of the first {} keys; later keys were not compared",
                HumanCount(self.seen.len() as u64)
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(keys: &str) -> String {
        let mut repeats = Repeats {
            keys_max: 3,
            ..Repeats::default()
        };
        for key in keys.bytes() {
            repeats.note(&[key]);
        }
        repeats.summary()
    }

    #[test]
    fn repeats_are_counted_among_a_bounded_number_of_keys() {
        assert_eq!(summary("abc"), "");
        assert_eq!(
            summary("abacab"),
            "; 3 records repeated a key, and the last value counts"
        );
        assert_eq!(
            summary("abcdda"),
            "; 1 record repeated one of the first 3 keys; later keys were not compared"
        );
    }
}
