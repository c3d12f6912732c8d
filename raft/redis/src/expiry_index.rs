//! Where a deadline is filed in the expiry index, from feature version 11 on.
//!
//! SET does not read the deadline that it replaces, so it cannot remove that deadline's row. A distant
//! deadline is therefore filed at an earlier time that the renewals of its key share. They overwrite
//! one row, which holds the deadline. See `docs/formats/redis.md`. No write removes a row:
//! the sweep does that at its time, and [`obsolete`] earlier.
//!
//! Invariant: for each deadline in a record, the index has a row of the same time scale whose time
//! and value are not later.

pub mod obsolete;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// A nearer deadline is filed at its own time: that row is soon gone, and the sweep visits it once.
const DISTANT_MILLIS_MIN: u64 = 10_000;

/// The time of the row for `deadline`, which is after `now`. It is in the later half between them.
///
/// The hash of the key shifts these times, so that the rows of many keys are not due at once.
pub fn filing_time(now: u64, deadline: u64, key: &[u8]) -> u64 {
    let left = deadline.saturating_sub(now);
    if left < DISTANT_MILLIS_MIN {
        return deadline;
    }
    let step = 1 << (left.ilog2() - 1);
    deadline - deadline.wrapping_add(xxh3_64(key)) % step
}

/// The times after `now` at which `deadline` was filed or moved, if that happened up to `now`. The
/// latest is first.
fn filing_times(now: u64, deadline: u64, key: &[u8]) -> Vec<u64> {
    let shifted = deadline.wrapping_add(xxh3_64(key));
    let steps = deadline.saturating_sub(now).max(2).ilog2() - 1..u64::BITS;
    let filed = steps.map(|bits| deadline.saturating_sub(shifted % (1 << bits)));
    let times = std::iter::once(deadline).chain(filed);
    let mut times: Vec<_> = times.take_while(|time| *time > now).collect();
    times.dedup();
    times
}

/// The value of a row at `time`. With the deadline in it, the sweep moves the row without a lookup.
///
/// The dates of a hash and of its fields can share a row, so that row must not name one of them.
/// Each visit then files them again, at less than half the distance.
pub fn row_value(time: u64, deadline: u64, is_date_of_hash: bool) -> Bytes {
    if time == deadline || is_date_of_hash {
        Bytes::new()
    } else {
        Bytes::copy_from_slice(&deadline.to_be_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const DAY: u64 = 86_400_000;

    #[test]
    fn a_row_is_in_the_later_half_of_the_time_to_its_deadline() {
        for left in (0..64).flat_map(|bits| [1 << bits, u64::MAX >> bits]) {
            let deadline = NOW.saturating_add(left);
            let time = filing_time(NOW, deadline, b"k");
            assert!(time > NOW && time <= deadline, "{left}");
            assert!(time - NOW >= deadline - time, "{left}");
        }
    }

    #[test]
    fn renewals_share_few_rows_and_keys_do_not_share_a_time() {
        let renewals = (NOW..NOW + DAY).step_by(60_000);
        let times: BTreeSet<_> = renewals
            .map(|now| filing_time(now, now + DAY, b"k"))
            .collect();
        assert!(times.len() <= 4, "{times:?}");
        let seconds: BTreeSet<_> = (0..1_000_u32)
            .map(|key| filing_time(NOW, NOW + DAY, &key.to_be_bytes()) / 1_000)
            .collect();
        assert!(seconds.len() > 950, "{}", seconds.len());
    }
}
