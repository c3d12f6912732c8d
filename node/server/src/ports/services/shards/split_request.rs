//! The requests of `kelp shard split`, `cancel` and `list`, and their answer.
//! Format: `docs/formats/shards.md`.

use serde::{Deserialize, Serialize};

use crate::ports::services::members::RequestedMember;

/// A request about shards. Any node takes it, and returns a [`ShardsReport`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum SplitRequest {
    /// Returns the map as the node has it, and asks no other node.
    Map,
    /// Also asks each shard for its load and for the progress of its split.
    List,
    /// Plans a split. The answer has it, with the ids of the new nodes in the order of `members`.
    Split {
        /// The parent.
        shard: u32,
        /// The first slot of the child; by default it gets the upper half.
        at: Option<u16>,
        /// The new nodes: as many as the parent has voters. An empty name becomes `nID`.
        members: Vec<RequestedMember>,
        /// The number of the child and the id of its first node; by default the next ones.
        numbers: Option<(u32, u16)>,
    },
    /// Aborts a split, unless it is committed.
    Cancel {
        /// The parent.
        shard: u32,
    },
    /// Lets a recovered shard 0 serve without the shards that do not answer. Only its node takes it.
    Resume,
}

/// The shards of a cluster. One that was never split has shard 0 with all slots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardsReport {
    /// The version of the map; 0 before the first split is planned.
    pub version: u64,
    /// The shard of the node that answers.
    pub own: u32,
    /// In the order of their numbers.
    pub shards: Vec<ReportedShard>,
}

/// One shard of the map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedShard {
    /// Its number.
    pub shard: u32,
    /// Its first slot.
    pub first_slot: u16,
    /// Its last slot. The slots of a pending split are included.
    pub last_slot: u16,
    /// Its members, without the new nodes of a split.
    pub nodes: Vec<ShardNode>,
    /// What one of its nodes reports; `None` if none answers, or none was asked.
    pub load: Option<ShardLoad>,
    /// Its pending split.
    pub split: Option<ReportedSplit>,
    /// Why its last split was aborted, if it was.
    pub aborted: Option<String>,
}

/// A node of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardNode {
    /// Its id.
    pub id: u16,
    /// Its name.
    pub name: String,
    /// The address of its peer port.
    pub peer: String,
    /// The address of its client port.
    pub client: String,
    /// The address of its HTTP port.
    pub http: String,
}

/// The size and the load of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardLoad {
    /// Its leader, if it has one.
    pub leader: Option<u16>,
    /// The voters that do not answer the leader.
    pub silent: Vec<u16>,
    /// How many more voters may fail.
    pub can_lose: usize,
    /// The bytes of one replica's tables.
    pub bytes: u64,
    /// The changes of keys per second, measured during the request.
    pub writes_per_second: u64,
    /// The option `snapshot_rate` in bytes per second. The new nodes of a split share it.
    pub snapshot_rate: u64,
    /// Whether it still works on a split that is decided: it drops learners or foreign keys.
    pub is_cleaning: bool,
    /// What it waits for after a recovery or a restore. It serves no slot meanwhile.
    pub rejoining: Option<String>,
}

/// A split that is not decided.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedSplit {
    /// The number of the new shard.
    pub child: u32,
    /// Its first slot. Its last is that of the parent.
    pub first_slot: u16,
    /// Its nodes.
    pub nodes: Vec<ShardNode>,
    /// Whether its slots are suspended. That is known only with the parent's `load`.
    pub is_suspended: bool,
    /// What the parent's leader waits for, such as `node 4 has copied 37 %`; empty if unknown.
    pub progress: String,
}
