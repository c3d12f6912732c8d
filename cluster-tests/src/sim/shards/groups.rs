//! The newest applied state of each shard, and the invariants of a split, checked after each tick.
//!
//! - Replicas of a shard have equal chain hashes, and a child begins with that of `suspend`.
//! - A node that has run in a child is never in its parent again.
//! - At most one shard serves a slot, and a node executes or lists only what its shard has.
//! - A commit needs the child's first entry on all its disks, and never follows an abort.
//! - Versions of shared tables only rise. A state that serves a slot has each acknowledged change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kelp_raft::Raft;
use kelp_seams::Monotonic;
use kelp_state::shard::{FIRST_SHARD, SLOT_END, ShardMap, ShardState};
use kelp_state::{ChainHash, GroupId, LogIndex, NodeId, StateError};

use super::board::{Observation, slot};
use super::tables::{TableChange, Tables};
use crate::sim::Failure;
use crate::sim::cluster::Cluster;
use crate::sim::node::SimNode;
use crate::sim::scenario::demand;

pub(super) const ALL_SLOTS: Range<u16> = 0..SLOT_END;

#[derive(Default)]
pub(super) struct Groups {
    /// The shard of each node that has a state, and the last entry in that.
    nodes: BTreeMap<NodeId, (GroupId, LogIndex)>,
    /// When each node last ran in each shard.
    last_in: BTreeMap<NodeId, BTreeMap<GroupId, Monotonic>>,
    /// The last durable entry of each node in each shard.
    durable: BTreeMap<(GroupId, NodeId), Option<LogIndex>>,
    chains: BTreeMap<(GroupId, LogIndex), ChainHash>,
    /// The last entry that any node of each shard has applied.
    applied: BTreeMap<GroupId, LogIndex>,
    /// The states of each shard, oldest first.
    periods: BTreeMap<GroupId, Vec<Period>>,
    /// The parent of each child, and its entry `suspend`.
    origins: BTreeMap<GroupId, (GroupId, LogIndex)>,
    /// The first slot of each child that was planned.
    pub(super) first_slots: BTreeMap<GroupId, u16>,
    pending: BTreeSet<GroupId>,
    pub(super) aborted: BTreeSet<GroupId>,
    acknowledged: Vec<TableChange>,
}

/// A time in which a shard's slots and shared tables stayed the same.
pub(super) struct Period {
    /// `None` before the first plan.
    pub(super) state: Option<ShardState>,
    pub(super) tables: Tables,
    pub(super) served: Range<u16>,
    /// The served and the suspended slots.
    owned: Range<u16>,
    ended: Option<Monotonic>,
}

impl Groups {
    pub(super) fn newest(&self, group: GroupId) -> Option<&Period> {
        self.periods.get(&group)?.last()
    }

    pub(super) fn state(&self, group: GroupId) -> Option<&ShardState> {
        self.newest(group)?.state.as_ref()
    }

    /// The newest map; `None` before the first plan.
    pub(super) fn map(&self) -> Option<&ShardMap> {
        self.state(FIRST_SHARD).map(|state| &state.map)
    }

    /// The shard whose state a node had last.
    pub(super) fn of(&self, node: NodeId) -> Option<GroupId> {
        self.nodes.get(&node).map(|(group, _)| *group)
    }

    /// The children whose splits are not decided.
    pub(super) fn pending(&self) -> &BTreeSet<GroupId> {
        &self.pending
    }

    /// The shard that has logged entry `index` of `shard`: itself, or an ancestor.
    pub(super) fn writer_of(&self, shard: GroupId, index: LogIndex) -> GroupId {
        match self.origins.get(&shard) {
            Some((parent, suspend)) if index <= *suspend => self.writer_of(*parent, index),
            _ => shard,
        }
    }

    /// Inspects all replicas.
    pub(super) fn check(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        let mut has_changed = false;
        for raft in cluster.nodes().filter_map(SimNode::replica) {
            let seen = raft.inspect();
            self.last_in
                .entry(seen.node)
                .or_default()
                .insert(raft.group(), cluster.now());
            let durable = self.durable.entry((raft.group(), seen.node)).or_default();
            *durable = seen
                .durable
                .map(|last| last.index)
                .max(seen.flushed)
                .max(*durable);
            let place = seen.written.map(|index| (raft.group(), index));
            if self.nodes.get(&seen.node) != place.as_ref() {
                has_changed |= self.follow(seen.node, &raft, cluster.now())?;
            }
        }
        if has_changed {
            self.check_decisions()?;
            self.check_serving()?;
        }
        Ok(())
    }

    /// Checks what a client has seen against the states so far.
    pub(super) fn verify(&mut self, observation: Observation) -> Result<(), Failure> {
        match observation {
            Observation::Wrong(reason) => Err(Failure::Demand(reason)),
            Observation::Served {
                node,
                key,
                began,
                is_listing,
            } => {
                // A reply can arrive after its node has converted.
                let groups = self
                    .last_in
                    .get(&node)
                    .into_iter()
                    .flatten()
                    .filter(|(_, last)| **last >= began);
                let mut during = groups
                    .filter_map(|(group, _)| self.periods.get(group))
                    .flat_map(|all| {
                        all.iter()
                            .rev()
                            .take_while(|period| period.ended.is_none_or(|end| end >= began))
                    });
                let has = |period: &Period| {
                    let slots = if is_listing {
                        &period.owned
                    } else {
                        &period.served
                    };
                    slots.contains(&slot(&key))
                };
                demand(during.any(has), || {
                    let verb = if is_listing { "lists" } else { "serves" };
                    format!(
                        "node {node} {verb} {key}, but its shard did not serve slot {}",
                        slot(&key)
                    )
                })
            }
            Observation::Changed(change) => {
                // A change and `suspend` can be in one tick, so the slots before the change count.
                let pairs = self.periods.values().flat_map(|all| all.windows(2));
                let with = pairs.filter(|pair| pair[1].tables.has(&change)).flatten();
                demand(cover_all(with.map(|period| period.served.clone())), || {
                    format!("{change:?} is acknowledged before all slots are served with it")
                })?;
                self.acknowledged.push(change);
                self.check_serving()
            }
        }
    }

    /// Reads the state of a node. Returns whether it begins a new period.
    fn follow(&mut self, node: NodeId, raft: &Raft, now: Monotonic) -> Result<bool, Failure> {
        let unreadable =
            |error: StateError| Failure::Demand(format!("node {node} cannot read: {error}"));
        let view = raft.state().view();
        let Some(index) = view.applied().map_err(unreadable)? else {
            return Ok(false);
        };
        let state = view.shard_state().map_err(unreadable)?;
        let group = state.as_ref().map_or(FIRST_SHARD, |state| state.own);
        let before = self.nodes.insert(node, (group, index));
        // A child has a higher number than its parent.
        demand(before.is_none_or(|(before, _)| before <= group), || {
            format!("node {node} had converted, and is in shard {group} again")
        })?;
        if let Some(suspension) = state.as_ref().and_then(|state| state.suspension.as_ref())
            && suspension.child != group
        {
            let origin = (group, suspension.index);
            demand(
                *self.origins.entry(suspension.child).or_insert(origin) == origin,
                || {
                    format!(
                        "shard {group} has suspended twice for shard {}",
                        suspension.child
                    )
                },
            )?;
        }
        let origin = self
            .origins
            .get(&group)
            .filter(|(_, suspend)| *suspend == index);
        let (place, hash) = (
            origin.copied().unwrap_or((group, index)),
            view.chain_hash().map_err(unreadable)?,
        );
        demand(*self.chains.entry(place).or_insert(hash) == hash, || {
            format!("node {node} of shard {group} has another chain hash at entry {index}")
        })?;
        if self.applied.get(&group) >= Some(&index) {
            return Ok(false);
        }
        self.applied.insert(group, index);
        // Only a divided cluster gives each change of a table a version.
        let is_divided = state.as_ref().is_some_and(|state| state.map.is_divided());
        if is_divided && self.state(group) == state.as_ref() {
            return Ok(false);
        }
        let period = Period::new(state, Tables::of(&view).map_err(unreadable)?);
        let periods = self.periods.entry(group).or_default();
        if let Some(last) = periods.last_mut() {
            last.ended = Some(now);
            let (old, new) = (last.versions(), period.versions());
            demand(old.iter().zip(&new).all(|(old, new)| old <= new), || {
                format!("the shared tables of shard {group} go back from {old:?} to {new:?}")
            })?;
        }
        periods.push(period);
        Ok(true)
    }

    fn check_decisions(&mut self) -> Result<(), Failure> {
        let Some(map) = self.map().cloned() else {
            return Ok(());
        };
        for (_, split) in map.splits() {
            self.first_slots.insert(split.child, split.first_slot);
        }
        let pending = map.splits().map(|(_, split)| split.child).collect();
        let before = std::mem::replace(&mut self.pending, pending);
        for child in before.difference(&self.pending) {
            let Some(shard) = map.shards.get(child) else {
                self.aborted.insert(*child);
                continue;
            };
            let suspend = self.origins.get(child).map(|(_, index)| *index);
            for node in shard.members.keys() {
                let durable = self.durable.get(&(*child, *node)).copied().flatten();
                demand(suspend.is_some() && durable > suspend, || {
                    format!("shard {child} is committed before node {node} has its first entry")
                })?;
            }
        }
        self.aborted.iter().try_for_each(|child| {
            demand(!map.shards.contains_key(child), || {
                format!("shard {child} is committed after its abort")
            })
        })
    }

    fn check_serving(&self) -> Result<(), Failure> {
        let newest = self
            .periods
            .iter()
            .filter_map(|(group, all)| Some((group, all.last()?)));
        let mut serving: Vec<_> = newest
            .filter(|(_, period)| !period.served.is_empty())
            .collect();
        serving.sort_by_key(|(_, period)| period.served.start);
        for ((one, low), (other, high)) in serving.iter().zip(serving.iter().skip(1)) {
            demand(low.served.end <= high.served.start, || {
                format!(
                    "shards {one} and {other} both serve slot {}",
                    high.served.start
                )
            })?;
        }
        for (group, period) in serving {
            if let Some(change) = self
                .acknowledged
                .iter()
                .find(|change| !period.tables.has(change))
            {
                return Err(Failure::Demand(format!(
                    "shard {group} serves without {change:?}"
                )));
            }
        }
        Ok(())
    }
}

impl Period {
    fn new(state: Option<ShardState>, tables: Tables) -> Self {
        let (served, owned) = match state.as_ref().map(ShardState::served) {
            Some(slots) => (slots.first..slots.end, slots.first..slots.paused_end),
            None => (ALL_SLOTS, ALL_SLOTS),
        };
        Self {
            state,
            tables,
            served,
            owned,
            ended: None,
        }
    }

    /// The versions of the shared tables, with the map as the last; none before the first plan.
    pub(super) fn versions(&self) -> Vec<u64> {
        let versions = |state: &ShardState| state.tables.into_iter().chain([state.map.version]);
        self.state
            .iter()
            .flat_map(versions)
            .map(kelp_state::Revision::get)
            .collect()
    }
}

/// Whether each slot is in one of `ranges` at least.
pub(super) fn cover_all(ranges: impl Iterator<Item = Range<u16>>) -> bool {
    let sorted: BTreeSet<_> = ranges.map(|range| (range.start, range.end)).collect();
    let extend = |covered: u16, (start, end)| {
        if start <= covered {
            covered.max(end)
        } else {
            covered
        }
    };
    sorted.into_iter().fold(0, extend) == ALL_SLOTS.end
}
