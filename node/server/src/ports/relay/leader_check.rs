//! Notices that this node hears its leader but does not reach it.
//!
//! That lasts through a one-way cut, and after any cut until TCP retransmits. Probes start the
//! checks, so a node that serves no relay makes none.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_raft::Raft;
use kelp_state::NodeId;
use tokio::time::Instant;

/// Many round trips, and it leaves a relayed command the time to go to another node.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);

/// A node that a relay uses is probed ten times a second. After so long a pause, old checks say nothing.
const PAUSE_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct LeaderCheck(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The leader that has answered no check since then.
    silent: Option<(NodeId, Instant)>,
    probed: Option<Instant>,
    is_running: bool,
}

impl LeaderCheck {
    /// Whether the earlier checks were answered. It starts the next one.
    pub(super) fn reaches(&self, raft: &Raft, leader: NodeId) -> bool {
        let mut state = lock(&self.0);
        let is_stale = state
            .probed
            .replace(Instant::now())
            .is_some_and(|at| at.elapsed() > PAUSE_MAX);
        state
            .silent
            .take_if(|(known, _)| is_stale || *known != leader);
        let (_, since) = *state.silent.get_or_insert((leader, Instant::now()));
        if !std::mem::replace(&mut state.is_running, true) {
            let (shared, raft) = (Arc::clone(&self.0), raft.clone());
            tokio::spawn(async move {
                let is_answered = raft.read_index(ANSWER_TIME_MAX).await.is_ok();
                let mut state = lock(&shared);
                state.is_running = false;
                state.silent.take_if(|_| is_answered);
            });
        }
        since.elapsed() <= ANSWER_TIME_MAX
    }
}
