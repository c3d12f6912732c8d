//! How long commands wait while the cluster stalls, and whether this node can serve (docs/adr/0035).
//!
//! With [`RespOutage::Errors`] a command has a fixed time. With [`RespOutage::Reconnect`] it waits
//! beyond that while there is a leader that commits or applies, and for a time while there is none
//! (docs/adr/0093).

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_raft::RaftStatus;
use kelp_seams::Monotonic;
use kelp_state::LogIndex;

use super::RedisContext;
use super::timeouts::REPLY_TIME_MAX;
use crate::ports::http::ReadinessSource;

/// How often a command that is late checks whether it should still wait.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A leader that commits nothing for this long, while a command waits, is stuck. One that has lost
/// its majority is noticed earlier, and counts as none.
const COMMIT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// An apply that takes longer is stuck: an entry's work limit is reached within seconds.
const APPLY_PAUSE_MAX: Duration = Duration::from_mins(1);

/// No command waits longer, even if the cluster commits the writes of other nodes.
pub(super) const WAIT_TIME_MAX: Duration = Duration::from_mins(10);

/// What Redis clients see while the cluster stalls: the option `resp_outage`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RespOutage {
    /// A reply within 2.5 s, which may be `CLUSTERDOWN`, `TRYAGAIN` or `INDOUBT`.
    Errors,
    /// What a Redis that is busy or restarts would show: a wait, `LOADING` or a closed connection.
    #[default]
    Reconnect,
}

/// The mode, and what the node knows about a stall.
pub(crate) struct Outage {
    mode: RespOutage,
    readiness: Arc<dyn ReadinessSource>,
    progress: Mutex<Progress>,
}

/// How far the log is committed and applied.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Position {
    committed: Option<LogIndex>,
    applied: Option<LogIndex>,
}

/// The log position that late commands have seen last.
#[derive(Default)]
struct Progress {
    /// The last committed entry that this node has, and the last applied one.
    position: Position,
    changed: Option<Monotonic>,
    checked: Option<Monotonic>,
}

impl Outage {
    pub(crate) fn new(mode: RespOutage, readiness: Arc<dyn ReadinessSource>) -> Self {
        Self {
            mode,
            readiness,
            progress: Mutex::default(),
        }
    }

    pub(super) fn reconnects(&self) -> bool {
        self.mode == RespOutage::Reconnect
    }

    /// Whether the node is ready, as on `/readyz`.
    pub(super) fn can_serve(&self) -> bool {
        self.readiness.checks().iter().all(|check| check.ready)
    }

    /// The time limit of a wait that has `usual` with [`RespOutage::Errors`].
    pub(super) fn time_max(&self, usual: Duration) -> Duration {
        if self.reconnects() {
            WAIT_TIME_MAX
        } else {
            usual
        }
    }
}

/// Whether commands fail for lack of a leader.
pub(super) fn is_leaderless(context: &RedisContext) -> bool {
    let leadership = &context.replica().leadership;
    if context.outage.reconnects() {
        leadership.is_lost_for_long()
    } else {
        leadership.is_lost()
    }
}

/// Whether a command that has waited from `since` to `now` goes beyond its usual time.
pub(super) fn keeps_waiting(context: &RedisContext, since: Monotonic, now: Monotonic) -> bool {
    let replica = context.replica();
    if !context.outage.reconnects() || is_leaderless(context) {
        return false;
    }
    if now < since + REPLY_TIME_MAX {
        return true;
    }
    let mut progress = lock(&context.outage.progress);
    if progress.checked.is_none_or(|at| at + CHECK_INTERVAL <= now) {
        progress.note(position_of(&replica.raft.status()), now);
        if replica.leadership.route().is_none() {
            // The pause of a leader counts from its return.
            progress.changed = Some(now);
        }
    }
    progress.justifies_wait(since, now)
}

/// Resolves when a command that began at `since` has had its `usual` time and waits no longer.
pub(super) async fn timed_out(context: &RedisContext, since: Monotonic, usual: Duration) {
    let clock = &context.port.clock;
    tokio::time::sleep((since + usual).saturating_duration_since(clock.monotonic())).await;
    while keeps_waiting(context, since, clock.monotonic()) {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Runs a step of a command that depends on the cluster. Returns `None` if it times out.
pub(super) async fn in_time<T>(context: &RedisContext, step: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = step => Some(result),
        () = timed_out(context, context.port.clock.monotonic(), REPLY_TIME_MAX) => None,
    }
}

impl Progress {
    fn note(&mut self, position: Position, now: Monotonic) {
        self.checked = Some(now);
        if std::mem::replace(&mut self.position, position) != position {
            self.changed = Some(now);
        }
    }

    fn justifies_wait(&self, since: Monotonic, now: Monotonic) -> bool {
        let Position { committed, applied } = self.position;
        let pause_max = if applied < committed {
            APPLY_PAUSE_MAX
        } else {
            COMMIT_PAUSE_MAX
        };
        let paused = self.changed.map_or(since, |changed| changed.max(since));
        now < paused + pause_max && now < since + WAIT_TIME_MAX
    }
}

/// While an apply is stuck, commits are no progress for this node's clients.
fn position_of(status: &RaftStatus) -> Position {
    let next = status.applied.map_or(0, |applied| applied.get() + 1);
    let committed = status.committed.min(status.last_log);
    Position {
        committed: committed.min(Some(LogIndex::new(next))),
        applied: status.applied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::from_nanos(seconds * 1_000_000_000)
    }

    fn position(committed: u64, applied: u64) -> Position {
        Position {
            committed: Some(LogIndex::new(committed)),
            applied: Some(LogIndex::new(applied)),
        }
    }

    #[test]
    fn a_command_waits_while_entries_are_committed_or_applied() {
        let mut progress = Progress::default();
        let waits = [
            (3, position(7, 7)),
            (7, position(7, 7)),
            (8, position(7, 7)),
            (9, position(8, 7)),
            (68, position(8, 7)),
            (69, position(8, 7)),
            (70, position(8, 8)),
            (599, position(9, 9)),
            (600, position(10, 10)),
        ]
        .map(|(seconds, position)| {
            progress.note(position, at(seconds));
            progress.justifies_wait(at(0), at(seconds))
        });
        let expected = [true, true, false, true, true, false, true, true, false];
        assert_eq!(waits, expected);
    }

    #[test]
    fn the_time_in_which_a_cluster_was_idle_does_not_count() {
        let mut progress = Progress::default();
        progress.note(position(7, 7), at(0));
        assert!(progress.justifies_wait(at(100), at(104)));
        assert!(!progress.justifies_wait(at(100), at(105)));
    }
}
