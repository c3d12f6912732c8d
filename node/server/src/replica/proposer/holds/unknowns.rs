//! What a node assumes under `maxmemory` while it lacks a figure (docs/adr/0095).

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kelp_seams::Monotonic;

/// Results say something about the next commands for this long.
const RECENT_TIME: Duration = Duration::from_secs(1);

/// Whether the node has seen what its scripts, copies and similar commands store at present.
#[derive(Default)]
pub(super) struct Results {
    /// The totals of all payments, after the first and the last such command since a pause.
    first_total: Option<u64>,
    last_total: u64,
    pause_at: Monotonic,
    halve_at: Monotonic,
}

impl Results {
    /// `total` follows the last such payment, and `applied` the last one of any kind that is applied.
    pub(super) fn are_known(&mut self, total: u64, applied: u64, now: Monotonic) -> bool {
        if total != self.last_total || applied < total {
            self.first_total.get_or_insert(total);
            (self.last_total, self.pause_at) = (total, now + RECENT_TIME);
        } else if now >= self.pause_at {
            self.first_total = None;
        }
        self.first_total.is_some_and(|first| first <= applied)
    }

    /// Lets a large result be forgotten.
    pub(super) fn age(&mut self, surplus_bytes: &AtomicU64, now: Monotonic) {
        if now >= self.halve_at {
            self.halve_at = now + RECENT_TIME;
            surplus_bytes.fetch_sub(surplus_bytes.load(Ordering::Relaxed) / 2, Ordering::Relaxed);
        }
    }
}

/// Running totals of a node.
#[derive(Clone, Copy)]
pub(super) struct Totals {
    /// Its own payments that it has applied.
    pub(super) applied_bytes: u64,
    pub(super) written_bytes: u64,
    pub(super) evicted_count: u64,
}

/// The growth of data that the node has not read yet, after a start or a snapshot.
#[derive(Default)]
pub(super) struct Unread {
    /// The number of the walk that reads it, and the totals from which the growth counts.
    start: Option<(u64, Totals)>,
}

impl Unread {
    /// The writes less the evictions, whose keys have about `key_bytes` each.
    pub(super) fn growth(&mut self, walk: u64, now: Totals, key_bytes: u64) -> u64 {
        // Until a write of its own is applied, the node may be catching up with the log.
        self.start
            .take_if(|(own, start)| *own != walk || start.applied_bytes == now.applied_bytes);
        let (_, start) = self.start.get_or_insert((walk, now));
        let evicted_bytes = (now.evicted_count - start.evicted_count).saturating_mul(key_bytes);
        let written_bytes = now.written_bytes.saturating_sub(start.written_bytes);
        written_bytes.saturating_sub(evicted_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_known_from_the_first_applied_one_until_a_pause() {
        let mut results = Results::default();
        let known = [
            (0, 0, 0),
            (5, 0, 20),
            (5, 5, 40),
            (9, 5, 60),
            (9, 5, 5_000),
            (9, 9, 5_900),
            (9, 9, 6_000),
        ]
        .map(|(total, applied, millis)| {
            results.are_known(total, applied, Monotonic::from_nanos(millis * 1_000_000))
        });
        assert_eq!(known, [false, false, true, true, true, true, false]);
    }

    #[test]
    fn growth_counts_from_the_first_own_write_of_each_walk() {
        let mut unread = Unread::default();
        let growths = [
            (0, 0, 0, 0),
            (0, 0, 900, 0),
            (0, 1, 950, 0),
            (0, 2, 990, 3),
            (1, 3, 999, 3),
        ]
        .map(|(walk, applied_bytes, written_bytes, evicted_count)| {
            let totals = Totals {
                applied_bytes,
                written_bytes,
                evicted_count,
            };
            unread.growth(walk, totals, 10)
        });
        assert_eq!(growths, [0, 0, 50, 60, 0]);
    }
}
