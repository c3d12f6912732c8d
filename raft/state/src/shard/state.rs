//! What one group knows of the shards: its number, its copy of the map, and how far its split is.
//!
//! ```text
//! parent   planned --suspend--> suspended --map without the split--> serves what the map gives it
//! child               converted from that entry --map with the child--> serves
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use kelp_redis::layout::owner_of;
use kelp_redis::shard::{Served, SharedTable};
use kelp_seams::mutant;

use super::codec::Codec;
use super::map::{FIRST_SHARD, MapChange, Members, SLOT_END, ShardMap, Split, listed};
use crate::model::{DecodeError, GroupId, LogIndex, NodeId, Revision, SessionId};
use crate::payload::MembershipPayload;
use crate::state::{MembershipRecord, MetaKey, StateError, StateKey, StateView};

/// The record of a group. There is none before the first split is planned.
///
/// Invariant: a `suspension` names a split that is pending in `map`.
/// Test: `a_suspension_ends_with_the_decision_about_its_split`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardState {
    pub own: GroupId,
    pub map: ShardMap,
    /// The version of each [`SharedTable`]: the revision of its last change in shard 0.
    pub tables: [Revision; SharedTable::ALL.len()],
    pub suspension: Option<Suspension>,
    /// The new nodes of decided splits, which may still be learners here.
    pub leaving: BTreeSet<NodeId>,
    /// The key of the state from which foreign rows may be left.
    pub cleanup: Option<Bytes>,
    /// `None` in shard 0, and after a restore.
    pub origin: Option<Origin>,
    /// The group was recovered or restored, and may lack a split. It serves no slot meanwhile.
    pub is_rejoining: bool,
    /// For each ancestor, the id up to which this group began with all its open sessions.
    pub inherited: Vec<SessionId>,
}

/// The state of its parent with which a child began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub parent: GroupId,
    /// The last revision of the entry `suspend`.
    pub revision: Revision,
    /// The Unix time of that entry, in milliseconds.
    pub time_ms: u64,
}

/// The first entry that has suspended the slots of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspension {
    pub child: GroupId,
    pub index: LogIndex,
}

impl ShardState {
    /// Shard 0 of a cluster that was never split.
    pub fn undivided(members: &Members) -> Self {
        Self {
            own: FIRST_SHARD,
            map: ShardMap::undivided(members),
            tables: Default::default(),
            suspension: None,
            leaving: BTreeSet::new(),
            cleanup: None,
            origin: None,
            is_rejoining: false,
            inherited: Vec::new(),
        }
    }

    pub fn served(&self) -> Served {
        let parent = self.map.parent_of(self.own);
        let Some(shard) = self.map.shards.get(&parent.unwrap_or(self.own)) else {
            return Served::default();
        };
        let is_suspended =
            self.suspension.is_some() && (parent.is_some() || !mutant!("serve_while_suspended"));
        let split = shard.split.as_ref().filter(|_| is_suspended);
        let end = split.map_or(shard.slots.end, |split| split.first_slot);
        let gives_up_early = parent.is_none() && mutant!("cleanup_before_commit");
        let first = parent.map_or(shard.slots.start, |_| end);
        let waits = self.is_rejoining && !mutant!("recover_without_map");
        Served {
            first,
            end: if waits { first } else { end },
            paused_end: if gives_up_early { end } else { shard.slots.end },
            has_databases: self.own == FIRST_SHARD,
        }
    }

    /// What requests must be checked against; `None` if this group has everything.
    pub fn served_part(&self) -> Option<Served> {
        (self.map.is_divided() || self.own != FIRST_SHARD || self.is_rejoining)
            .then(|| self.served())
    }

    /// Whether this state has every write that the cluster has made up to it.
    pub fn is_whole(&self) -> bool {
        self.own == FIRST_SHARD && self.served().end == SLOT_END
    }

    /// The pending split of this group.
    pub fn split(&self) -> Option<&Split> {
        self.map.shards.get(&self.own)?.split.as_ref()
    }

    /// Whether this group is a child that has not learned of a commit.
    pub fn is_undecided(&self) -> bool {
        !self.map.shards.contains_key(&self.own)
    }

    /// Whether `node` is, or was, a learner of this group only for a split.
    pub fn is_new_node(&self, node: NodeId) -> bool {
        let is_planned = |split: &Split| split.members.contains_key(&node);
        self.split().is_some_and(is_planned) || self.leaving.contains(&node)
    }

    /// The split in which `node` must convert, if the state ends with the entry at `applied`.
    pub fn conversion(&self, node: NodeId, applied: LogIndex) -> Option<&Split> {
        let index = self.suspension?.index;
        let is_last = index == applied || mutant!("apply_past_suspend");
        self.split()
            .filter(|split| is_last && split.members.contains_key(&node))
    }

    /// The state with which a child begins, after the entry with this last revision and time.
    #[must_use]
    pub fn for_child(&self, child: GroupId, revision: Revision, time_ms: u64) -> Self {
        let parent = self.own;
        Self {
            own: child,
            inherited: [&self.inherited[..], &[session_of(parent, revision)]].concat(),
            leaving: BTreeSet::new(),
            cleanup: None,
            origin: Some(Origin {
                parent,
                revision,
                time_ms,
            }),
            ..self.clone()
        }
    }

    /// The value of its record.
    pub fn record(&self) -> Bytes {
        self.encode()
    }

    /// Takes a newer map, and with it the decision about a split. `members` are those of the group.
    pub(crate) fn take_map(&mut self, map: ShardMap, members: &Members) {
        let slots = |map: &ShardMap| map.shards.get(&self.own).map(|shard| shard.slots.clone());
        if slots(&map).is_some() && slots(&map) != slots(&self.map) {
            self.cleanup = Some(Bytes::new());
        }
        let decided = self
            .split()
            .filter(|split| map.parent_of(split.child).is_none());
        if let Some(split) = decided.cloned() {
            self.leaving.retain(|node| members.contains_key(node));
            // A member that was added beside the first plan may have got the same id.
            let is_new = |node: &NodeId| members.get(node).is_none_or(|own| own.stays_learner);
            self.leaving
                .extend(split.members.into_keys().filter(is_new));
        }
        self.suspension
            .take_if(|suspension| map.parent_of(suspension.child).is_none());
        self.map = map;
    }
}

/// The id of a session that `shard` opens at `revision`. Parent and child have the same revisions.
pub(crate) fn session_of(shard: GroupId, revision: Revision) -> SessionId {
    SessionId::new(revision.get() | (u64::from(shard.get()) << 56))
}

/// The shard that has opened a session.
pub fn origin_of(session: SessionId) -> GroupId {
    GroupId::new(session.get().to_be_bytes()[0].into())
}

pub(crate) fn is_foreign_row(served: Served, row: &[u8]) -> bool {
    match StateKey::decode(row) {
        Ok(StateKey::Record { database, key } | StateKey::Expiry { database, key, .. }) => {
            served.is_foreign(database, &key)
        }
        _ => owner_of(row).is_some_and(|(database, key, _)| served.is_foreign(database, &key)),
    }
}

/// The members of a membership record.
pub(crate) fn members_of(record: &MembershipRecord) -> Result<Members, StateError> {
    let malformed = DecodeError::malformed("membership");
    MembershipPayload::decode(&record.payload)
        .map(|membership| membership.members)
        .map_err(|_| StateError::corrupt(&MetaKey::Membership.encode(), malformed))
}

impl StateView {
    pub fn shard_state(&self) -> Result<Option<ShardState>, StateError> {
        self.meta(MetaKey::ShardState, |value| ShardState::decode(value))
    }

    /// The change that gives the map this group's members, unless the map has them.
    pub fn unreported_members(&self) -> Result<Option<MapChange>, StateError> {
        let Some((state, record)) = self.shard_state()?.zip(self.membership()?) else {
            return Ok(None);
        };
        let (all, newest_node) = (members_of(&record)?, self.newest_node()?);
        let own = all.iter().filter(|(node, _)| !state.is_new_node(**node));
        let members: Members = own
            .map(|(node, member)| (*node, listed(*node, member)))
            .collect();
        let shard = state.map.shards.get(&state.own);
        let differs = shard.is_some_and(|shard| shard.members.range(..=newest_node).ne(&members));
        Ok(differs.then_some(MapChange::Report {
            shard: state.own,
            since: record.position.index,
            newest_node,
            members,
        }))
    }
}
