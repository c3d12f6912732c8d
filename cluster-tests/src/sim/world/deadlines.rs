//! Checks throughout a run that each node answers within the deadline of a request.
//!
//! Only a node that does not run, or a storm on the way to it, excuses silence. A lost leader, a
//! partition or a stalled disk does not: an error is an answer too.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use kelp_seams::Monotonic;
use kelp_state::NodeId;

use crate::sim::cluster::Cluster;
use crate::sim::workload::Env;
use crate::sim::workload::probe::{Probe, Unanswered};
use crate::sim::{Failure, NetProfile};

/// After a storm, a connection may wait this long to send again.
const STORM_AFTERMATH: Duration = Duration::from_secs(3);

pub(super) struct Deadlines {
    /// The nodes that have a probe. Requests that were sent until this time need no answer.
    excused_until: BTreeMap<NodeId, Monotonic>,
    /// How often each was started. A restart may take less than a tick.
    starts: BTreeMap<NodeId, u64>,
    sender: Sender<Unanswered>,
    unanswered: Receiver<Unanswered>,
}

impl Deadlines {
    pub(super) fn new() -> Self {
        let (sender, unanswered) = channel();
        Self {
            excused_until: BTreeMap::new(),
            starts: BTreeMap::new(),
            sender,
            unanswered,
        }
    }

    /// Call it after each tick. Gives new nodes a probe.
    pub(super) fn check(
        &mut self,
        cluster: &Cluster,
        env: &Env,
        usual: NetProfile,
    ) -> Result<(), Failure> {
        let (now, is_storm) = (cluster.now(), cluster.network().profile() != usual);
        for node in cluster.nodes() {
            let until = self.excused_until.entry(node.id()).or_insert_with(|| {
                let sender = self.sender.clone();
                let report = move |request| drop(sender.send(request));
                let probe = Probe::new(env, node.id());
                let outage = cluster.setup().knobs.resp_outage;
                cluster.clients().spawn(probe.time_replies(outage, report));
                now
            });
            let is_restarted = self.starts.insert(node.id(), node.starts()) != Some(node.starts());
            if is_storm {
                *until = now + STORM_AFTERMATH;
            } else if is_restarted || node.is_frozen() || !node.is_serving() {
                *until = now.max(*until);
            }
        }
        let is_owed = |request: &Unanswered| {
            let excused = self.excused_until.get(&request.node);
            cluster.has(request.node) && excused.is_some_and(|until| *until < request.sent)
        };
        let missed = self.unanswered.try_iter().find(is_owed);
        missed.map_or(Ok(()), |request| Err(request.into()))
    }
}
