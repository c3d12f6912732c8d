//! Quantiles of the samples of a benchmark.

use std::time::Duration;

/// Samples in ascending order.
pub(crate) struct Samples(Vec<f64>);

impl Samples {
    pub(crate) fn of(samples: impl IntoIterator<Item = f64>) -> Self {
        let mut samples = Vec::from_iter(samples);
        samples.sort_by(f64::total_cmp);
        Self(samples)
    }

    pub(crate) fn in_milliseconds(times: impl IntoIterator<Item = Duration>) -> Self {
        Self::of(times.into_iter().map(|time| time.as_secs_f64() * 1e3))
    }

    /// 0 gives the least sample and 100 the greatest. Between two samples it is the lower one, and
    /// without samples NaN.
    pub(crate) fn percentile(&self, percent: usize) -> f64 {
        let index = self.0.len().saturating_sub(1) * percent / 100;
        self.0.get(index).copied().unwrap_or(f64::NAN)
    }

    pub(crate) fn median(&self) -> f64 {
        self.percentile(50)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_between_two_samples_is_the_lower_one() {
        let samples = Samples::of([4.0, 1.0, 3.0, 2.0]);
        let found = [0, 50, 90, 100].map(|percent| samples.percentile(percent).to_string());
        assert_eq!(found, ["1", "2", "3", "4"]);
        assert!(Samples::of([]).median().is_nan());
    }
}
