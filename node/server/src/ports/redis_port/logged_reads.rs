//! Lets one of many equal long reads go through the log, while the others wait for it.
//!
//! A request that changes no data needs the log to store the source of a new script, or to move the
//! clock past an expiry that it saw. One call does that for all, and the others then run on a view.
//! In apply, each would delay all writes on every node. A call waits once and repeats its trial once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use kelp_admin::lock::lock;
use kelp_redis::Outcome;
use tokio::sync::watch;
use tokio::time::timeout;

use super::RedisContext;
use super::execute::{Call, Executed, busy_with_scripts, needs_proposal};
use super::proposal::Purpose;
use super::timeouts::REPLY_TIME_MAX;
use crate::ports::failure::Result;

/// About 5 ms. Shorter requests gain more from sharing a commit.
const LONG_WORK_MIN: u64 = 2 << 20;

/// Invariant: concurrent long calls of a new script that only reads put one command into the log,
/// unless that one fails. Transcript: `logged_reads`.
#[derive(Default)]
pub(super) struct LoggedReads {
    /// By the hash of the script, at most one for a connection. A channel closes with its turn.
    turns: Mutex<BTreeMap<u64, watch::Receiver<()>>>,
    ended_count: AtomicU64,
}

/// How many turns had ended before a trial took its view.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct EndedCount(u64);

/// Held by the call that the others of its script wait for.
struct LogPermit<'a> {
    reads: &'a LoggedReads,
    script: u64,
    /// Sends only if the log is too slow for its call. The others then give up too.
    timed_out: watch::Sender<()>,
}

impl LoggedReads {
    pub(super) fn ended(&self) -> EndedCount {
        EndedCount(self.ended_count.load(Ordering::Acquire))
    }

    /// Fails with the channel of the call that has the turn.
    fn take_turn(&self, script: u64) -> Result<LogPermit<'_>, watch::Receiver<()>> {
        let mut turns = lock(&self.turns);
        if let Some(running) = turns.get(&script) {
            return Err(running.clone());
        }
        let (sender, receiver) = watch::channel(());
        turns.insert(script, receiver);
        Ok(LogPermit {
            reads: self,
            script,
            timed_out: sender,
        })
    }
}

impl Drop for LogPermit<'_> {
    fn drop(&mut self) {
        // First, so that the next holder knows that its trial is outdated.
        self.reads.ended_count.fetch_add(1, Ordering::Release);
        lock(&self.reads.turns).remove(&self.script);
    }
}

/// Whether a trial has read much and changed no data.
pub(super) fn is_long_read(outcome: &Outcome) -> bool {
    outcome.work >= LONG_WORK_MIN && !outcome.has_changed_data && !outcome.is_over_budget
}

/// Executes a long read whose trial, which began at `seen`, has asked for the log.
pub(super) async fn execute_long_read(
    context: &RedisContext,
    call: &Arc<Call>,
    purpose: Purpose<'_>,
    seen: EndedCount,
) -> Result<Executed> {
    let mut turn = context.logged_reads.take_turn(call.script_hash());
    // An idle log is no stall here, because the holder may be waiting for its trial.
    let time_max = context.outage.time_max(REPLY_TIME_MAX);
    if let Err(running) = &mut turn
        && let Err(_) | Ok(Ok(())) = timeout(time_max, running.changed()).await
    {
        return Err(busy_with_scripts());
    }
    if turn.is_err() || context.logged_reads.ended() != seen {
        let outcome = context.trial(call).await?;
        if !needs_proposal(&outcome) {
            return Ok(call.answered(&outcome.reply));
        }
    }
    let deadline = context.port.clock.monotonic() + REPLY_TIME_MAX;
    let executed = context.propose(call, purpose).await;
    if let (Ok(turn), Err(_)) = (&turn, &executed)
        && context.port.clock.monotonic() >= deadline
    {
        turn.timed_out.send_replace(());
    }
    executed
}
