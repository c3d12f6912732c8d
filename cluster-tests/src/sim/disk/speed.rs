//! Simulated time of a disk: how long operations take, and when what was synced counts as durable.
//!
//! The disk has one queue: each change starts when the previous one has completed. So every disk
//! state is one that a sequential program could have produced.

use std::time::Duration;

use super::SimDisk;
use super::timeline::{BatchEnd, is_never};

/// Operation latencies, as inclusive ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpeed {
    /// A read that the page cache does not serve.
    pub read: (Duration, Duration),
    /// How many reads of a thousand the page cache does not serve.
    pub read_misses_permille: u64,
    /// A write, a change of a length, or a change of a name.
    pub write: (Duration, Duration),
    /// Additional time per KiB written.
    pub write_kibibyte: Duration,
    /// A sync of a file or a directory.
    pub sync: (Duration, Duration),
}

impl DiskSpeed {
    /// Operations take no time.
    pub(crate) const INSTANT: Self = Self {
        read: (Duration::ZERO, Duration::ZERO),
        read_misses_permille: 0,
        write: (Duration::ZERO, Duration::ZERO),
        write_kibibyte: Duration::ZERO,
        sync: (Duration::ZERO, Duration::ZERO),
    };

    /// A solid-state disk of a data centre.
    pub(crate) const FAST: Self = Self {
        read: (Duration::from_micros(60), Duration::from_micros(200)),
        read_misses_permille: 20,
        write: (Duration::from_micros(1), Duration::from_micros(10)),
        write_kibibyte: Duration::ZERO,
        sync: (Duration::from_micros(100), Duration::from_millis(2)),
    };

    /// A spinning disk or a network volume.
    pub const SLOW: Self = Self {
        read: (Duration::from_millis(1), Duration::from_millis(12)),
        read_misses_permille: 50,
        write: (Duration::from_micros(10), Duration::from_micros(100)),
        write_kibibyte: Duration::ZERO,
        sync: (Duration::from_millis(4), Duration::from_millis(30)),
    };
}

/// The simulated time of some operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IoTime {
    /// They have ended after this time, counted from now.
    Took(Duration),
    /// They end once the disk is no longer stalled, see [`SimDisk::on_unstall`].
    Stalled,
}

/// The operations of one step of a job, or of one piece of blocking work.
///
/// Its syncs are in flight until [`finish`](Self::finish) or the end of [`wait`](Self::wait), and a
/// power cut may undo them. Report durability only after that.
///
/// ```text
/// let io = disk.begin();
/// let step = job.step();
/// io.wait().await;
/// for completion in step.completions { completion(); }
/// ```
#[must_use = "what is synced counts only after the batch was finished"]
#[derive(Debug)]
pub(crate) struct IoBatch {
    disk: SimDisk,
    ended: Option<BatchEnd>,
}

impl IoBatch {
    pub(super) fn new(disk: SimDisk) -> Self {
        Self { disk, ended: None }
    }

    /// Closes the batch to further operations and returns its remaining time.
    pub(crate) fn time(&mut self) -> IoTime {
        let now = self.disk.now();
        let disk = &self.disk;
        let ended = *self.ended.get_or_insert_with(|| disk.end_batch(now));
        if !ended.is_empty && disk.is_stalled() {
            return IoTime::Stalled;
        }
        if is_never(ended.done_at) {
            // The batch was submitted during a stall that has since ended.
            return IoTime::Took(Duration::ZERO);
        }
        IoTime::Took(ended.done_at.saturating_duration_since(now))
    }

    /// The time has passed: what was synced is durable.
    pub(crate) fn finish(mut self) {
        let _ = self.time();
        if let Some(ended) = self.ended {
            self.disk.finish_changes(ended.position);
        }
    }

    /// Waits as long as the batch takes, and then for the end of a stall; then [finishes] it. Sleeps
    /// on the clock of the runtime that polls it. Never ends on a disk whose process died.
    ///
    /// [finishes]: Self::finish
    pub(crate) async fn wait(mut self) {
        let mut slept = false;
        loop {
            match self.time() {
                IoTime::Stalled => self.disk.unstalled().await,
                // The sleep counts by the runtime's clock, which may run slower than the disk's.
                IoTime::Took(left) if left > Duration::ZERO && !slept => {
                    tokio::time::sleep(left).await;
                    slept = true;
                }
                IoTime::Took(_) => break,
            }
        }
        if self.disk.is_frozen() {
            std::future::pending::<()>().await;
        }
        self.finish();
    }
}

impl SimDisk {
    /// Resolves once the disk is not stalled.
    async fn unstalled(&self) {
        while self.is_stalled() {
            let (sender, receiver) = tokio::sync::oneshot::channel();
            self.on_unstall(Box::new(move || {
                // The waiter may have been dropped.
                let _ = sender.send(());
            }));
            // The callback is only dropped when the process has died.
            if receiver.await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
