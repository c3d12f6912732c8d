//! An upgrade that is held below the feature version of the relay, and finished between splits.

use kelp_server::ports::services::administration::AccessRequest;
use kelp_server::replica::features::KNOWN_FEATURES;
use kelp_state::{GroupId, KnownFeatures, RELAY_FEATURES};

use super::sharded::Sharded;
use crate::sim::{Death, Failure};

/// What the first nodes support when they found such a cluster.
pub(super) const OLD: KnownFeatures = KnownFeatures {
    newest: RELAY_FEATURES - 1,
    ..KNOWN_FEATURES
};

impl Sharded {
    /// Restarts the first nodes with the new program.
    pub(super) fn begin_upgrade(&mut self) -> Result<(), Failure> {
        self.until("a node lacks the old feature version", |run| {
            let mut nodes = run.world.cluster.nodes();
            nodes.all(|node| {
                node.replica()
                    .is_some_and(|raft| raft.features() == OLD.newest)
            })
        })?;
        for node in self.world.cluster.ids() {
            self.world.cluster.node_mut(node).install(KNOWN_FEATURES);
            self.world.cluster.restart(node, Death::Process);
        }
        Ok(())
    }

    /// Does what `kelp upgrade finish` does: shard 0 comes last.
    pub(super) fn finish_upgrade(&mut self) -> Result<(), Failure> {
        for shard in self.shards().into_iter().rev() {
            self.finish_upgrade_of(shard)?;
        }
        self.until("a node lacks the new feature version", |run| {
            let mut nodes = run
                .shards()
                .into_iter()
                .flat_map(|shard| run.members(shard));
            let cluster = &run.world.cluster;
            nodes.all(|node| {
                !cluster.has(node)
                    || cluster
                        .node(node)
                        .replica()
                        .is_some_and(|raft| raft.features() > OLD.newest)
            })
        })?;
        self.is_upgrade_held = false;
        self.board.count("upgrades finished");
        Ok(())
    }

    pub(super) fn finish_upgrade_of(&mut self, shard: GroupId) -> Result<(), Failure> {
        self.wait(|run| run.ask(shard, AccessRequest::FinishUpgrade.encode()))
            .map(drop)
    }
}
