//! Upgrades of shards: one from the last release that is held during splits, and the start of an
//! older cluster.

use kelp_server::ports::services::administration::AccessRequest;
use kelp_server::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};
use kelp_state::{KnownFeatures, NodeId};

use super::relay::{Route, call};
use super::scripts::{grow, prepare, start_clients};
use super::sharded::Sharded;
use crate::sim::scenario::demand;
use crate::sim::setup::Knobs;
use crate::sim::{Death, Failure};

/// What the first nodes support when they found such a cluster.
pub(super) const OLD: KnownFeatures = KnownFeatures {
    newest: SERVING_FEATURES,
    ..KNOWN_FEATURES
};

/// The first program serves one version too early. That version has the same rules, so the ports work.
pub(super) fn prepare_old_cluster(knobs: &mut Knobs) {
    knobs.features.newest = SERVING_FEATURES - 1;
    knobs.serves_from = SERVING_FEATURES - 1;
    // A real link closes at the welcome of such a program.
    knobs.wire = false;
}

/// The run `old-cluster`. A majority of one shard must serve without waiting for any other node.
pub(super) fn old_cluster(run: &mut Sharded) -> Result<(), Failure> {
    prepare(run)?;
    grow(run, 2)?;
    // Before the clients, under whose writes the replicas are never level.
    run.settle()?;
    start_clients(run)?;
    let all = run.world.cluster.ids();
    run.world.cluster.kill_all(&all, Death::Power);
    for node in &all {
        run.world.cluster.node_mut(*node).install(KNOWN_FEATURES);
    }
    let mut route = Route::draw(run).expect("both halves have tags");
    route.serving.remove(run.rng.index(route.serving.len()));
    for node in &route.serving {
        run.world.cluster.start(*node);
    }
    for node in route.serving {
        run.wait(|run| {
            let answer = call(run, node, format!("SET {} v", route.tag))?;
            Ok(answer.map_err(|cause| format!("node {node} does not serve: {cause:?}")))
        })?;
        let used = run.features_of(node);
        demand(used == Some(SERVING_FEATURES), || {
            format!("node {node} serves at feature version {used:?} while others are down")
        })?;
    }
    run.world.cluster.start_all();
    run.until("a node lacks the newest feature version", |run| {
        let is_upgraded = |node: &NodeId| run.features_of(*node) == Some(KNOWN_FEATURES.newest);
        all.iter().all(is_upgraded)
    })?;
    run.finish()
}

impl Sharded {
    fn features_of(&self, node: NodeId) -> Option<u32> {
        Some(self.world.cluster.node(node).replica()?.features())
    }

    /// Restarts the first nodes with the new program.
    pub(super) fn begin_upgrade(&mut self) -> Result<(), Failure> {
        self.until("a node lacks the old feature version", |run| {
            let mut nodes = run.world.cluster.ids().into_iter();
            nodes.all(|node| run.features_of(node) == Some(OLD.newest))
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
            self.wait(|run| run.ask(shard, AccessRequest::FinishUpgrade.encode()))?;
        }
        self.until("a node lacks the new feature version", |run| {
            let mut nodes = run
                .shards()
                .into_iter()
                .flat_map(|shard| run.members(shard));
            nodes.all(|node| {
                !run.world.cluster.has(node) || run.features_of(node) > Some(OLD.newest)
            })
        })?;
        self.is_upgrade_held = false;
        self.board.count("upgrades finished");
        Ok(())
    }
}
