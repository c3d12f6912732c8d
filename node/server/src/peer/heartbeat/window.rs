//! A sliding window over a peer's sequence numbers, for replay detection and loss counting.

use super::liveness::Lost;

/// The size of the bitmap.
const REMEMBERED: u64 = 128;

/// Loss is counted over ten seconds of heartbeats, so one lost heartbeat is 1%.
const LOSS_WINDOW: u64 = 100;

const _: () = assert!(LOSS_WINDOW <= REMEMBERED);

/// The arrivals of one sender.
///
/// Invariants:
/// - `boot` never decreases; within a boot, neither does `highest`.
///   Test: `a_newer_boot_resets_the_window_and_an_older_one_is_refused`.
///   Test: `the_window_agrees_with_a_set`.
/// - Bit `n` of `seen` is set if `highest - n` has arrived, so bit 0 is set after any arrival.
///   Test: `the_window_agrees_with_a_set`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Window {
    boot: u64,
    highest: u64,
    /// The lowest sequence received. Earlier ones do not count as lost.
    lowest: u64,
    seen: u128,
}

impl Window {
    /// Records an arrival. Returns `false` if it is a duplicate or older than the window.
    pub(super) fn accept(&mut self, boot: u64, sequence: u64) -> bool {
        if sequence == 0 || boot < self.boot {
            return false;
        }
        if boot > self.boot || self.seen == 0 {
            *self = Self {
                boot,
                highest: sequence,
                lowest: sequence,
                seen: 1,
            };
            return true;
        }
        if sequence > self.highest {
            self.seen = shifted(self.seen, sequence - self.highest) | 1;
            self.highest = sequence;
            return true;
        }
        let bit = shifted(1, self.highest - sequence);
        if bit == 0 || self.seen & bit != 0 {
            return false;
        }
        self.seen |= bit;
        self.lowest = self.lowest.min(sequence);
        true
    }

    /// Whether `sequence` of `boot` is the newest that has arrived.
    pub(super) fn is_newest(&self, boot: u64, sequence: u64) -> bool {
        boot == self.boot && sequence == self.highest
    }

    /// Counts recent arrivals, with `overdue` more as lost. `None` before the first arrival.
    pub(super) fn tally(&self, overdue: u64) -> Option<Lost> {
        if self.seen == 0 {
            return None;
        }
        let overdue = overdue.min(LOSS_WINDOW);
        let known = (self.highest - self.lowest).saturating_add(1);
        let window = known.saturating_add(overdue).min(LOSS_WINDOW);
        let looked_at = window - overdue.min(window);
        let mask = shifted(1, looked_at).wrapping_sub(1);
        let received = (self.seen & mask).count_ones();
        Some(Lost {
            received: u16::try_from(received).unwrap_or(u16::MAX),
            window: u16::try_from(window).unwrap_or(u16::MAX),
        })
    }
}

/// Shifts left; 0 if `places` exceeds the width.
fn shifted(bits: u128, places: u64) -> u128 {
    let places = u32::try_from(places).unwrap_or(u32::MAX);
    bits.checked_shl(places).unwrap_or(0)
}

#[cfg(test)]
mod tests;
