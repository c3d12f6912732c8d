//! Counts whether the keys exist that reading commands name. No result depends on it.
//!
//! A request may run several times: from memory, from disk, as a trial and on each replica. Only its
//! caller knows which run counts, so the counts belong to the thread until the caller takes them.

use std::cell::Cell;
use std::ops::AddAssign;

thread_local! {
    static COUNTED: Cell<Lookups> = const { Cell::new(Lookups { hits: 0, misses: 0 }) };
}

/// Lookups of keys by commands that only read, and by GETDEL, GETEX and GETSET.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lookups {
    /// Those that found their key.
    pub hits: u64,
    /// Those that did not.
    pub misses: u64,
}

impl Lookups {
    /// One lookup.
    #[inline]
    pub fn one(is_hit: bool) -> Self {
        Self {
            hits: is_hit.into(),
            misses: (!is_hit).into(),
        }
    }

    /// Runs `requests`, and returns their lookups too.
    #[inline]
    pub fn of<T>(requests: impl FnOnce() -> T) -> (T, Self) {
        COUNTED.set(Self::default());
        let result = requests();
        (result, COUNTED.get())
    }

    pub(crate) fn count(is_hit: bool) {
        let mut counted = COUNTED.get();
        counted += Self::one(is_hit);
        COUNTED.set(counted);
    }
}

impl AddAssign for Lookups {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.hits += other.hits;
        self.misses += other.misses;
    }
}
