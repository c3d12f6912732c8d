//! What each key of the bulk load may hold.
//!
//! A key has one writer, which has one write in flight and never repeats a value. So it holds the
//! effect of its last acknowledged write, or of any write with an unknown outcome. Such a write may
//! still be in flight through another node, so it stays possible after later acknowledged ones.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_client::Executed;
use kelp_history::{Anomaly, Finding};

/// The hash of a value; `None` for an absent key.
pub(super) type Digest = Option<u64>;

#[derive(Default)]
pub(super) struct Ledger {
    /// For each key, the effect of the last acknowledged write, and those of unknown outcome.
    keys: BTreeMap<Bytes, (Digest, Vec<Digest>)>,
    pub(super) writes: Outcomes,
    /// Of the shared counter, each by one.
    pub(super) increments: Outcomes,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Outcomes {
    pub(super) acknowledged: u64,
    pub(super) unknown: u64,
}

impl Outcomes {
    pub(super) fn count(&mut self, executed: Executed) {
        self.acknowledged += u64::from(executed == Executed::Yes);
        self.unknown += u64::from(executed == Executed::Unknown);
    }
}

impl Ledger {
    pub(super) fn record(&mut self, key: &Bytes, value: Digest, executed: Executed) {
        let (settled, open) = self.keys.entry(key.clone()).or_default();
        match executed {
            Executed::Yes => *settled = value,
            Executed::Unknown => open.push(value),
            Executed::No => {}
        }
        self.writes.count(executed);
    }

    /// The keys with a write that has ended.
    pub(super) fn key_count(&self) -> u64 {
        self.keys.len() as u64
    }

    /// Checks a read. No write of that key may be in flight.
    pub(super) fn check(&self, key: &Bytes, found: Digest) -> Result<(), Finding> {
        let (anomaly, problem) = match self.keys.get(key) {
            Some((settled, open)) if *settled == found || open.contains(&found) => return Ok(()),
            Some(_) if found.is_none() => (Anomaly::LostWrite, "is gone"),
            Some((None, _)) => (Anomaly::Resurrected, "must be absent"),
            Some(_) => (Anomaly::LostWrite, "lacks its last acknowledged value"),
            None => (Anomaly::Phantom, "was never written"),
        };
        Err(Finding::new(
            anomaly,
            format!("{} {problem}", key.escape_ascii()),
        ))
    }

    /// Checks all keys of a node, and its counter.
    pub(super) fn check_all(&self, found: &BTreeMap<Bytes, u64>, sum: &str) -> Result<(), Finding> {
        for key in self.keys.keys().chain(found.keys()) {
            self.check(key, found.get(key).copied())?;
        }
        let low = self.increments.acknowledged;
        let high = low + self.increments.unknown;
        let anomaly = match sum.parse::<u64>() {
            Ok(sum) if sum < low => Anomaly::LostWrite,
            Ok(sum) if sum > high => Anomaly::AppliedTwice,
            Ok(_) => return Ok(()),
            Err(_) => Anomaly::WrongReply,
        };
        Err(Finding::new(
            anomaly,
            format!("the counter is {sum:.40}, not {low} to {high}"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use Executed::{No, Unknown, Yes};

    use super::*;

    const KEY: Bytes = Bytes::from_static(b"key");

    #[test]
    fn a_key_holds_its_last_acknowledged_write_or_one_of_unknown_outcome() {
        let (one, two) = (Some(1), Some(2));
        for (writes, possible) in [
            ([(one, Yes), (two, Yes)], &[two][..]),
            ([(one, Yes), (None, Yes)], &[None]),
            ([(one, Unknown), (two, Yes)], &[one, two]),
            ([(one, Yes), (two, No)], &[one]),
        ] {
            let mut ledger = Ledger::default();
            for (value, executed) in writes {
                ledger.record(&KEY, value, executed);
            }
            let mut values = vec![None, one, two];
            values.retain(|found| ledger.check(&KEY, *found).is_ok());
            assert_eq!(values, possible, "{writes:?}");
        }
    }

    #[test]
    fn a_node_has_all_keys_no_others_and_each_increment_once() {
        let mut ledger = Ledger::default();
        ledger.record(&KEY, Some(1), Yes);
        for executed in [Yes, Yes, Unknown, No] {
            ledger.increments.count(executed);
        }
        let check = |keys: &[Bytes], sum| {
            let found = keys.iter().map(|key| (key.clone(), 1)).collect();
            ledger.check_all(&found, sum).err().map(|own| own.anomaly)
        };
        assert_eq!([check(&[KEY], "2"), check(&[KEY], "3")], [None, None]);
        assert_eq!(check(&[], "2"), Some(Anomaly::LostWrite));
        assert_eq!(check(&[KEY, "x".into()], "2"), Some(Anomaly::Phantom));
        assert_eq!(check(&[KEY], "1"), Some(Anomaly::LostWrite));
        assert_eq!(check(&[KEY], "4"), Some(Anomaly::AppliedTwice));
        assert_eq!(check(&[KEY], "many"), Some(Anomaly::WrongReply));
    }
}
