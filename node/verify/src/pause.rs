//! How long writes have paused: the gaps between the replies to the workload `steady`.

use kelp_history::Call;
use kelp_workloads::STEADY;

/// Longer than any call of that workload, and than the interval between two.
const MARGIN_NANOS: u64 = 2_000_000_000;

/// When writes were acknowledged, in nanoseconds and in order.
pub(crate) struct Writes(Vec<u64>);

impl Writes {
    /// Those from shortly before `from` on.
    pub(crate) fn since(calls: &[Call], from: u64) -> Self {
        let first = calls
            .partition_point(|call| call.began.time.as_nanos().saturating_add(MARGIN_NANOS) < from);
        let is_steady = |call: &&Call| {
            call.reply().is_some()
                && call.operation.is_write()
                && call.operation.workload() == Some(STEADY)
        };
        let ends = calls[first..]
            .iter()
            .filter(is_steady)
            .filter_map(Call::ended);
        let mut times: Vec<_> = ends.map(|end| end.time.as_nanos()).collect();
        times.sort_unstable();
        Self(times)
    }

    /// The longest time from `from` to `to` in which no write was acknowledged.
    pub(crate) fn longest_gap(&self, from: u64, to: u64) -> u64 {
        let first = self.0.partition_point(|time| *time < from);
        let inside = self.0[first..]
            .iter()
            .copied()
            .take_while(|time| *time < to);
        let (mut last, mut longest) = (from, 0);
        for time in inside.chain([to]) {
            longest = longest.max(time.saturating_sub(last));
            last = time;
        }
        longest
    }

    /// When the last one was acknowledged.
    pub(crate) fn last(&self) -> Option<u64> {
        self.0.last().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_counts_only_within_the_window() {
        let writes = Writes(vec![0, 100, 110, 150, 900]);
        let gaps = [(90, 160), (90, 400), (0, 150), (200, 300)]
            .map(|(from, to)| writes.longest_gap(from, to));
        assert_eq!(gaps, [40, 250, 100, 100]);
    }
}
