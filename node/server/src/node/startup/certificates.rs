//! Starts the tasks that keep the node's certificates current and report their expiry.

use std::sync::Arc;

use kelp_raft::Raft;
use kelp_storage::Seams;

use crate::node::vital::VitalTasks;
use crate::node::{GROUP, NodeOptions};
use crate::observe::{Observer, watch_certificate};
use crate::peer::PeerLinks;
use crate::replica::Replica;
use crate::replica::certificates::Certificates;

/// Puts the replicated CAs and revocations into effect.
pub(crate) fn start(
    options: &NodeOptions,
    seams: &Seams,
    raft: &Raft,
    links: &PeerLinks,
) -> Arc<Certificates> {
    let (material, bus) = (options.material.clone(), Arc::new(links.clone()));
    Certificates::new(material, GROUP, raft.clone(), bus, seams.clone())
}

/// Follows the state and the files from here on.
pub(in crate::node) fn follow(
    certificates: &Arc<Certificates>,
    replica: &Arc<Replica>,
    observer: &Observer,
    vitals: &VitalTasks,
) {
    let material = certificates.material.clone();
    observer.set_certificate_expiry(material.not_after());
    let watching = watch_certificate(material, observer.certificate_expiry());
    vitals.spawn("certificate", watching);
    let running = Arc::clone(certificates).run(Arc::downgrade(replica));
    vitals.spawn("certificate upkeep", running);
}
