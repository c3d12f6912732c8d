//! Keys in rotation: many operations on few keys at a time, few operations on each key in the end.
//!
//! Checking a key for linearizability costs little while it has few operations, and above all few
//! of unknown outcome: each of those stays possible for ever. So a key is retired, and a fresh one
//! takes its place, before it becomes expensive.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::{Random, lock};
use kelp_history::Outcome;

/// Operations after which a key is retired: a key of 500 is checked in milliseconds.
const OPERATIONS_MAX: u32 = 400;

/// Unknown outcomes after which a key is retired, because each doubles the possible histories. A
/// few more operations may be in flight by then.
const UNKNOWNS_MAX: u32 = 5;

/// Keys in use at the same time, and those that were. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct KeyRing {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug)]
struct Inner {
    prefix: String,
    used: Vec<Used>,
    next: u32,
    /// Maximum operations per key that are in flight or have an unknown outcome.
    open_max: u32,
}

#[derive(Debug)]
struct Used {
    key: Bytes,
    operations: u32,
    unknowns: u32,
    in_flight: u32,
}

impl KeyRing {
    /// Keys that begin with `prefix`, of which `count`, at least one, are in use at a time.
    pub(crate) fn new(prefix: &str, count: usize) -> Self {
        let mut inner = Inner {
            prefix: prefix.to_owned(),
            used: Vec::new(),
            next: 0,
            open_max: u32::MAX,
        };
        for _ in 0..count.max(1) {
            let fresh = inner.fresh();
            inner.used.push(fresh);
        }
        Self {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    /// Limits the operations per key that are in flight or have an unknown outcome. For lists,
    /// checking time grows with the number of their permutations.
    #[must_use]
    pub(crate) fn open_at_most(self, open_max: u32) -> Self {
        lock(&self.inner).open_max = open_max;
        self
    }

    /// Picks a key for one operation. The caller must call `ended` afterwards.
    pub(crate) fn pick(&self, rng: &Random) -> Bytes {
        let mut inner = lock(&self.inner);
        let place = rng.index(inner.used.len());
        let used = &inner.used[place];
        let open = used.unknowns + used.in_flight;
        if used.operations >= OPERATIONS_MAX || open >= inner.open_max {
            inner.used[place] = inner.fresh();
        }
        let used = &mut inner.used[place];
        used.operations += 1;
        used.in_flight += 1;
        used.key.clone()
    }

    /// A new key outside the rotation.
    pub(crate) fn fresh(&self) -> Bytes {
        lock(&self.inner).fresh().key
    }

    /// Takes note of the end of an operation on `key`, which was picked for it.
    pub(crate) fn ended(&self, key: &[u8], outcome: &Outcome) {
        let mut inner = lock(&self.inner);
        let Some(place) = inner.used.iter().position(|used| used.key == key) else {
            return;
        };
        let used = &mut inner.used[place];
        used.in_flight -= 1;
        used.unknowns += u32::from(matches!(outcome, Outcome::Info(_)));
        if used.unknowns >= UNKNOWNS_MAX {
            inner.used[place] = inner.fresh();
        }
    }

    /// Every key so far.
    pub(crate) fn all(&self) -> Vec<Bytes> {
        let inner = lock(&self.inner);
        (0..inner.next).map(|number| inner.key(number)).collect()
    }
}

impl Inner {
    fn fresh(&mut self) -> Used {
        let key = self.key(self.next);
        self.next += 1;
        Used {
            key,
            operations: 0,
            unknowns: 0,
            in_flight: 0,
        }
    }

    fn key(&self, number: u32) -> Bytes {
        format!("{}{number:05}", self.prefix).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_retired_before_it_is_expensive_to_check() {
        let rng = Random::new(1);
        let keys = KeyRing::new("k/", 1);
        let known = Outcome::Fail(String::new());
        let unknown = Outcome::Info(String::new());
        let first = keys.pick(&rng);
        keys.ended(&first, &known);
        for _ in 1..OPERATIONS_MAX {
            assert_eq!(keys.pick(&rng), first);
            keys.ended(&first, &known);
        }
        let second = keys.pick(&rng);
        assert_ne!(second, first);
        keys.ended(&second, &unknown);
        for _ in 1..UNKNOWNS_MAX {
            assert_eq!(keys.pick(&rng), second);
            keys.ended(&second, &unknown);
        }
        assert_ne!(keys.pick(&rng), second);
        assert_eq!(keys.all().len(), 3);
    }

    #[test]
    fn what_is_open_on_a_key_is_bounded_where_that_was_asked_for() {
        let rng = Random::new(1);
        let keys = KeyRing::new("k/", 1).open_at_most(2);
        let first = keys.pick(&rng);
        assert_eq!(keys.pick(&rng), first);
        keys.ended(&first, &Outcome::Info(String::new()));
        let second = keys.pick(&rng);
        assert_ne!(second, first);
        keys.ended(&second, &Outcome::Fail(String::new()));
        assert_eq!(keys.pick(&rng), second);
    }
}
