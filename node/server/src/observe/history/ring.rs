//! One row of values for each of the last 900 seconds.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::SERIES;

/// 15 minutes show an incident and the time before it, in 133 KB.
const SECONDS_MAX: usize = 900;

/// Stands for no value.
const NONE: u32 = u32::MAX;

/// The values of one second, in the order of [`SERIES`].
pub(super) type Row = [Option<u64>; SERIES.len()];

/// Consecutive seconds, the oldest first.
#[derive(Debug, Default)]
pub struct SampleRing {
    /// The Unix second of the first row.
    start: u64,
    rows: VecDeque<[u32; SERIES.len()]>,
}

/// Series by name. Value `i` of each belongs to the Unix second `start + i`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Samples {
    pub start: u64,
    pub series: BTreeMap<String, Vec<Option<u32>>>,
}

impl SampleRing {
    /// Makes `row` the newest one. Later seconds are dropped: the clock was set back.
    pub(super) fn put(&mut self, second: u64, row: &Row) {
        let index = second.checked_sub(self.start).map(usize::try_from);
        match index {
            Some(Ok(index)) if index < self.rows.len() + SECONDS_MAX => {
                self.rows.resize(index, [NONE; SERIES.len()]);
            }
            _ => {
                self.rows.clear();
                self.start = second;
            }
        }
        let narrow = |value: u64| u32::try_from(value).unwrap_or(NONE).min(NONE - 1);
        self.rows
            .push_back(row.map(|value| value.map_or(NONE, narrow)));
        while self.rows.len() > SECONDS_MAX {
            self.rows.pop_front();
            self.start += 1;
        }
    }

    /// Takes the samples of a node whose clock is `behind` seconds behind. Skips unknown series.
    pub fn merge(&mut self, samples: &Samples, behind: i64) {
        let columns = SERIES.map(|name| samples.series.get(name));
        let count = columns.iter().flatten().map(|values| values.len()).max();
        let start = samples.start.saturating_add_signed(behind);
        for (index, second) in (0..count.unwrap_or(0)).zip(start..u64::MAX) {
            let row = columns.map(|values| (*values?.get(index)?).map(u64::from));
            self.put(second, &row);
        }
    }

    /// The named series, from the second after `after` on.
    pub fn after(&self, after: u64, names: &[&str]) -> Samples {
        let start = self.start.max(after.saturating_add(1));
        let skipped = usize::try_from(start - self.start).unwrap_or(usize::MAX);
        let column = |(column, name): (usize, &&str)| {
            let values = self.rows.iter().skip(skipped).map(|row| row[column]);
            let values = values.map(|value| (value != NONE).then_some(value));
            ((*name).to_owned(), values.collect())
        };
        let all = SERIES.iter().enumerate();
        let wanted = all.filter(|(_, name)| names.contains(name));
        Samples {
            start,
            series: wanted.map(column).collect(),
        }
    }

    /// The oldest second that can still be shown at `now`, as an argument of [`SampleRing::after`].
    pub fn horizon(now: u64) -> u64 {
        now.saturating_sub(SECONDS_MAX as u64)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn put(ring: &mut SampleRing, second: u64, value: u64) {
        ring.put(second, &[Some(value); SERIES.len()]);
    }

    fn read(ring: &SampleRing, after: u64) -> (u64, Vec<Option<u32>>) {
        let mut samples = ring.after(after, &["lag"]);
        assert_eq!(samples.series.len(), 1);
        (samples.start, samples.series.remove("lag").unwrap())
    }

    #[test]
    fn missed_seconds_have_no_value_and_large_values_saturate() {
        let mut ring = SampleRing::default();
        put(&mut ring, 5_000, 1);
        put(&mut ring, 5_002, u64::MAX);
        assert_eq!(read(&ring, 0), (5_000, vec![Some(1), None, Some(NONE - 1)]));
        assert_eq!(read(&ring, 5_001), (5_002, vec![Some(NONE - 1)]));
        assert_eq!(read(&ring, u64::MAX), (u64::MAX, vec![]));
    }

    #[test]
    fn a_copy_follows_another_clock_and_keeps_what_a_restart_lost() {
        let (mut copy, mut before, mut after) = <(SampleRing, _, _)>::default();
        put(&mut before, 5_000, 1);
        put(&mut after, 5_002, 2);
        for ring in [&before, &before, &after] {
            copy.merge(&ring.after(0, &SERIES), 60);
        }
        assert_eq!(read(&copy, 0), (5_060, vec![Some(1), None, Some(2)]));
    }

    proptest! {
        #[test]
        fn it_holds_the_last_seconds_however_the_clock_jumps(
            steps in vec(prop_oneof![9 => 1..60_i64, 1 => -1_200..1_200_i64], 1..80),
        ) {
            let (mut ring, mut model) = (SampleRing::default(), BTreeMap::new());
            let mut second = 1_000_000_u64;
            for (value, step) in (0_u32..).zip(steps) {
                second = second.saturating_add_signed(step);
                put(&mut ring, second, value.into());
                model.retain(|other, _| (SampleRing::horizon(second) + 1..second).contains(other));
                model.insert(second, value);
            }
            let (start, values) = read(&ring, 0);
            prop_assert!(values.len() <= SECONDS_MAX);
            let held = (start..).zip(values).filter_map(|(second, value)| Some((second, value?)));
            prop_assert_eq!(held.collect::<BTreeMap<_, _>>(), model);
        }
    }
}
