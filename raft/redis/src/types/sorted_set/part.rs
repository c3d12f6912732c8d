//! Divides a result that is stored in steps into parts of bounded size.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Item;
use crate::collection::members::{HASH_END, hash_of};
use crate::context::SEEK_WORK;
use crate::{Context, Kind};

/// The cost of a part: 4,096 small members or 4 MiB, so that other writes wait only for milliseconds.
pub(super) const PART_COST_MAX: u64 = 4 << 20;
/// The cost of reading or writing a member, besides its bytes.
const MEMBER_COST: u64 = 1 << 10;

/// Members of a result that are in no other part.
pub(crate) struct Part {
    pub(crate) items: Vec<Item>,
    /// Where the next part starts, unless this is the last. The first starts at 0.
    pub(crate) next: Option<u64>,
}

/// The cost of a member. Each of its rows repeats the user key.
pub(super) fn cost_of(name: &[u8], key_bytes: usize) -> u64 {
    MEMBER_COST + (name.len() + key_bytes) as u64
}

/// The costs of the members of a union, intersection or difference.
///
/// Each step opens all inputs. With many, a member counts less, so that a part has more of them and
/// the steps do not cost the square of the inputs.
pub(super) struct MemberCosts {
    /// How many times as many small members a part has.
    scale: u64,
    key_bytes: usize,
    /// The rows that are read for a member: its own, and one in each probed input that is not inline.
    read_count: u64,
    /// The work of looking for a member in the probed inputs that are inline.
    probe_work: u64,
}

impl MemberCosts {
    /// Call it when the inputs are open. `kind` is the type of the result.
    pub(super) fn new(
        context: &Context<'_>,
        kind: Kind,
        key_bytes: usize,
        inputs: &[InputUse],
    ) -> Self {
        /// A part is scaled once more for this much work of opening the inputs.
        const OPENING_WORK: u64 = 1 << 20;
        let mut costs = Self {
            scale: 1,
            key_bytes,
            read_count: 1,
            probe_work: 0,
        };
        let (is_scaled, mut opening_work) = (context.rules.scales_staged_steps(), context.work());
        for input in inputs {
            match input {
                InputUse::Scanned { is_inline: true } => {}
                InputUse::Scanned { is_inline: false } => opening_work += 2 * SEEK_WORK,
                InputUse::Probed {
                    inline_work: Some(work),
                } if is_scaled => costs.probe_work += work,
                InputUse::Probed { .. } => costs.read_count += 1,
            }
        }
        if is_scaled {
            // The most that a small member takes. One of a sorted set may change a page of its own.
            let member_work = if kind == Kind::Set { 4 << 10 } else { 8 << 10 };
            let work_left = context.environment.work_max.saturating_sub(opening_work);
            let scale_max = work_left / (member_work * (PART_COST_MAX / MEMBER_COST));
            costs.scale = (opening_work / OPENING_WORK).min(scale_max).max(1);
        }
        costs
    }

    pub(super) fn of(&self, name: &[u8]) -> u64 {
        let row = MEMBER_COST / self.scale + (name.len() + self.key_bytes) as u64;
        // The probes of a part take at most half of the work that its scale allows.
        self.read_count * row + self.probe_work / (2 * self.scale)
    }
}

/// How a step reads one of its inputs.
pub(super) enum InputUse {
    Scanned {
        is_inline: bool,
    },
    /// With the work of a lookup, if the input is inline or absent.
    Probed {
        inline_work: Option<u64>,
    },
}

/// Finds the longest range of hashes whose members fit a part. It keeps at least one member's hash.
pub(super) struct HashWindow {
    pub(super) hashes: Range<u64>,
    costs: BTreeMap<u64, u64>,
    total: u64,
}

impl HashWindow {
    pub(super) fn starting_at(from: u64) -> Self {
        Self {
            hashes: from..HASH_END,
            costs: BTreeMap::new(),
            total: 0,
        }
    }

    /// Counts a member, which may shorten the range. Returns false if it was outside the range.
    pub(super) fn add(&mut self, name: &[u8], costs: &MemberCosts) -> bool {
        let hash = hash_of(name);
        if !self.hashes.contains(&hash) {
            return false;
        }
        let cost = costs.of(name);
        *self.costs.entry(hash).or_default() += cost;
        self.total += cost;
        while self.total > PART_COST_MAX
            && self.costs.len() > 1
            && let Some((last, cost)) = self.costs.pop_last()
        {
            self.hashes.end = last;
            self.total -= cost;
        }
        true
    }
}
