//! The wall clocks of the members, as their replies show them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelp_seams::{Boottime, Clock, WallMillis};
use kelp_state::NodeId;

use crate::base::lock::Lock;

/// Wall clocks agree if they differ by at most this many milliseconds.
const SKEW_MILLIS_MAX: u64 = 1_000;

/// The last observed wall clock of each member.
pub(crate) struct MemberClocks {
    clock: Arc<dyn Clock>,
    observed: Lock<BTreeMap<NodeId, Observation>>,
}

#[derive(Clone, Copy, Debug)]
struct Observation {
    wall: WallMillis,
    at: Boottime,
}

impl MemberClocks {
    /// `clock` timestamps the observations.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            observed: Lock::default(),
        }
    }

    /// Records the wall clock that `member` reported.
    pub(crate) fn observe(&self, member: NodeId, wall: WallMillis) {
        let at = self.clock.boottime();
        self.observed
            .lock()
            .insert(member, Observation { wall, at });
    }

    /// Unix time, correct if a majority of each of `configs` is correct. Needs a majority that
    /// agrees, or all clocks. `None` otherwise, and without voters.
    pub(crate) fn agreed(&self, configs: &[BTreeSet<NodeId>]) -> Option<WallMillis> {
        self.of_each(configs, |observed, voter_count| {
            let majority_count = voter_count / 2 + 1;
            if observed.len() == voter_count {
                return observed.get(voter_count - majority_count).copied();
            }
            let agree = |clocks: &&[WallMillis]| {
                clocks[majority_count - 1].get() - clocks[0].get() <= SKEW_MILLIS_MAX
            };
            observed
                .windows(majority_count)
                .find(agree)
                .map(|clocks| clocks[0])
        })
    }

    /// The latest time that a majority of each of `configs` is known to have passed. `None` without
    /// voters or with too few observations.
    pub(crate) fn majority(&self, configs: &[BTreeSet<NodeId>]) -> Option<WallMillis> {
        self.of_each(configs, |observed, voter_count| {
            let majority_count = voter_count / 2 + 1;
            observed
                .len()
                .checked_sub(majority_count)
                .map(|place| observed[place])
        })
    }

    /// The minimum of `choose` over `configs`. It receives the sorted clocks and the voter count.
    fn of_each(
        &self,
        configs: &[BTreeSet<NodeId>],
        choose: impl Fn(&[WallMillis], usize) -> Option<WallMillis>,
    ) -> Option<WallMillis> {
        let now = self.clock.boottime();
        let observed = self.observed.lock();
        let voters = configs.iter().filter(|voters| !voters.is_empty());
        let per_config = voters.map(|voters| {
            let of = |voter| observed.get(voter).map(|observed| observed.at_time(now));
            let mut clocks: Vec<WallMillis> = voters.iter().filter_map(of).collect();
            clocks.sort_unstable();
            choose(&clocks, voters.len())
        });
        per_config.min().flatten()
    }
}

impl Observation {
    /// Extrapolates the observation to `now`.
    fn at_time(self, now: Boottime) -> WallMillis {
        let passed = now.as_millis().saturating_sub(self.at.as_millis());
        WallMillis::new(self.wall.get().saturating_add(passed))
    }
}

#[cfg(test)]
mod tests;
