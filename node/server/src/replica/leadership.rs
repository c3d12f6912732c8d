//! Tracks the live leader, to route writes and to detect that there is none.
//!
//! Raft reports a dead leader until a new one is elected. So a route also needs recent contact with
//! the leader or, on the leader, with a quorum.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_raft::{Raft, RaftStatus, Role, Timing};
use kelp_seams::{Clock, Monotonic};
use kelp_state::NodeId;
use tokio::sync::watch;

/// Election timeouts without a leader before writes are refused. A healthy cluster needs two.
const LOST_AFTER_ELECTIONS: u32 = 3;

/// How long a shard may be without a leader before the requests that wait for one fail too. Until then,
/// a client without timeouts stays with a node that is cut off (docs/adr/0093).
pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_secs(15);

/// A leader that has not been heard of for this many election timeouts is no longer sent to.
const SILENT_AFTER_ELECTIONS: u32 = 2;

/// Where this node's sub-batches go, if there is a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderLocation {
    /// This node leads.
    Here,
    /// That peer leads.
    Peer(NodeId),
}

/// Watches Raft's status on behalf of the proposer and of the ports.
pub(crate) struct Leadership {
    raft: Raft,
    clock: Arc<dyn Clock>,
    election_max: Duration,
    state: Mutex<State>,
}

#[derive(Clone, Copy)]
struct State {
    route: Option<LeaderLocation>,
    is_sole_voter: bool,
    /// Since when there is no route.
    leaderless_since: Option<Monotonic>,
    /// Incremented by each refresh.
    refresh_count: u64,
}

impl Leadership {
    pub(crate) fn new(raft: Raft, clock: Arc<dyn Clock>, timing: Timing) -> Self {
        let state = State {
            route: None,
            is_sole_voter: false,
            leaderless_since: Some(clock.monotonic()),
            refresh_count: 0,
        };
        let leadership = Self {
            raft,
            clock,
            election_max: timing.election_max,
            state: Mutex::new(state),
        };
        leadership.refresh();
        leadership
    }

    /// The route as of the last refresh.
    pub(crate) fn route(&self) -> Option<LeaderLocation> {
        self.state().route
    }

    /// Whether this node led as the only voter at the last refresh. Only a hint for batching.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.state().is_sole_voter
    }

    /// True if there has been no leader for so long that requests should fail.
    pub(crate) fn is_lost(&self) -> bool {
        self.state().leaderless_since.is_some_and(|since| {
            self.clock.monotonic() > since + self.election_max * LOST_AFTER_ELECTIONS
        })
    }

    /// Like `is_lost`, for the requests that wait for a leader.
    pub(crate) fn is_lost_for_long(&self) -> bool {
        self.is_lost() && self.leaderless_for() >= LEADER_WAIT_MAX
    }

    /// How long there has been no leader; zero while there is one.
    pub(crate) fn leaderless_for(&self) -> Duration {
        self.state()
            .leaderless_since
            .map_or(Duration::ZERO, |since| {
                self.clock.monotonic().saturating_duration_since(since)
            })
    }

    /// Reads Raft's status again.
    pub(crate) fn refresh(&self) {
        let status = self.raft.status();
        let route = route_of(&status, self.election_max * SILENT_AFTER_ELECTIONS);
        let now = self.clock.monotonic();
        let mut state = lock(&self.state);
        state.leaderless_since = match route {
            None => state.leaderless_since.or(Some(now)),
            Some(_) => None,
        };
        state.route = route;
        let voters = status.members.values().filter(|member| member.voter);
        state.is_sole_voter = route == Some(LeaderLocation::Here) && voters.count() == 1;
        state.refresh_count += 1;
    }

    /// The refresh count, for cache invalidation. It changes at least ten times per second.
    pub(crate) fn refresh_count(&self) -> u64 {
        self.state().refresh_count
    }

    /// Counts the changes of role, leader, term and membership.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.raft.status_watch()
    }

    fn state(&self) -> State {
        *lock(&self.state)
    }
}

fn route_of(status: &RaftStatus, silent_after: Duration) -> Option<LeaderLocation> {
    let heard = status.leader_contact.is_some_and(|age| age <= silent_after);
    match status.leader {
        Some(leader) if heard && leader == status.node && status.role == Role::Leader => {
            Some(LeaderLocation::Here)
        }
        Some(leader) if heard && leader != status.node => Some(LeaderLocation::Peer(leader)),
        _ => None,
    }
}
