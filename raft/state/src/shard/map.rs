//! The map of the shards, and the changes that shard 0 makes to it (`docs/formats/shards.md`).

use std::collections::BTreeMap;
use std::ops::Range;

use kelp_redis::shard::Target;
use kelp_seams::mutant;

use crate::model::{GroupId, LogIndex, Member, NodeId, Revision};

/// The shard that a cluster begins as.
pub const FIRST_SHARD: GroupId = GroupId::new(0);

/// The slot after the last one.
pub const SLOT_END: u16 = 16_384;

/// Every node may be linked with every other, and PUBLISH goes to all.
pub(crate) const SHARD_COUNT_MAX: usize = 64;

/// A session id has one byte for its shard. Aborted splits use up numbers too.
const SHARD_NUMBER_MAX: u32 = 255;

/// As many as a group can have.
pub(super) const MEMBER_COUNT_MAX: usize = 64;

/// Names and addresses by node. The other fields of a member are not kept.
pub type Members = BTreeMap<NodeId, Member>;

/// Invariants:
/// - Each slot is in one shard. Test: `no_order_of_changes_loses_a_slot_or_repeats_a_number`.
/// - A shard loses slots only by the commit of its split, and never gains any.
///   Test: `no_order_of_changes_loses_a_slot_or_repeats_a_number`.
/// - No node id and no shard number is assigned twice.
///   Test: `no_order_of_changes_loses_a_slot_or_repeats_a_number`.
///   Test: `a_plan_can_choose_numbers_that_were_never_used`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardMap {
    /// The revision of its last change, in shard 0.
    pub version: Revision,
    /// The highest id and number that were assigned.
    pub newest_node: NodeId,
    pub newest_shard: GroupId,
    pub shards: BTreeMap<GroupId, Shard>,
}

/// One Raft group of the map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// Those of a pending split are included.
    pub slots: Range<u16>,
    /// The members that it has reported, and the nodes that were admitted since.
    pub members: Members,
    /// The entry of that membership in its own log.
    pub members_since: LogIndex,
    pub split: Option<Split>,
    /// Why its last split was aborted; empty if it was not.
    pub aborted: String,
}

/// A split that is planned, and not decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    pub child: GroupId,
    pub first_slot: u16,
    pub members: Members,
}

/// A command that only shard 0 executes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MapChange {
    /// Assigns a number to the child, and ids to its nodes.
    Plan {
        parent: GroupId,
        first_slot: Option<u16>,
        members: Vec<Member>,
        /// The number and the first id, if they are not to be the next ones.
        numbers: Option<(GroupId, NodeId)>,
    },
    Commit {
        child: GroupId,
    },
    Abort {
        child: GroupId,
        cause: String,
    },
    /// Assigns an id to a node that is about to be added to a shard.
    Admit {
        shard: GroupId,
        node: Option<NodeId>,
        member: Member,
    },
    /// Takes over a shard's membership. Admitted nodes above `newest_node` stay.
    Report {
        shard: GroupId,
        since: LogIndex,
        newest_node: NodeId,
        members: Members,
    },
    /// Accepts a recovered or restored shard that has the keys of `slots`, and aborts its split.
    Rejoin {
        shard: GroupId,
        slots: Range<u16>,
        members: Members,
    },
}

impl ShardMap {
    /// The map of a cluster that was never split.
    pub fn undivided(members: &Members) -> Self {
        let members = members
            .iter()
            .map(|(node, member)| (*node, listed(*node, member)));
        Self {
            version: Revision::ABSENT,
            newest_node: NodeId::new(0),
            newest_shard: FIRST_SHARD,
            shards: [(FIRST_SHARD, Shard::new(0..SLOT_END, members.collect()))].into(),
        }
    }

    /// Whether there are several shards, or a split is pending.
    pub fn is_divided(&self) -> bool {
        self.shards.len() > 1 || self.splits().next().is_some()
    }

    /// The shard that has `target`, unless no single one does.
    pub fn owner_of(&self, target: Target) -> Option<GroupId> {
        match target {
            Target::Slot(slot) => {
                let mut shards = self.shards.iter();
                shards.find_map(|(number, shard)| shard.slots.contains(&slot).then_some(*number))
            }
            Target::FirstShard => Some(FIRST_SHARD),
            Target::AllSlots => None,
        }
    }

    /// The pending splits, by parent.
    pub fn splits(&self) -> impl Iterator<Item = (GroupId, &Split)> {
        let shards = self.shards.iter();
        shards.filter_map(|(parent, shard)| Some((*parent, shard.split.as_ref()?)))
    }

    /// The parent of a child that is not decided.
    pub fn parent_of(&self, child: GroupId) -> Option<GroupId> {
        self.splits()
            .find_map(|(parent, split)| (split.child == child).then_some(parent))
    }

    /// Whether the split that was to make this shard has been aborted.
    pub fn is_aborted(&self, child: GroupId) -> bool {
        child <= self.newest_shard
            && !self.shards.contains_key(&child)
            && self.parent_of(child).is_none()
    }

    /// A shard of a restored cluster whose first node has not rejoined yet. Its id is not known.
    pub fn vacant_shard(&self) -> Option<GroupId> {
        let mut shards = self.shards.iter();
        shards.find_map(|(number, shard)| shard.members.is_empty().then_some(*number))
    }

    /// All nodes with their shards. A new node counts towards its child.
    pub fn nodes(&self) -> impl Iterator<Item = (GroupId, NodeId, &Member)> {
        let shards = self
            .shards
            .iter()
            .map(|(number, shard)| (*number, &shard.members));
        let children = self
            .splits()
            .map(|(_, split)| (split.child, &split.members));
        shards.chain(children).flat_map(|(shard, members)| {
            members
                .iter()
                .map(move |(node, member)| (shard, *node, member))
        })
    }

    /// The shard of a node, as in [`Self::nodes`].
    pub fn shard_of(&self, node: NodeId) -> Option<GroupId> {
        self.nodes()
            .find_map(|(shard, listed, _)| (listed == node).then_some(shard))
    }

    /// The map after a change. The error is for the operator, and part of the log format.
    pub fn changed(mut self, change: MapChange) -> Result<Self, String> {
        match change {
            MapChange::Plan {
                parent,
                first_slot,
                members,
                numbers,
            } => {
                numbers.map_or(Ok(()), |(child, node)| self.skip_to(child, node))?;
                self.plan(parent, first_slot, &members)?;
            }
            MapChange::Commit { child } => {
                let (parent, split) = self.take_split(child)?;
                let end = std::mem::replace(&mut parent.slots.end, split.first_slot);
                self.shards
                    .insert(child, Shard::new(split.first_slot..end, split.members));
            }
            MapChange::Abort { child, cause } => {
                let (parent, split) = self.take_split(child)?;
                parent.aborted = cause;
                parent.split = mutant!("commit_after_abort").then_some(split);
            }
            MapChange::Admit {
                shard,
                node,
                member,
            } => {
                // An earlier try may have got an id, and then no leader.
                let known = self.shard_mut(shard)?.node_at(&member.peer);
                if known.is_none() || node.is_some_and(|node| known != Some(node)) {
                    let (node, member) = self.assign(node, &member)?;
                    self.shard_mut(shard)?.members.insert(node, member);
                }
            }
            MapChange::Report {
                shard,
                since,
                newest_node,
                members,
            } => {
                let shard = self.shard_mut(shard)?;
                if since < shard.members_since {
                    return Err("the map has a newer membership".to_owned());
                }
                shard.members_since = since;
                shard.members.retain(|node, _| *node > newest_node);
                shard.members.extend(members);
            }
            MapChange::Rejoin {
                shard,
                slots,
                members,
            } => self.rejoin(shard, &slots, members)?,
        }
        if self
            .shards
            .values()
            .any(|shard| shard.members.len() > MEMBER_COUNT_MAX)
        {
            return Err(format!("a shard has at most {MEMBER_COUNT_MAX} members"));
        }
        Ok(self)
    }

    /// Makes these the next shard number and node id.
    fn skip_to(&mut self, child: GroupId, node: NodeId) -> Result<(), String> {
        if child <= self.newest_shard || node <= self.newest_node {
            return Err(format!(
                "shard number {child} or node id {node} was used before; the highest are {} and {}",
                self.newest_shard, self.newest_node
            ));
        }
        self.newest_shard = GroupId::new(child.get() - 1);
        self.newest_node = NodeId::new(node.get() - 1);
        Ok(())
    }

    fn plan(
        &mut self,
        parent: GroupId,
        first_slot: Option<u16>,
        new: &[Member],
    ) -> Result<(), String> {
        if self.shards.len() + self.splits().count() >= SHARD_COUNT_MAX {
            return Err(format!("a cluster has at most {SHARD_COUNT_MAX} shards"));
        } else if self.newest_shard.get() >= SHARD_NUMBER_MAX {
            return Err(format!("all {SHARD_NUMBER_MAX} shard numbers are used"));
        } else if new.is_empty() {
            return Err("a split needs new nodes".to_owned());
        }
        self.newest_shard = GroupId::new(self.newest_shard.get() + 1);
        let (child, shard) = (self.newest_shard, self.shard_mut(parent)?);
        let Range { start, end } = shard.slots;
        let first_slot = first_slot.unwrap_or(start.midpoint(end));
        if shard.split.is_some() {
            return Err(format!(
                "shard {parent} is being split already: wait for that, or run `kelp shard cancel {parent}`"
            ));
        } else if !(start + 1..end).contains(&first_slot) {
            return Err(format!(
                "shard {parent} has the slots {start} to {}: a split at {first_slot} leaves one side without any",
                end - 1
            ));
        }
        shard.aborted.clear();
        let mut split = Split {
            child,
            first_slot,
            members: Members::new(),
        };
        for member in new {
            split.members.extend([self.assign(None, member)?]);
            // The next node is compared with this one too.
            self.shard_mut(parent)?.split = Some(split.clone());
        }
        Ok(())
    }

    fn rejoin(
        &mut self,
        number: GroupId,
        held: &Range<u16>,
        members: Members,
    ) -> Result<(), String> {
        let cause = format!("shard {number} was recovered or restored");
        if let Ok((parent, _)) = self.take_split(number) {
            parent.aborted = cause;
            return Ok(());
        }
        let is_vacant = self.shard_mut(number)?.members.is_empty();
        for node in members.keys().copied() {
            let is_free = is_vacant || node > self.newest_node;
            if !self.shard_of(node).map_or(is_free, |shard| shard == number) {
                return Err(format!(
                    "node id {node} was used before: restore again with one above {}",
                    self.newest_node
                ));
            }
        }
        self.newest_node = members.keys().copied().fold(self.newest_node, NodeId::max);
        let shard = self.shard_mut(number)?;
        if shard.slots.start < held.start || held.end < shard.slots.end {
            return Err(format!(
                "shard {number} is from after a split that shard 0 lacks: restore all shards to an earlier or a later time"
            ));
        }
        if shard.split.take().is_some() {
            shard.aborted = cause;
        }
        (shard.members, shard.members_since) = (members, LogIndex::new(0));
        Ok(())
    }

    fn assign(
        &mut self,
        wanted: Option<NodeId>,
        member: &Member,
    ) -> Result<(NodeId, Member), String> {
        for (_, node, known) in self.nodes() {
            let mut addresses = [&member.peer, &member.client].into_iter();
            if let Some(address) = addresses.find(|own| [&known.peer, &known.client].contains(own))
            {
                return Err(format!("node {node} has the address {address}"));
            }
        }
        if let Some(shard) = self.vacant_shard().filter(|_| wanted.is_none()) {
            return Err(format!(
                "shard {shard} is not restored yet, and its node may have the next id: start that first"
            ));
        }
        let next = self.newest_node.get().checked_add(1).map(NodeId::new);
        let next = next.ok_or("all 65,535 node ids are used")?;
        let node = wanted.unwrap_or(next);
        if node < next {
            return Err(format!(
                "node id {node} was used before; the next free one is {next}"
            ));
        }
        self.newest_node = node;
        Ok((node, listed(node, member)))
    }

    /// The first decision stands.
    fn take_split(&mut self, child: GroupId) -> Result<(&mut Shard, Split), String> {
        let outcome = if self.shards.contains_key(&child) {
            "committed"
        } else {
            "aborted"
        };
        let taken = self.shards.values_mut().find_map(|shard| {
            let split = shard.split.take_if(|split| split.child == child)?;
            Some((shard, split))
        });
        taken.ok_or_else(|| format!("the split into shard {child} was {outcome} already"))
    }

    fn shard_mut(&mut self, shard: GroupId) -> Result<&mut Shard, String> {
        let found = self.shards.get_mut(&shard);
        found.ok_or_else(|| format!("there is no shard {shard}: `kelp shard list` shows all"))
    }
}

impl Shard {
    /// The member with this peer address.
    pub fn node_at(&self, peer: &str) -> Option<NodeId> {
        let mut members = self.members.iter();
        members.find_map(|(node, member)| (member.peer == peer).then_some(*node))
    }

    fn new(slots: Range<u16>, members: Members) -> Self {
        Self {
            slots,
            members,
            members_since: LogIndex::new(0),
            split: None,
            aborted: String::new(),
        }
    }
}

/// A member as the map lists it.
pub(super) fn listed(node: NodeId, member: &Member) -> Member {
    let name = Some(member.name.clone()).filter(|name| !name.is_empty());
    Member {
        name: name.unwrap_or_else(|| format!("n{node}")),
        voter: false,
        stays_learner: false,
        join_by: None,
        ..member.clone()
    }
}

#[cfg(test)]
mod tests;
