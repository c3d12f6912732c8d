//! Log retention: how much of the log is kept, and when to flush the state to shorten it.
//!
//! openraft would purge by entry count; this module uses bytes, running transfers and lagging
//! followers. After each flush it triggers an openraft snapshot, which is free because the flushed
//! state is one. Then it purges the log up to the first entry that is still needed:
//!
//! ```text
//! purged | free to go ...... | kept for transfers and followers | newest bytes, kept | end of the log
//!                     flushed somewhere here -- never beyond it
//! ```
//!
//! Retention for transfers and followers has a byte limit; beyond it a follower gets a snapshot.

use std::sync::Arc;
use std::time::Duration;

use kelp_state::LogIndex;
use kelp_storage::Keyspace;
use kelp_storage::raft::Log;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{Notify, watch};

use crate::applier::{Progress, Unflushed};
use crate::snapshot::state_machine::OpenRaft;
use crate::snapshot::{self, Image, Shipping};

/// How much of the log a replica keeps beyond what it needs itself.
///
/// The log's disk usage is at most `max(kept_bytes, held_bytes_max + held_per_shipped * T)`, where
/// `T` is the largest running transfer, plus unflushed entries and writes during the next flush.
/// An archive that is behind keeps up to 1 GiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRetention {
    /// The newest log bytes, which are always kept; default 128 MiB (seconds at full load, minutes
    /// at typical load). A follower within this range catches up without a snapshot.
    pub kept_bytes: u64,
    /// The most bytes kept for running snapshot transfers, in addition to `held_per_shipped`;
    /// default 4 GiB. A transfer that needs more must be repeated, but the disk does not fill.
    ///
    /// For a responsive but lagging follower, the limit is the smaller of this and the snapshot
    /// size. Beyond that it gets a snapshot.
    pub held_bytes_max: u64,
    /// Extra bytes kept per byte of the largest running transfer, which takes longest; default 1.
    pub held_per_shipped: u64,
    /// A flush is requested once this many applied log bytes are unflushed; default 64 MiB. A
    /// restart replays that much, which takes about a second.
    pub flush_bytes: u64,
}

impl Default for LogRetention {
    fn default() -> Self {
        Self {
            kept_bytes: 128 << 20,
            held_bytes_max: 4 << 30,
            held_per_shipped: 1,
            flush_bytes: 64 << 20,
        }
    }
}

/// The inputs of a purge decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogNeeds {
    /// The last entry of the log that was discarded.
    pub(crate) purged: Option<LogIndex>,
    /// The last entry that the flushed state covers.
    pub(crate) flushed: Option<LogIndex>,
    /// The oldest entry that is always kept; `None` in an empty log.
    pub(crate) kept_from: Option<LogIndex>,
    /// The first entry that a running transfer needs.
    pub(crate) held_from: Option<LogIndex>,
    /// The oldest entry that may be kept for transfers; `None` in an empty log.
    pub(crate) holdable_from: Option<LogIndex>,
    /// The first entry that a responsive follower lacks.
    pub(crate) lacked_from: Option<LogIndex>,
    /// The oldest entry that may be kept for such a follower; `None` in an empty log.
    pub(crate) sendable_from: Option<LogIndex>,
}

/// The last entry that may be discarded; `None` when nothing more may.
pub(crate) fn purge_through(needs: LogNeeds) -> Option<LogIndex> {
    let within = |from: Option<LogIndex>, limit: Option<LogIndex>| {
        from.max(limit.filter(|_| from.is_some()))
    };
    let held_from = within(needs.held_from, needs.holdable_from);
    let lacked_from = within(needs.lacked_from, needs.sendable_from);
    let mut keep_from = needs.flushed?.next();
    for from in [needs.kept_from, held_from, lacked_from]
        .into_iter()
        .flatten()
    {
        keep_from = keep_from.min(from);
    }
    let through = keep_from.previous()?;
    (Some(through) > needs.purged).then_some(through)
}

/// The task that purges a replica's log after flushes.
pub(crate) struct Retention {
    pub(crate) raft: OpenRaft,
    pub(crate) log: Log,
    pub(crate) keyspace: Keyspace,
    pub(crate) shipping: Arc<Shipping>,
    pub(crate) unflushed: Arc<Unflushed>,
    pub(crate) limits: LogRetention,
    pub(crate) progress: watch::Receiver<Progress>,
    /// Closes when the core stops.
    pub(crate) status_changes: watch::Receiver<u64>,
}

/// The most log that is kept for an archive: minutes of heavy writes. Beyond it the archive breaks off.
const UNARCHIVED_BYTES_MAX: u64 = 1 << 30;

/// The poll interval. A finished transfer's hold on the log expires even without writes.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The poll interval while openraft postpones a requested purge.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for openraft to register an existing snapshot.
const REGISTER_TIME_MAX: Duration = Duration::from_secs(10);

impl Retention {
    /// Runs until the core ends.
    pub(crate) async fn run(mut self) {
        let flushed = Arc::new(Notify::new());
        let notify = Arc::clone(&flushed);
        // Registered before the first pass, so that no flush is missed.
        self.keyspace
            .on_flushed(Arc::new(move || notify.notify_one()));
        let mut asked = None;
        loop {
            if let Err(error) = self.purge(&mut asked).await {
                tracing::warn!(%error, "the log is not purged");
            }
            let is_postponed = asked > self.log.purged().map(|purged| purged.index);
            let pause = if is_postponed {
                RETRY_INTERVAL
            } else {
                POLL_INTERVAL
            };
            let stopped = async { while self.status_changes.changed().await.is_ok() {} };
            tokio::select! {
                () = stopped => return,
                () = flushed.notified() => {}
                () = self.shipping.ended.notified() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Reports the flushed position to openraft and purges unneeded entries. `asked` is the highest
    /// purge index requested so far.
    async fn purge(
        &self,
        asked: &mut Option<LogIndex>,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let Some(pinned) = snapshot::pinned(&*self.shipping.executor, &self.keyspace).await? else {
            return Ok(());
        };
        let Some(flushed) = pinned.meta.last_log_id else {
            return Ok(());
        };
        let snapshot_bytes = match &pinned.snapshot {
            Image::Pinned(files) => snapshot::bytes_of(files),
            Image::Staged(_) => 0,
        };
        // Released before the waits below: a pin keeps the files that compaction has replaced.
        drop(pinned);
        let index = LogIndex::new(flushed.index);
        let applied = self.progress.borrow().applied;
        let applied_end = applied.map_or(index, LogIndex::next);
        let left = self.log.bytes_in(index.next()..applied_end);
        self.unflushed.set_bytes(left);
        self.unflushed.flushed(Some(index));
        // openraft purges only up to its snapshot, so it must learn of the flush first.
        let mut noted = self.raft.metrics();
        if noted.borrow_watched().snapshot < Some(flushed) {
            self.raft.trigger().snapshot().await?;
            let reached = async {
                while noted.borrow_watched().snapshot < Some(flushed) {
                    noted.changed().await?;
                }
                Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
            };
            tokio::time::timeout(REGISTER_TIME_MAX, reached).await??;
        }
        // openraft does not purge entries that it is still streaming. A follower that still lacks
        // entries from the previous purge request is too slow and gets a snapshot.
        if let Some(through) = *asked {
            self.shipping.followers.keep_from(through.next());
        }
        if let Some(through) = purge_through(self.needs(index, snapshot_bytes)) {
            // Before the purge, so that no transfer resumes a snapshot whose next entry is gone.
            self.shipping.discarded(through);
            self.raft.trigger().purge_log(through.get()).await?;
            *asked = (*asked).max(Some(through));
        }
        Ok(())
    }

    fn needs(&self, flushed: LogIndex, snapshot_bytes: u64) -> LogNeeds {
        let limits = &self.limits;
        let end = self.log.last().map_or(flushed, |last| last.index).next();
        let mut lacked_from = None;
        for (follower, next) in self.shipping.followers.answering() {
            let lag_bytes = self.log.bytes_in(next..end);
            self.shipping.note_lag(follower, next, lag_bytes);
            lacked_from = Some(lacked_from.map_or(next, |from: LogIndex| from.min(next)));
        }
        let shipped = self.shipping.largest_bytes();
        let held = limits.held_per_shipped.saturating_mul(shipped);
        let kept_from = self.log.newest_from(limits.kept_bytes);
        // Only a part of those entries would be of no use.
        let unarchived = (*self.shipping.unarchived.lock()).filter(|first| {
            self.log.position(*first).is_some()
                && self.log.bytes_in(*first..end) <= UNARCHIVED_BYTES_MAX
        });
        LogNeeds {
            purged: self.log.purged().map(|purged| purged.index),
            flushed: Some(flushed),
            kept_from: kept_from.map(|kept| unarchived.map_or(kept, |first| first.min(kept))),
            held_from: self.shipping.first_held_index(),
            holdable_from: self
                .log
                .newest_from(limits.held_bytes_max.saturating_add(held)),
            lacked_from,
            sendable_from: self
                .log
                .newest_from(limits.held_bytes_max.min(snapshot_bytes)),
        }
    }
}

#[cfg(test)]
mod tests;
