//! Records the outcomes of writes and checks reads against them.
//!
//! Each key has one writer, which has one write in flight and never repeats a value. So a key holds
//! the effect of its last acknowledged write, or of any write with an unknown outcome. Such a write
//! may still be in flight through another node, so it stays possible even after later acknowledged
//! writes. Anything else is a violation: a lost, resurrected or refused write.

use std::collections::BTreeMap;

use bytes::Bytes;

/// The effect of a write on its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The key holds this value.
    Put(Bytes),
    /// The key is gone.
    Delete,
}

impl Effect {
    fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put(value) => Some(value),
            Self::Delete => None,
        }
    }
}

/// The outcome of a write as the client saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is executed and durable.
    Acknowledged,
    /// It may be executed, now or later.
    Unknown,
    /// It never will be executed.
    NotExecuted,
}

/// A read result that the recorded writes do not allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The key that was read.
    pub key: Bytes,
    /// The value found; `None` if the key is absent.
    pub found: Option<Bytes>,
    /// The allowed values.
    pub possible: Vec<Option<Bytes>>,
}

/// The writes of all keys.
#[derive(Debug, Default)]
pub struct Ledger {
    keys: BTreeMap<Bytes, History>,
    acknowledged_count: u64,
    unknown_count: u64,
    refused_count: u64,
}

/// The writes of one key, as far as they still matter.
#[derive(Debug, Default)]
struct History {
    /// The value after the last acknowledged write; initially absent.
    settled: Option<Bytes>,
    /// The value of each write with an unknown outcome.
    open: Vec<Option<Bytes>>,
}

impl Ledger {
    /// An empty ledger.
    pub fn new() -> Self {
        Self::default()
    }

    /// Notes the answer to a write; the writes of one key come in the order they were sent.
    pub fn record(&mut self, key: &Bytes, effect: &Effect, outcome: Outcome) {
        let history = self.keys.entry(key.clone()).or_default();
        let value = effect.value().cloned();
        match outcome {
            Outcome::Acknowledged => {
                history.settled = value;
                self.acknowledged_count += 1;
            }
            Outcome::Unknown => {
                history.open.push(value);
                self.unknown_count += 1;
            }
            Outcome::NotExecuted => self.refused_count += 1,
        }
    }

    /// Checks the result of a read of `key`. No write of that key may be in flight.
    ///
    /// # Errors
    /// The violation, when the key may not hold what was found.
    pub fn check(&self, key: &Bytes, found: Option<&Bytes>) -> Result<(), Violation> {
        let possible = match self.keys.get(key) {
            None => vec![None],
            Some(history) => {
                let mut possible = vec![history.settled.clone()];
                possible.extend(history.open.iter().cloned());
                possible
            }
        };
        if possible.iter().any(|value| value.as_ref() == found) {
            return Ok(());
        }
        Err(Violation {
            key: key.clone(),
            found: found.cloned(),
            possible,
        })
    }

    /// Checks the full state of one node, including keys that were never written.
    pub fn check_all(&self, state: &BTreeMap<Bytes, Bytes>) -> Vec<Violation> {
        let written = self.keys.keys().map(|key| (key, state.get(key)));
        let strange = state
            .iter()
            .filter(|(key, _)| !self.keys.contains_key(*key));
        written
            .chain(strange.map(|(key, value)| (key, Some(value))))
            .filter_map(|(key, found)| self.check(key, found).err())
            .collect()
    }

    /// Takes in the ledger of another writer, which has other keys.
    ///
    /// # Panics
    /// When both ledgers have the same key.
    pub fn merge(&mut self, other: Self) {
        for (key, history) in other.keys {
            let earlier = self.keys.insert(key, history);
            assert!(
                earlier.is_none(),
                "a key has one writer, {earlier:?} was there before"
            );
        }
        self.acknowledged_count += other.acknowledged_count;
        self.unknown_count += other.unknown_count;
        self.refused_count += other.refused_count;
    }

    /// Writes that were acknowledged.
    pub fn acknowledged_count(&self) -> u64 {
        self.acknowledged_count
    }

    /// Writes whose outcome is unknown.
    pub fn unknown_count(&self) -> u64 {
        self.unknown_count
    }

    /// Writes that were refused as not executed.
    pub fn refused_count(&self) -> u64 {
        self.refused_count
    }
}

#[cfg(test)]
mod tests;
