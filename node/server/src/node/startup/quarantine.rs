//! Starts the quarantine tasks.

use std::sync::Arc;

use super::StartedParts;
use crate::replica::quarantine::{Alarms, DamageStop, QuarantineParts, pass_on};

/// Watches the local database for corruption and relays the notices of other nodes.
pub(in crate::node) fn start(started: &StartedParts<'_>, alarms: &Arc<Alarms>) -> Arc<DamageStop> {
    let vitals = started.vitals;
    let damage_stop = Arc::new(DamageStop::new(started.database));
    let parts = QuarantineParts {
        node: started.options.node,
        boot: started.boot,
        group: started.raft.group(),
        raft: started.raft.clone(),
        bus: started.bus(),
        clock: Arc::clone(&started.seams.clock),
    };
    let relaying = pass_on(parts.clone(), Arc::clone(alarms));
    let watched = Arc::clone(&damage_stop);
    vitals.spawn("quarantine", async move { watched.run(parts).await });
    vitals.spawn("quarantine news", relaying);
    damage_stop
}
