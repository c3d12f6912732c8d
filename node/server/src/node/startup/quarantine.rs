//! Starts the quarantine tasks.

use std::sync::Arc;

use kelp_raft::{Boot, NodeId, PeerBus, Raft};
use kelp_seams::Clock;
use kelp_storage::Database;

use crate::node::GROUP;
use crate::node::vital::VitalTasks;
use crate::peer::PeerLinks;
use crate::replica::quarantine::{Alarms, Fence, FenceParts, PassOnParts, pass_on};

pub(crate) struct QuarantineParts<'a> {
    pub(crate) node: NodeId,
    pub(crate) boot: Boot,
    pub(crate) database: &'a Database,
    pub(crate) raft: &'a Raft,
    pub(crate) links: &'a PeerLinks,
    pub(crate) alarms: &'a Arc<Alarms>,
    pub(crate) clock: &'a Arc<dyn Clock>,
}

/// Watches the local database for corruption and relays the notices of other nodes.
pub(crate) fn start(parts: &QuarantineParts<'_>, vitals: &VitalTasks) -> Arc<Fence> {
    let QuarantineParts {
        node,
        boot,
        database,
        raft,
        links,
        alarms,
        clock,
    } = *parts;
    let bus = Arc::new(links.clone()) as Arc<dyn PeerBus>;
    let fence = Arc::new(Fence::new(database));
    let parts = FenceParts {
        node,
        boot,
        group: GROUP,
        raft: raft.clone(),
        bus: Arc::clone(&bus),
        clock: Arc::clone(clock),
    };
    let watched = Arc::clone(&fence);
    vitals.spawn("quarantine", async move { watched.run(parts).await });
    let parts = PassOnParts {
        node,
        group: GROUP,
        raft: raft.clone(),
        bus,
        alarms: Arc::clone(alarms),
    };
    vitals.spawn("quarantine news", pass_on(parts));
    fence
}
