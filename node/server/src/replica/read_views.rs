//! The views for the linearizable reads of clients, and the entry that a read of an overdue key needs.
//!
//! Keys expire only when an entry moves the clock. A read that meets a key whose deadline has passed
//! since the last entry cannot call it absent, because a renewal may be in the log. So it waits until
//! the clock of the state has reached the time of its request, and runs again (docs/adr/0090).
//!
//! Invariant: after a wait without any entry, reads are refused at once. Transcript: `late_expiry`.

use std::sync::Mutex;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_raft::ReadError;
use kelp_state::{LogIndex, Operation, StampMillis, StateError, StateView};
use tokio::time::{Instant, sleep, timeout};

use super::Replica;
use super::proposer::outbox::WriteOutcome;

/// The longest wait for the clock. It outlasts an election, and ends before the reply timer of the
/// Redis port does.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// After this time of refusals a read tries again, because an idle cluster shows no end of a stall.
const REFUSAL_TIME: Duration = Duration::from_secs(10);

/// The pause after a write that has failed, and the longest one for a leader whose clock is behind.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// A command that changes nothing, at any feature version.
const NO_CHANGE: Operation = Operation::RaiseFeatures { version: 1 };

/// What the reads that wait for the clock share.
#[derive(Default)]
pub(super) struct ClockWait {
    /// Held by the read that writes. Its entry serves all that were waiting when it was proposed.
    turn: tokio::sync::Mutex<()>,
    /// The last applied entry during a wait that saw no other, and the end of the refusals.
    stall: Mutex<Option<(Option<LogIndex>, Instant)>>,
}

impl Replica {
    /// A view for all reads that arrived before this call. `time_max` bounds the wait for the
    /// leader, and again that for apply.
    pub(crate) async fn confirmed_view(&self, time_max: Duration) -> Result<StateView, ReadError> {
        let point = self.raft.applied_read_index(time_max).await?;
        Ok(self.raft.state().view().asked_at(point.time))
    }

    /// Moves the clock of this node's state to `time` at least.
    ///
    /// # Errors
    /// [`StateError::Overdue`] if no such entry is applied in time.
    pub(crate) async fn reach_time(&self, time: StampMillis) -> Result<(), StateError> {
        let (applied, now) = self.raft.last_applied_with_time();
        if now.clock >= time {
            return Ok(());
        }
        let stall = *lock(&self.clock_wait.stall);
        if stall.is_none_or(|(last, end)| last != applied || end <= Instant::now()) {
            if timeout(WAIT_MAX, self.write_until(time)).await.is_ok() {
                return Ok(());
            }
            if self.raft.last_applied() == applied {
                *lock(&self.clock_wait.stall) = Some((applied, Instant::now() + REFUSAL_TIME));
            }
        }
        Err(StateError::Overdue)
    }

    /// Logs a command that changes nothing. Returns its entry, if it is known to be executed in time.
    pub async fn write_nothing(&self, deadline: Duration) -> Option<LogIndex> {
        match self.execute(&NO_CHANGE, deadline).await {
            WriteOutcome::Done { index, .. } => Some(index),
            _ => None,
        }
    }

    async fn write_until(&self, time: StampMillis) {
        let lag = || {
            let clock = self.raft.last_applied_with_time().1.clock;
            Duration::from_millis(time.get().saturating_sub(clock.get()))
        };
        let _turn = self.clock_wait.turn.lock().await;
        while !lag().is_zero() {
            if let Some(index) = self.write_nothing(WAIT_MAX).await {
                let _applied_or_late = self.raft.wait_applied(index, WAIT_MAX).await;
            }
            if !lag().is_zero() {
                sleep(lag().min(PAUSE_MAX)).await;
            }
        }
    }
}
