//! Starts the tasks that keep the node's certificates current and report their expiry.

use std::sync::Arc;

use super::StartedParts;
use crate::node::vital::VitalTasks;
use crate::observe::{Observer, watch_certificate};
use crate::replica::Replica;
use crate::replica::certificates::Certificates;

/// Puts the replicated CAs and revocations into effect.
pub(in crate::node) fn start(started: &StartedParts<'_>) -> Arc<Certificates> {
    let (material, seams) = (started.options.material.clone(), started.seams.clone());
    Certificates::new(
        material,
        started.raft.group(),
        started.raft.clone(),
        started.bus(),
        seams,
    )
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
