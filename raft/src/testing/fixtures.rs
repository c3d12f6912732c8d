//! Options, members, votes, log ids and states for tests.

use kelp_state::shard::{FIRST_SHARD, ShardState, Split};
use kelp_state::testing::KNOWN_FEATURES;
use kelp_state::{ClusterId, GroupId, Member, NodeId};
use kelp_storage::raft::{PinnedVersion, StagedVersion};
use kelp_storage::{Database, Keyspace};

use crate::base::timing::Timing;
use crate::base::type_config::{LeaderId, LogId, Vote};
use crate::replica::options::{APPEND_ENTRIES_MAX, CHANGES_BYTES_MAX, NEAR_TIME_MAX, RaftOptions};
use crate::snapshot::SNAPSHOT_BYTES_PER_SECOND;
use crate::snapshot::retention::LogRetention;

pub(crate) fn raft_options(node: u16, cluster: u8) -> RaftOptions {
    RaftOptions {
        node: NodeId::new(node),
        cluster: ClusterId::new([cluster; 16]),
        group: GroupId::new(0),
        timing: Timing::default(),
        retention: LogRetention::default(),
        changes_bytes_max: CHANGES_BYTES_MAX,
        append_entries_max: APPEND_ENTRIES_MAX,
        near_time_max: NEAR_TIME_MAX,
        snapshot_bytes_per_second: SNAPSHOT_BYTES_PER_SECOND,
        features: KNOWN_FEATURES,
        serves_from: KNOWN_FEATURES.oldest,
    }
}

pub(crate) fn member(number: u16) -> Member {
    Member {
        name: format!("n{number}"),
        peer: format!("10.0.0.{number}:4801"),
        client: format!("10.0.0.{number}:4800"),
        http: format!("10.0.0.{number}:4802"),
        voter: true,
        ..Member::default()
    }
}

pub(crate) fn vote(term: u64, node_id: u64, committed: bool) -> Vote {
    let leader_id = LeaderId { term, node_id };
    Vote {
        leader_id,
        committed,
    }
}

pub(crate) fn log_id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id }, index)
}

/// Shard 0 on node `parent`, whose slots from 8,192 will go to shard 1 on node `new`.
pub(crate) fn planned_split(parent: u16, new: u16) -> ShardState {
    let only = |node| [(NodeId::new(node), member(node))].into();
    let mut state = ShardState::undivided(&only(parent));
    (state.map.newest_shard, state.map.newest_node) =
        (GroupId::new(1), NodeId::new(parent.max(new)));
    state.map.shards.get_mut(&FIRST_SHARD).unwrap().split = Some(Split {
        child: GroupId::new(1),
        first_slot: 8_192,
        members: only(new),
    });
    state
}

/// Copies the files of `pinned`, as the transfer of a snapshot does.
pub(crate) fn stage_copy(
    pinned: &PinnedVersion,
    database: &Database,
    keyspace: &Keyspace,
) -> StagedVersion {
    let mut staging = database.stage(keyspace, &pinned.description()).unwrap();
    for file in 0..pinned.file_count() {
        while staging.written(file) < pinned.file_bytes(file) {
            let offset = staging.written(file);
            let bytes = pinned.read(file, offset, 1 << 16).unwrap();
            staging.write(file, offset, &bytes).unwrap();
        }
    }
    staging.finish().unwrap()
}
