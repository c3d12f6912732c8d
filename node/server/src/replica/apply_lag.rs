//! Measures whether this node applies committed entries in time to answer reads.
//!
//! A read waits until its node has applied what the leader had committed. So the lag is the time
//! since this node learnt of the oldest commit that it has not applied. A count of entries would
//! not do: an entry takes microseconds or a second, and one stuck entry stops all reads.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_seams::Monotonic;
use kelp_state::LogIndex;

use super::Replica;

/// With this lag, the reads of Redis clients fail.
const BEHIND_FROM: Duration = Duration::from_millis(2_500);

/// A node that was behind must get below this lag, so that its state does not flap.
const CAUGHT_UP_BELOW: Duration = Duration::from_secs(1);

/// Apply is stuck after this time without progress: several times what the largest entry takes.
const STUCK_FROM: Duration = Duration::from_secs(5);

/// The interval of the samples, and so the precision of the lag.
const INTERVAL: Duration = Duration::from_millis(100);

/// The most time that counts between two samples. While the process is paused, apply is not slow.
const STEP_MAX: Duration = Duration::from_millis(500);

/// Enough for exact lags up to twice [`BEHIND_FROM`]. Longer ones are overestimated.
const COMMITS_MAX: usize = 50;

/// Why a node cannot be relied on for reads. The text follows "node N ".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behind {
    /// It has just found a leader. This usually ends within milliseconds.
    Joining,
    /// Its state is below the feature version from which nodes serve.
    OldFeatures,
    Snapshot,
    Slow,
    Stuck,
}

impl fmt::Display for Behind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Joining => "has not yet applied what a leader has committed",
            Self::OldFeatures => "serves nothing until its leader has raised the feature version",
            Self::Snapshot => "answers no reads until it has copied a snapshot",
            Self::Slow => "applies committed entries too late to answer reads",
            Self::Stuck => "has stopped applying committed entries, and answers no reads",
        })
    }
}

impl Replica {
    /// Why this node is behind its leader now, if it is.
    pub(crate) fn behind(&self) -> Option<Behind> {
        let status = self.raft.status();
        let has_leader = self.leadership.route().is_some();
        let heard = self.raft.leader_committed().filter(|_| !self.leads());
        let sample = Sample {
            committed: has_leader.then_some(status.committed.max(heard)).flatten(),
            applied: status.applied,
            awaits_snapshot: self.raft.awaits_snapshot(),
        };
        let behind = lock(&self.apply_lag).observe(self.clock.monotonic(), sample);
        behind.or_else(|| (!self.raft.serves()).then_some(Behind::OldFeatures))
    }

    /// Whether committed entries have waited for seconds, and none was applied.
    pub(crate) fn is_stuck(&self) -> bool {
        lock(&self.apply_lag).is_stuck()
    }
}

/// Samples the lag and logs its changes, until the node stops.
pub(crate) async fn follow(replica: Arc<Replica>) {
    let mut logged = None;
    loop {
        replica.raft.ticks().next(INTERVAL).await;
        let behind = replica.behind();
        if behind == logged || matches!(behind, Some(Behind::Joining | Behind::OldFeatures)) {
            continue;
        }
        logged = behind;
        match behind {
            // The transfer has its own lines.
            Some(Behind::Snapshot) => {}
            Some(reason) => tracing::warn!(%reason, "this node is behind, and not ready"),
            None => tracing::info!("this node has caught up"),
        }
    }
}

#[derive(Clone, Copy)]
struct Sample {
    /// `None` without a leader.
    committed: Option<LogIndex>,
    applied: Option<LogIndex>,
    awaits_snapshot: bool,
}

/// The lag of apply. Its times count from the first sample and leave out pauses of the process.
#[derive(Default)]
pub(super) struct ApplyLag {
    sampled: Option<Monotonic>,
    now: Duration,
    /// The commit indexes that are not applied, oldest first, with the time when each was seen.
    commits: VecDeque<(LogIndex, Duration)>,
    applied: Option<LogIndex>,
    /// When apply last advanced or had nothing to do.
    advanced: Duration,
    /// Whether a commit of the present leader was applied.
    has_joined: bool,
    is_slow: bool,
}

impl ApplyLag {
    fn observe(&mut self, now: Monotonic, sample: Sample) -> Option<Behind> {
        let before = self.sampled.unwrap_or(now);
        self.sampled = Some(now.max(before));
        self.now += now.saturating_duration_since(before).min(STEP_MAX);
        if let Some(committed) = sample.committed {
            self.note_commit(committed, sample.applied);
        } else {
            self.commits.clear();
            self.has_joined = false;
        }
        let is_applied = |commit: &mut (LogIndex, Duration)| Some(commit.0) <= sample.applied;
        while self.commits.pop_front_if(is_applied).is_some() {
            self.has_joined = true;
        }
        if sample.applied > self.applied || self.commits.is_empty() {
            self.advanced = self.now;
        }
        self.applied = self.applied.max(sample.applied);
        let oldest = self.commits.front().map_or(self.now, |commit| commit.1);
        let limit = if self.is_slow {
            CAUGHT_UP_BELOW
        } else {
            BEHIND_FROM
        };
        self.is_slow = self.now.saturating_sub(oldest) >= limit;
        if sample.awaits_snapshot {
            Some(Behind::Snapshot)
        } else if self.is_stuck() {
            Some(Behind::Stuck)
        } else if self.is_slow {
            Some(Behind::Slow)
        } else {
            (!self.has_joined).then_some(Behind::Joining)
        }
    }

    fn is_stuck(&self) -> bool {
        self.now.saturating_sub(self.advanced) >= STUCK_FROM
    }

    fn note_commit(&mut self, committed: LogIndex, applied: Option<LogIndex>) {
        self.has_joined |= Some(committed) <= applied;
        let is_full = self.commits.len() >= COMMITS_MAX;
        match self.commits.back_mut() {
            Some((newest, _)) if *newest >= committed => {}
            // Status requests cause further samples, which must not fill the queue.
            Some((_, seen)) if self.now < *seen + INTERVAL => {}
            Some((newest, _)) if is_full => *newest = committed,
            _ => self.commits.push_back((committed, self.now)),
        }
    }
}
