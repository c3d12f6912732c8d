//! The keys, bytes and requests of a shard by slot, and what follows from them for a split.
//! Format: `docs/formats/shards.md`.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::SlotKey;

/// The ranges of a summary. With even data, each has hundreds of sampled rows.
const RANGE_COUNT: u16 = 8;

/// The single slots in each list of a summary.
const TOP_COUNT: usize = 5;

/// The slots of one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShardSlots {
    /// Its number.
    pub shard: u32,
    /// Its first slot.
    pub first_slot: u16,
    /// Its last slot.
    pub last_slot: u16,
    /// Whether any of its nodes has answered. Otherwise there are no figures.
    pub has_answered: bool,
    /// The nodes whose requests are not included.
    pub missing_nodes: Vec<u16>,
    /// Whether a node has read its data since its start. Until then, keys and bytes are too low.
    pub is_complete: bool,
    /// Whether keys and bytes are counted. Otherwise they are estimated from a sample.
    pub is_exact: bool,
    /// The bytes of the databases other than 0, which no split moves.
    pub other_bytes: u64,
    /// The slots with a figure above 0, in order.
    pub slots: Vec<SlotUsage>,
}

/// The figures of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SlotUsage {
    /// Its number.
    pub slot: u16,
    /// Its keys.
    pub keys: u64,
    /// The size of their rows, before compression.
    pub bytes: u64,
    /// The requests with their first key here since the nodes started, from a sample.
    pub requests: u64,
}

/// The sums of consecutive slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SlotRange {
    /// The first of them.
    pub first_slot: u16,
    /// The last of them.
    pub last_slot: u16,
    /// Their keys.
    pub keys: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Their requests.
    pub requests: u64,
}

/// What `kelp shard slots` and the console show of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SlotSummary {
    /// What was measured.
    #[serde(flatten)]
    pub measured: ShardSlots,
    /// All its slots.
    pub total: SlotRange,
    /// Equal parts of them.
    pub ranges: Vec<SlotRange>,
    /// The slots with the most bytes.
    pub largest: Vec<SlotUsage>,
    /// The slots with the most requests.
    pub busiest: Vec<SlotUsage>,
    /// The busiest keys of those, as far as the user may list them.
    pub busiest_keys: Vec<SlotKey>,
    /// See [`ShardSlots::halving_slot`].
    pub halving_slot: Option<u16>,
    /// What limits the figures, as sentences for the operator.
    pub notes: Vec<String>,
}

impl ShardSlots {
    /// The figures of one slot.
    pub fn usage_of(&self, slot: u16) -> SlotUsage {
        let found = self.slots.binary_search_by_key(&slot, |usage| usage.slot);
        found.map_or(SlotUsage::unused(slot), |at| self.slots[at])
    }

    /// Adds up these slots.
    pub fn sum(&self, slots: RangeInclusive<u16>) -> SlotRange {
        let within = || {
            self.slots
                .iter()
                .filter(|usage| slots.contains(&usage.slot))
        };
        SlotRange {
            first_slot: *slots.start(),
            last_slot: *slots.end(),
            keys: within().map(|usage| usage.keys).sum(),
            bytes: within().map(|usage| usage.bytes).sum(),
            requests: within().map(|usage| usage.requests).sum(),
        }
    }

    /// The bytes of all its databases.
    pub fn bytes(&self) -> u64 {
        self.sum(self.first_slot..=self.last_slot).bytes + self.other_bytes
    }

    /// Where a split divides it by default.
    pub fn middle_slot(&self) -> u16 {
        self.first_slot.midpoint(self.last_slot + 1)
    }

    /// Where a split divides the bytes most evenly; of several such slots, the nearest to the
    /// middle. `None` if each split leaves one side empty.
    pub fn halving_slot(&self) -> Option<u16> {
        let (all, mut staying) = (self.bytes(), self.other_bytes);
        let splits = (self.first_slot..self.last_slot).map(|last| {
            staying += self.usage_of(last).bytes;
            let at = last + 1;
            (
                staying.abs_diff(all - staying),
                at.abs_diff(self.middle_slot()),
                at,
            )
        });
        let (difference, _, at) = splits.min()?;
        (difference < all).then_some(at)
    }

    /// What limits the figures, as sentences for the operator.
    pub fn notes(&self) -> Vec<String> {
        if !self.has_answered {
            return vec!["its nodes do not answer, or run an older release".to_owned()];
        }
        let accuracy = match (self.is_complete, self.is_exact) {
            (false, _) => {
                "keys and bytes are too low: the nodes still read their data after a start"
            }
            (true, false) => {
                "all figures are estimates from samples; those of a small slot are rough"
            }
            (true, true) => "keys and bytes are exact; requests are estimates from a sample",
        };
        let missing = self.missing_nodes.iter();
        let missing = missing.map(|node| format!("the requests of node {node} are missing"));
        [accuracy.to_owned()].into_iter().chain(missing).collect()
    }

    /// Sums and ranks its slots.
    pub fn into_summary(self) -> SlotSummary {
        let (first, last) = (self.first_slot, self.last_slot);
        let width = (last - first) / RANGE_COUNT + 1;
        let starts = (first..=last).step_by(width.into());
        let ranges = starts.map(|start| self.sum(start..=last.min(start + width - 1)));
        SlotSummary {
            total: self.sum(first..=last),
            ranges: ranges.collect(),
            largest: self.top(|usage| usage.bytes),
            busiest: self.top(|usage| usage.requests),
            busiest_keys: Vec::new(),
            halving_slot: self.halving_slot(),
            notes: self.notes(),
            measured: self,
        }
    }

    fn top(&self, figure: fn(&SlotUsage) -> u64) -> Vec<SlotUsage> {
        let mut slots = self.slots.clone();
        slots.retain(|usage| figure(usage) > 0);
        slots.sort_by_key(|usage| Reverse(figure(usage)));
        slots.truncate(TOP_COUNT);
        slots
    }
}

impl SlotSummary {
    /// The busiest slots of all these shards.
    pub fn busiest_slots(shards: &[Self]) -> Vec<u16> {
        let busiest = shards.iter().flat_map(|shard| &shard.busiest);
        busiest.map(|usage| usage.slot).collect()
    }

    /// Gives each shard the keys of its busiest slots.
    pub fn add_keys(shards: &mut [Self], keys: &[SlotKey]) {
        for shard in shards {
            for usage in &shard.busiest {
                let own = keys.iter().filter(|key| key.slot == usage.slot);
                shard.busiest_keys.extend(own.cloned());
            }
        }
    }
}

impl SlotUsage {
    pub(super) fn unused(slot: u16) -> Self {
        Self {
            slot,
            keys: 0,
            bytes: 0,
            requests: 0,
        }
    }

    pub(super) fn is_used(&self) -> bool {
        *self != Self::unused(self.slot)
    }
}
