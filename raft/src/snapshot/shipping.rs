//! Tracks outgoing snapshot transfers, their rate limit, and their holds on the log.
//!
//! The receiver will need every entry after the snapshot, so the log is held from there during the
//! transfer and for a grace period. In that period the same snapshot is preferred to a newer one,
//! so that an interrupted transfer can resume.
//!
//! After a large snapshot the receiver has a long log to catch up on. The hold continues while its
//! lag shrinks, because a second snapshot would take just as long.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use kelp_seams::{Clock, Executor, Monotonic};
use kelp_state::{LogIndex, NodeId};
use kelp_storage::raft::PinnedVersion;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Image, Snapshot, image};
use crate::base::lock::Lock;
use crate::rpc::message::Meta;
use crate::snapshot::followers::Followers;

/// How long both sides keep a transfer's state after it ends. Allows for many reconnections, or for
/// the follower to start on the entries after the snapshot.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_mins(1);

/// The usual [`RaftOptions::snapshot_bytes_per_second`](crate::RaftOptions::snapshot_bytes_per_second):
/// half of a gigabit link, so that a transfer leaves as much to log entries and clients.
pub const SNAPSHOT_BYTES_PER_SECOND: u64 = 64 << 20;

/// An outgoing snapshot transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotTransfer {
    /// The receiver.
    pub to: NodeId,
    /// Bytes that the receiver has.
    pub sent_bytes: u64,
    /// Bytes of all files.
    pub bytes: u64,
}

/// Counters since startup, for the metrics.
#[derive(Debug, Default)]
pub(crate) struct SnapshotCounters {
    pub(crate) sent: AtomicU64,
    pub(crate) installed: AtomicU64,
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) received_bytes: AtomicU64,
    /// The size of the latest incoming snapshot, and `received_bytes` when it began.
    pub(crate) incoming_bytes: AtomicU64,
    pub(crate) incoming_start: AtomicU64,
    /// The index after the last entry that this snapshot covers; 0 if there was none.
    pub(crate) incoming_end: AtomicU64,
}

impl SnapshotCounters {
    pub(crate) fn begin_incoming(&self, bytes: u64, end: u64) {
        self.incoming_end.store(end, Ordering::Relaxed);
        let received = self.received_bytes.load(Ordering::Relaxed);
        self.incoming_start.store(received, Ordering::Relaxed);
        self.incoming_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The received and the total bytes of the latest incoming snapshot.
    pub(crate) fn incoming(&self) -> Option<(u64, u64)> {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let received = load(&self.received_bytes).saturating_sub(load(&self.incoming_start));
        let total = load(&self.incoming_bytes);
        (total > 0).then_some((received.min(total), total))
    }

    pub(crate) fn add(counter: &AtomicU64, count: u64) {
        counter.fetch_add(count, Ordering::Relaxed);
    }
}

/// The outgoing transfers of a replica.
pub(crate) struct Shipping {
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) counters: SnapshotCounters,
    /// The followers that are caught up from the log.
    pub(crate) followers: Followers,
    /// The first entry that an archive lacks.
    pub(crate) unarchived: Lock<Option<LogIndex>>,
    bytes_per_second: u64,
    state: Lock<State>,
    /// Notified when a transfer ends, so that more of the log can be purged.
    pub(crate) ended: Notify,
}

#[derive(Default)]
struct State {
    next: u64,
    transfers: Vec<Transfer>,
    /// The newest transfer's snapshot, unless the entry after it was purged.
    resumable: Option<(Meta, PinnedVersion)>,
    /// The last entry reported as purged.
    discarded: Option<LogIndex>,
    /// When the next chunk may be sent.
    free_at: Option<Instant>,
}

struct Transfer {
    number: u64,
    /// The first entry that the receiver needs of the log.
    needs_from: LogIndex,
    progress: SnapshotTransfer,
    /// When it ended, and whether the receiver then had the snapshot.
    ended: Option<(Monotonic, bool)>,
    /// The time and size in bytes of the receiver's smallest lag since it installed the snapshot.
    smallest_lag: Option<(Monotonic, u64)>,
}

impl Transfer {
    /// Whether the grace period is over, so that the log is held only while the lag shrinks.
    fn is_past_grace(&self, now: Monotonic) -> bool {
        let ended = self.ended;
        ended.is_some_and(|(at, _)| now.saturating_duration_since(at) >= GRACE_PERIOD)
    }

    /// Whether it holds nothing of the log any more.
    fn is_expired(&self, now: Monotonic) -> bool {
        let is_recent = |(at, _)| now.saturating_duration_since(at) < GRACE_PERIOD;
        self.is_past_grace(now) && !self.smallest_lag.is_some_and(is_recent)
    }
}

impl Shipping {
    pub(crate) fn new(
        executor: Arc<dyn Executor>,
        clock: Arc<dyn Clock>,
        bytes_per_second: u64,
    ) -> Self {
        Self {
            bytes_per_second: bytes_per_second.max(1),
            executor,
            followers: Followers::new(Arc::clone(&clock)),
            clock,
            counters: SnapshotCounters::default(),
            unarchived: Lock::default(),
            state: Lock::default(),
            ended: Notify::new(),
        }
    }

    /// Registers a transfer to `to`, which runs until the returned guard is dropped.
    pub(crate) fn start(
        self: &Arc<Self>,
        to: NodeId,
        meta: &Meta,
        pinned: &PinnedVersion,
    ) -> Shipment {
        let bytes = image::bytes_of(pinned);
        let mut state = self.state.lock();
        let number = state.next;
        state.next += 1;
        state.transfers.push(Transfer {
            number,
            needs_from: next_of(meta),
            progress: SnapshotTransfer {
                to,
                sent_bytes: 0,
                bytes,
            },
            ended: None,
            smallest_lag: None,
        });
        // The log may have been purged during the begin request.
        if Some(next_of(meta)) > state.discarded {
            state.resumable = Some((meta.clone(), pinned.clone()));
        }
        drop(state);
        Shipment {
            shipping: Arc::clone(self),
            number,
            done: false,
        }
    }

    /// The first entry that some receiver still needs of the log.
    pub(crate) fn first_held_index(&self) -> Option<LogIndex> {
        let state = self.current();
        state.transfers.iter().map(|held| held.needs_from).min()
    }

    /// Records that `to` has the log before `next` and lags by `lag_bytes`.
    pub(crate) fn note_lag(&self, to: NodeId, next: LogIndex, lag_bytes: u64) {
        let now = self.clock.monotonic();
        let mut state = self.current();
        let finished = |transfer: &&mut Transfer| {
            transfer.progress.to == to && matches!(transfer.ended, Some((_, true)))
        };
        for transfer in state.transfers.iter_mut().filter(finished) {
            if transfer
                .smallest_lag
                .is_none_or(|(_, least)| lag_bytes < least)
            {
                transfer.smallest_lag = Some((now, lag_bytes));
                if transfer.is_past_grace(now) {
                    transfer.needs_from = transfer.needs_from.max(next);
                }
            }
        }
    }

    pub(crate) fn running(&self) -> Vec<SnapshotTransfer> {
        let state = self.state.lock();
        let running = state.transfers.iter().filter(|held| held.ended.is_none());
        running.map(|held| held.progress).collect()
    }

    /// The size of the largest transfer that still holds the log.
    pub(crate) fn largest_bytes(&self) -> u64 {
        let state = self.current();
        let sizes = state.transfers.iter().map(|held| held.progress.bytes);
        sizes.max().unwrap_or_default()
    }

    /// The snapshot to resume, if one is being sent or was recently interrupted.
    pub(crate) fn resumable_snapshot(&self) -> Option<Snapshot> {
        let state = self.current();
        let (meta, pinned) = state.resumable.as_ref()?;
        Some(Snapshot {
            meta: meta.clone(),
            snapshot: Image::Pinned(pinned.clone()),
        })
    }

    /// Records a purge. A snapshot whose next entry is purged is no longer worth resuming.
    pub(crate) fn discarded(&self, through: LogIndex) {
        let mut state = self.state.lock();
        state.discarded = state.discarded.max(Some(through));
        let is_useless = |(meta, _): &(Meta, PinnedVersion)| next_of(meta) <= through;
        if state.resumable.as_ref().is_some_and(is_useless) {
            state.resumable = None;
        }
    }

    /// Waits until the rate limit allows `bytes` more.
    pub(crate) async fn wait_for_rate_limit(&self, bytes: usize) {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let cost = Duration::from_micros(bytes.saturating_mul(1_000_000) / self.bytes_per_second);
        let turn = {
            let mut state = self.state.lock();
            let now = Instant::now();
            let turn = state.free_at.map_or(now, |free| free.max(now));
            state.free_at = Some(turn + cost);
            turn
        };
        tokio::time::sleep_until(turn).await;
    }

    /// Locks the state and drops expired transfers.
    fn current(&self) -> MutexGuard<'_, State> {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        state.transfers.retain(|transfer| !transfer.is_expired(now));
        let unfinished = |transfer: &Transfer| !matches!(transfer.ended, Some((_, true)));
        if !state.transfers.iter().any(unfinished) {
            state.resumable = None;
        }
        state
    }
}

/// A transfer that runs; it ends when this is dropped.
pub(crate) struct Shipment {
    shipping: Arc<Shipping>,
    number: u64,
    done: bool,
}

impl Shipment {
    /// Records how many bytes the receiver has.
    pub(crate) fn reached(&self, sent_bytes: u64) {
        self.change(|own| own.progress.sent_bytes = sent_bytes);
    }

    fn change(&self, change: impl FnOnce(&mut Transfer)) {
        let mut state = self.shipping.state.lock();
        let mut transfers = state.transfers.iter_mut();
        if let Some(own) = transfers.find(|transfer| transfer.number == self.number) {
            change(own);
        }
    }

    /// The receiver has the snapshot.
    pub(crate) fn finish(mut self) {
        self.done = true;
        SnapshotCounters::add(&self.shipping.counters.sent, 1);
    }
}

impl Drop for Shipment {
    fn drop(&mut self) {
        let end = (self.shipping.clock.monotonic(), self.done);
        self.change(|own| own.ended = Some(end));
        self.shipping.ended.notify_one();
    }
}

/// The entry after a snapshot.
fn next_of(meta: &Meta) -> LogIndex {
    let last = meta.last_log_id.map(|last| LogIndex::new(last.index));
    last.map_or(LogIndex::new(0), LogIndex::next)
}

#[cfg(test)]
mod tests;
