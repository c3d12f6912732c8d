//! An estimate of how much of a store has expired.
//!
//! Updates do not look for expired values; a rewrite removes them. This summary tells when that is
//! worth its cost. It counts what was written since the last rewrite, also if it was overwritten
//! since, so the cost of rewrites stays proportional to the bytes written.

use kelp_seams::WallMillis;

use crate::base::codec::Reader;

/// More groups would make the estimate more exact, and each manifest record longer.
const GROUPS_MAX: usize = 16;

/// Groups of values, each with the time by which all of them have expired.
///
/// Invariant: times are strictly ascending, and there are at most [`GROUPS_MAX`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpirySummary(Vec<Group>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Group {
    time: u64,
    bytes: u64,
}

impl ExpirySummary {
    /// Whether no value expires.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts `bytes` that expire at `time`, in milliseconds.
    pub(crate) fn add(&mut self, time: u64, bytes: u64) {
        match self.0.binary_search_by_key(&time, |group| group.time) {
            Ok(place) => self.0[place].bytes = self.0[place].bytes.saturating_add(bytes),
            Err(place) => self.0.insert(place, Group { time, bytes }),
        }
        if self.0.len() > GROUPS_MAX {
            self.merge_two();
        }
    }

    /// A lower bound of the counted bytes that have expired by `now`.
    pub(crate) fn expired_bytes(&self, now: WallMillis) -> u64 {
        let expired = self.0.iter().take_while(|group| group.time <= now.get());
        expired.fold(0, |sum, group| sum.saturating_add(group.bytes))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::try_from(self.0.len()).expect("groups are few"));
        for group in &self.0 {
            out.extend_from_slice(&group.time.to_le_bytes());
            out.extend_from_slice(&group.bytes.to_le_bytes());
        }
    }

    /// `None` if the bytes are cut off or break the invariant.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let groups = (0..reader.u8()?).map(|_| {
            let (time, bytes) = (reader.u64()?, reader.u64()?);
            Some(Group { time, bytes })
        });
        let groups: Vec<_> = groups.collect::<Option<_>>()?;
        let is_ascending = groups.is_sorted_by(|left, right| left.time < right.time);
        (is_ascending && groups.len() <= GROUPS_MAX).then_some(Self(groups))
    }

    /// Joins the two neighbours with the fewest bytes, so no joined group has more than an eighth.
    /// By closeness in time, one group could follow a stream of writes and never expire.
    fn merge_two(&mut self) {
        let bytes = |place: &usize| self.0[*place].bytes.saturating_add(self.0[place + 1].bytes);
        let place = (0..GROUPS_MAX).min_by_key(bytes).expect("there are groups");
        let early = self.0.remove(place);
        self.0[place].bytes = self.0[place].bytes.saturating_add(early.bytes);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_stream_of_writes_is_estimated_within_an_eighth() {
        const BYTES: u64 = 100_000;
        let stream = |mut summary: ExpirySummary| {
            (1..=BYTES).for_each(|time| summary.add(time, 1));
            summary
        };
        let summary = stream(ExpirySummary::default());
        for now in (0..=BYTES).step_by(1_000) {
            let missed = now - summary.expired_bytes(WallMillis::new(now));
            assert!(missed <= BYTES / 8, "{missed} at {now}");
        }
        // A value that outlives all others delays only its own group.
        let (time, bytes) = (u64::MAX, 1);
        let summary = stream(ExpirySummary(vec![Group { time, bytes }]));
        assert!(summary.expired_bytes(WallMillis::new(BYTES)) >= BYTES / 8 * 7);
    }

    proptest! {
        #[test]
        fn nothing_counts_before_its_time_and_all_after_the_last(
            values in prop::collection::vec((0..1000_u64, 1..1000_u64), 0..100),
            now in 0..1000_u64,
        ) {
            let mut summary = ExpirySummary::default();
            for (time, bytes) in &values {
                summary.add(*time, *bytes);
            }
            let exact = |now| -> u64 {
                let expired = values.iter().filter(|(time, _)| *time <= now);
                expired.map(|(_, bytes)| bytes).sum()
            };
            prop_assert!(summary.expired_bytes(WallMillis::new(now)) <= exact(now));
            prop_assert_eq!(summary.expired_bytes(WallMillis::new(1000)), exact(1000));
            let mut encoded = Vec::new();
            summary.encode(&mut encoded);
            prop_assert_eq!(ExpirySummary::decode(&mut Reader::new(&encoded)), Some(summary));
        }
    }
}
