//! Rate-limits incoming datagrams to bound the cost of a flood.

use std::time::Duration;

use tokio::time::Instant;

/// The rate limit window.
const SPAN: Duration = Duration::from_millis(100);

/// Datagrams processed per window: four times what 128 peers send, about 1% of a core.
const PROCESSED_MAX: u32 = 512;

/// Datagrams read per window. The kernel drops the excess at no cost to this process.
const READ_MAX: u32 = 2_048;

/// The action for a received datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Process,
    Drop,
    /// Drop it and stop reading until this time.
    DropAndPause(Instant),
}

/// Counts the datagrams of the current window.
pub(super) struct Intake {
    ends: Instant,
    read_count: u32,
}

impl Intake {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            ends: now + SPAN,
            read_count: 0,
        }
    }

    pub(super) fn classify(&mut self, now: Instant) -> Verdict {
        if now >= self.ends {
            *self = Self::new(now);
        }
        self.read_count += 1;
        if self.read_count <= PROCESSED_MAX {
            Verdict::Process
        } else if self.read_count < READ_MAX {
            Verdict::Drop
        } else {
            Verdict::DropAndPause(self.ends)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_limit_resets_with_each_window() {
        let start = Instant::now();
        let mut intake = Intake::new(start);
        let verdicts: Vec<_> = (0..READ_MAX).map(|_| intake.classify(start)).collect();
        let count = |wanted| {
            verdicts
                .iter()
                .filter(|verdict| **verdict == wanted)
                .count()
        };
        assert_eq!(count(Verdict::Process), 512);
        assert_eq!(count(Verdict::Drop), 2_048 - 512 - 1);
        let pause = Verdict::DropAndPause(start + SPAN);
        assert_eq!(verdicts.last(), Some(&pause));
        assert_eq!(intake.classify(start + SPAN), Verdict::Process);
    }
}
