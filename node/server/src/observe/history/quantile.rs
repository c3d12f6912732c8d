//! Quantiles of durations that are counted in buckets whose bounds are powers of two.

/// The duration in microseconds below which `percent` of the events between two readings took.
///
/// Bucket `i` ends at 2^(`exponent_first` + `i`) nanoseconds, and the first begins at zero. Within
/// a bucket, durations are taken as evenly spread, as Prometheus does. `None` without events.
pub(super) fn quantile_us(
    before: &[u64],
    after: &[u64],
    exponent_first: u32,
    percent: u8,
) -> Option<u64> {
    let between = |(after, before): (&u64, &u64)| u128::from(after.saturating_sub(*before));
    let counts = after.iter().zip(before).map(between);
    // In hundredths of an event.
    let mut rank = counts.clone().sum::<u128>() * u128::from(percent);
    let (mut low, mut high) = (0, 1_u128 << exponent_first);
    for count in counts.map(|count| count * 100) {
        if count > 0 && rank <= count {
            let nanos = low + (high - low) * rank / count;
            return u64::try_from(nanos.div_ceil(1_000)).ok();
        }
        rank -= count;
        (low, high) = (high, high * 2);
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::observe::requests::{BUCKETS, EXPONENT_MIN, bucket_of};

    #[test]
    fn a_quantile_is_interpolated_among_the_new_events() {
        let check = |after: &[u64], percent| quantile_us(&[7, 0, 0], after, 20, percent);
        assert_eq!(check(&[7, 0, 0], 50), None);
        assert_eq!(check(&[9, 0, 0], 50), Some(525));
        assert_eq!(check(&[7, 4, 0], 50), Some(1_573));
        assert_eq!(check(&[7 + 98, 0, 2], 99), Some(3_146));
    }

    proptest! {
        #[test]
        fn a_quantile_is_within_a_factor_of_two_of_the_exact_one(
            mut micros in vec(17..8_000_000_u64, 1..200),
            percent in 1..100_u8,
        ) {
            let mut counts = [0; BUCKETS];
            for duration in &micros {
                counts[bucket_of(duration * 1_000)] += 1;
            }
            micros.sort_unstable();
            let exact = micros[(micros.len() * usize::from(percent)).div_ceil(100) - 1];
            let found = quantile_us(&[0; BUCKETS], &counts, EXPONENT_MIN, percent).unwrap();
            prop_assert!((exact / 2..=exact * 2).contains(&found), "{found} {exact}");
        }
    }
}
