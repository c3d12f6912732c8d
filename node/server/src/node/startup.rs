//! The steps that start a node. `core` and `Node::start` decide their order.

pub(super) mod bootstrap;
pub(super) mod certificates;
pub(super) mod client_ports;
pub(super) mod disk;
pub(super) mod heartbeats;
pub(super) mod integrity;
pub(super) mod memory;
pub(super) mod ports;
pub(super) mod quarantine;
pub(super) mod replica;

use std::sync::Arc;

use kelp_raft::{PeerBus, Raft};
use kelp_state::Boot;
use kelp_storage::{Database, Seams};

use super::NodeOptions;
use super::vital::VitalTasks;
use crate::peer::PeerLinks;

/// What exists once the replica has started. The later steps build on it.
pub(super) struct StartedParts<'a> {
    pub(super) options: &'a NodeOptions,
    pub(super) seams: &'a Seams,
    pub(super) database: &'a Database,
    pub(super) boot: Boot,
    pub(super) links: &'a PeerLinks,
    pub(super) raft: &'a Raft,
    pub(super) vitals: &'a VitalTasks,
}

impl StartedParts<'_> {
    /// The links as a bus that does not wait for the rollback check.
    pub(super) fn bus(&self) -> Arc<dyn PeerBus> {
        Arc::new(self.links.clone())
    }
}
