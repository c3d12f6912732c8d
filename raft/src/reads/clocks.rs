//! The replicated clock, used for entry timestamps and TTLs.
//!
//! It starts at Unix time with the first entry and then counts elapsed time. The leader advances it
//! by [`Clock::boottime`], which cannot be set and includes suspend. Followers count too, so a new
//! leader neither loses nor gains time. Wall clocks matter in two places:
//!
//! - For deadlines that are dates, the state stores the offset of Unix time from the replicated
//!   clock. The leader corrects it when the wall clocks of a majority have changed.
//! - If the machines of a new leader and of all voters that answer it have rebooted since they last
//!   knew the time, the same offset gives the cluster's downtime.
//!
//! ```text
//! leader    entries and answers to reads show its clock
//! follower  syncs periodically; continues from that time when it becomes leader
//! restart   asks the leader; as leader, resumes from its stored boottime offset
//! reboot    asks the leader; as leader, asks the voters, and then uses the wall clocks of a majority
//! ```

mod counted_clock;
mod voter_poll;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Boottime, Clock, WallMillis, mutant};
use kelp_state::{MachineClock, NodeId, Operation, ReplicatedTime, StampMillis, StateReader};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use crate::applier::Progress;
use crate::base::lock::Lock;
use crate::base::type_config::voter_sets;
use crate::reads::read_index::ReadIndex;
use crate::rpc::links::Links;
use crate::rpc::member_clocks::MemberClocks;
use crate::snapshot::state_machine::OpenRaft;

use counted_clock::{CountedClock, difference};
use voter_poll::VoterPoll;

/// Logged clock offsets are corrected when they are this far off: well below the TTL precision of
/// one second, and above message latency.
const TOLERANCE_MILLIS: u64 = 250;

/// How often a follower syncs with the leader. Unsynchronized clocks drift 1 s in three hours.
const SYNC_INTERVAL: Duration = Duration::from_secs(10);

/// The pause after a sync that has failed.
const SYNC_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The timeout for the leader's reply, after which the request is retried.
const SYNC_TIME_MAX: Duration = Duration::from_secs(1);

/// How long a leader that depends on wall clocks waits for a majority of them to agree.
const AGREEMENT_TIME_MAX: Duration = Duration::from_secs(2);

/// The poll interval of a leader that does not know the time.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The replicated clock of one node.
pub(crate) struct ReplicatedClock {
    node: NodeId,
    raft: OpenRaft,
    pub(crate) clock: Arc<dyn Clock>,
    members: Arc<MemberClocks>,
    pub(super) progress: watch::Receiver<Progress>,
    state: StateReader,
    counted: CountedClock,
    poll: VoterPoll,
    /// Since when this node has been leader without knowing the time.
    unknown_since: Lock<Option<Boottime>>,
}

impl ReplicatedClock {
    /// The time starts out unknown.
    pub(crate) fn new(
        raft: OpenRaft,
        clock: Arc<dyn Clock>,
        links: Arc<Links>,
        progress: watch::Receiver<Progress>,
        state: StateReader,
    ) -> Self {
        Self {
            node: links.node,
            raft,
            counted: CountedClock::new(Arc::clone(&clock)),
            clock,
            members: Arc::clone(&links.clocks),
            poll: VoterPoll::new(links),
            progress,
            state,
            unknown_since: Lock::default(),
        }
    }

    /// The current time or, while that is unknown, the time of the last applied entry.
    pub(crate) fn now(&self) -> StampMillis {
        self.known_now().unwrap_or_else(|| self.applied().clock)
    }

    /// The current time; `None` while the time elapsed since the last entry is unknown.
    #[inline]
    pub(crate) fn known_now(&self) -> Option<StampMillis> {
        if mutant!("stamp_by_own_clock") {
            let unix = self.members_with_own().majority(&self.voter_sets())?;
            return Some(stamp(unix).max(self.applied().clock));
        }
        if !self.counted.is_known() {
            // Check this before reading the state, so that the state is up to date.
            if self.has_applied_own_term() {
                self.recover_time();
            } else {
                *self.unknown_since.lock() = None;
                self.poll.reset();
            }
        }
        self.counted.now(self.applied().clock)
    }

    /// Waits until the time is known. Returns false if it is unknown and this node is not leader.
    pub(crate) async fn known(&self) -> bool {
        let mut metrics = self.raft.metrics();
        loop {
            if self.known_now().is_some() {
                return true;
            }
            let updates = tokio::time::timeout(POLL_INTERVAL, metrics.changed());
            if !self.leads() || matches!(updates.await, Ok(Err(_))) {
                return false;
            }
        }
    }

    /// The time for a leader that asks: as counted, or by the offset that the previous process stored.
    pub(crate) fn answer_leader(&self) -> Option<StampMillis> {
        let applied = self.applied().clock;
        self.counted.now(applied).or_else(|| {
            // A node that cannot read its state exits soon.
            let written = self.state.view().machine_of(self.node).ok()??;
            Some(self.counted.now_by(written)?.max(applied))
        })
    }

    /// The operations to propose so that other nodes and this node's next boot learn its offsets.
    pub(crate) fn offset_updates(&self, written: Option<MachineClock>) -> Vec<Operation> {
        let time = self.progress.borrow().time;
        let Some(now) = self.known_now() else {
            return Vec::new();
        };
        let mut updates = Vec::new();
        if self.leads()
            && let Some(unix) = self.members_with_own().agreed(&self.voter_sets())
        {
            let millis = difference(stamp(unix), now.get());
            if millis.abs_diff(time.unix_offset) > TOLERANCE_MILLIS {
                updates.push(Operation::SetUnixOffset { millis });
            }
        }
        if let Some(clock) = self.counted.machine_clock() {
            let is_written = written.is_some_and(|written| {
                let drift = written.ahead_millis.abs_diff(clock.ahead_millis);
                written.boot == clock.boot && drift <= TOLERANCE_MILLIS
            });
            if !is_written {
                updates.push(Operation::NoteMachine { clock });
            }
        }
        updates
    }

    /// Recovers the time on a leader that has not learned it: from the offset that the previous
    /// process stored, or from the wall clocks once the voters could not tell it.
    fn recover_time(&self) {
        let Ok(written) = self.state.view().machine_of(self.node) else {
            // A node that cannot read its state exits soon.
            return;
        };
        if written.is_some_and(|before| self.counted.resume(before)) {
            return;
        }
        let now = self.clock.boottime();
        let since = *self.unknown_since.lock().get_or_insert(now);
        let voters = self.voter_sets();
        if !self.poll.is_exhausted(&voters) {
            return;
        }
        let members = self.members_with_own();
        let unix = members.agreed(&voters).or_else(|| {
            let is_late = now.saturating_duration_since(since) >= AGREEMENT_TIME_MAX;
            members.majority(&voters).filter(|_| is_late)
        });
        if let Some(unix) = unix {
            let time = self.applied();
            let ahead = time.unix_offset.saturating_neg();
            let clock = StampMillis::new(unix.get().saturating_add_signed(ahead));
            self.counted.start_at(clock.max(time.clock));
        }
    }

    /// The time as of the last applied entry.
    #[inline]
    fn applied(&self) -> ReplicatedTime {
        self.progress.borrow().time
    }

    /// The observed wall clocks, including this node's.
    fn members_with_own(&self) -> &MemberClocks {
        self.members.observe(self.node, self.clock.wall());
        &self.members
    }

    /// Whether this node is leader and has applied everything that earlier leaders committed. Until
    /// then, the stored offsets may be stale.
    fn has_applied_own_term(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let applied = metrics.last_applied.as_ref();
        metrics.state == ServerState::Leader
            && applied.is_some_and(|applied| applied.leader_id.term == metrics.current_term)
    }

    fn leads(&self) -> bool {
        self.raft.metrics().borrow_watched().state == ServerState::Leader
    }

    fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        let metrics = self.raft.server_metrics();
        let membership = Arc::clone(&metrics.borrow_watched().membership_config);
        voter_sets(membership.membership())
    }

    /// Asks the voters whenever this node leads, until the time is known or the core stops.
    pub(crate) async fn poll_voters(self: Arc<Self>) {
        let mut metrics = self.raft.metrics();
        while self.known_now().is_none() {
            let is_stopped = if self.has_applied_own_term() {
                self.poll.ask(&self.voter_sets(), &self.counted).await;
                let updates = tokio::time::timeout(POLL_INTERVAL, metrics.changed());
                matches!(updates.await, Ok(Err(_)))
            } else {
                metrics.changed().await.is_err()
            };
            if is_stopped {
                return;
            }
        }
    }

    /// Syncs with the leader's clock; returns whether that succeeded.
    async fn follow(&self, reads: &Arc<ReadIndex>) -> bool {
        let asked = self.clock.boottime();
        let Ok(point) = reads.point(SYNC_TIME_MAX).await else {
            return false;
        };
        let now = self.clock.boottime();
        let within = now.as_millis().saturating_sub(asked.as_millis());
        !self.leads() && self.counted.follow(point.time, within)
    }
}

/// Keeps a follower's clock in sync with the leader's until the core stops.
pub(crate) async fn follow_leader(
    reads: Arc<ReadIndex>,
    time: Arc<ReplicatedClock>,
    mut updates: watch::Receiver<u64>,
) {
    loop {
        let is_in_sync = time.leads() || time.follow(&reads).await;
        let pause = if is_in_sync {
            SYNC_INTERVAL
        } else {
            SYNC_RETRY_INTERVAL
        };
        if let Ok(Err(_)) = tokio::time::timeout(pause, updates.changed()).await {
            return;
        }
    }
}

fn stamp(unix: WallMillis) -> StampMillis {
    StampMillis::new(unix.get())
}
