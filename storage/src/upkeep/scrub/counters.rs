//! Scrub counters.

use kelp_seams::Monotonic;

use crate::base::codec::long;
use crate::base::metrics::StorageMetrics;
use crate::base::sync::atomic::{AtomicU64, Ordering};

/// No pass has ended yet.
const NEVER: u64 = u64::MAX;

/// Statistics only, so relaxed ordering is enough.
#[derive(Debug)]
pub(crate) struct ScrubCounters {
    bytes: AtomicU64,
    files: AtomicU64,
    passes: AtomicU64,
    damages: AtomicU64,
    ended: AtomicU64,
}

impl ScrubCounters {
    pub(crate) fn new() -> Self {
        Self {
            bytes: AtomicU64::new(0),
            files: AtomicU64::new(0),
            passes: AtomicU64::new(0),
            damages: AtomicU64::new(0),
            ended: AtomicU64::new(NEVER),
        }
    }

    pub(super) fn read(&self, bytes: usize) {
        self.bytes.fetch_add(long(bytes), Ordering::Relaxed);
    }

    pub(super) fn file_done(&self) {
        self.files.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn damage_found(&self) {
        self.damages.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn pass_done(&self, now: Monotonic) {
        self.passes.fetch_add(1, Ordering::Relaxed);
        self.ended.store(now.as_nanos(), Ordering::Relaxed);
    }

    pub(crate) fn fill(&self, metrics: &mut StorageMetrics, now: Monotonic) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        metrics.scrub_bytes = read(&self.bytes);
        metrics.scrub_files = read(&self.files);
        metrics.scrub_passes = read(&self.passes);
        metrics.scrub_damages = read(&self.damages);
        let ended = Some(read(&self.ended)).filter(|ended| *ended != NEVER);
        metrics.scrub_age =
            ended.map(|ended| now.saturating_duration_since(Monotonic::from_nanos(ended)));
    }
}
