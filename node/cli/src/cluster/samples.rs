//! Reading the metrics of a node, in the text format of Prometheus.

use std::collections::BTreeMap;

use prometheus_parse::{Labels, Scrape, Value};

/// One scrape of a node's metrics.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Samples {
    /// The series of each family, by the text of their labels.
    families: BTreeMap<String, BTreeMap<String, (Labels, f64)>>,
}

impl Samples {
    /// Parses the text, skipping lines that are not samples.
    pub(crate) fn parse(text: &str) -> Self {
        // Without the comments, which name the types, each bucket is a sample of its own.
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let scrape = Scrape::parse(lines.map(|line| Ok(line.to_owned())));
        let mut parsed = Self::default();
        for sample in scrape.expect("lines in memory can be read").samples {
            if let Value::Untyped(value) = sample.value {
                let family = parsed.families.entry(sample.metric).or_default();
                family.insert(sample.labels.to_string(), (sample.labels, value));
            }
        }
        parsed
    }

    /// The sum of a family over all series whose labels match `wanted`.
    pub(crate) fn sum(&self, family: &str, wanted: impl Fn(&Labels) -> bool) -> f64 {
        let series = self.series(family);
        series
            .filter(|(labels, _)| wanted(labels))
            // `sum` of no numbers is -0, which would be printed so.
            .fold(0.0, |sum, (_, value)| sum + value)
    }

    /// The one value of a family without labels; `None` when it is absent.
    pub(crate) fn value(&self, family: &str) -> Option<f64> {
        Some(self.families.get(family)?.get("")?.1)
    }

    /// The increase since `before`. A restarted node counts from 0.
    pub(crate) fn since(&self, before: &Self) -> Self {
        let mut gained = self.clone();
        for (name, family) in &mut gained.families {
            let earlier = before.families.get(name);
            for (labels, (_, value)) in family {
                let earlier = earlier.and_then(|earlier| earlier.get(labels));
                if let Some((_, earlier)) = earlier.filter(|(_, earlier)| earlier <= value) {
                    *value -= earlier;
                }
            }
        }
        gained
    }

    /// The upper bound of the bucket that holds quantile `part` of the series whose labels match
    /// `wanted`: infinity for the last bucket, `None` for an empty histogram.
    pub(crate) fn quantile(
        &self,
        families: &[&str],
        wanted: impl Fn(&Labels) -> bool,
        part: f64,
    ) -> Option<f64> {
        let mut buckets: BTreeMap<u64, f64> = BTreeMap::new();
        let names: Vec<_> = families
            .iter()
            .map(|name| format!("{name}_bucket"))
            .collect();
        let series = names.iter().flat_map(|name| self.series(name));
        for (labels, count) in series.filter(|(labels, _)| wanted(labels)) {
            let bound: f64 = labels.get("le")?.parse().ok()?;
            // Positive floats sort in the same order as their bits.
            *buckets.entry(bound.to_bits()).or_default() += count;
        }
        let total = *buckets.values().next_back()?;
        let found = buckets
            .iter()
            .find(|(_, count)| total > 0.0 && **count >= total * part);
        found.map(|(bound, _)| f64::from_bits(*bound))
    }

    fn series(&self, family: &str) -> impl Iterator<Item = (&Labels, f64)> {
        let series = self.families.get(family).into_iter().flatten();
        series.map(|(_, (labels, value))| (labels, *value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "\
# HELP requests_total Requests.
requests_total{op=\"put\",status=\"ok\"} 10
requests_total{op=\"get\",status=\"ok\"} 5
requests_total_of_others 7
free_bytes 100
# TYPE took histogram
took_bucket{op=\"put\",le=\"0.001\"} 1
took_bucket{op=\"put\",le=\"0.01\"} 2
took_bucket{op=\"put\",le=\"+Inf\"} 2
took_bucket{op=\"get\",le=\"0.001\"} 0
took_bucket{op=\"get\",le=\"0.01\"} 0
took_bucket{op=\"get\",le=\"+Inf\"} 0
";

    #[test]
    fn families_are_summed_by_label() {
        let samples = Samples::parse(BEFORE);
        let is_put = |labels: &Labels| labels.get("op") == Some("put");
        assert!((samples.sum("requests_total", is_put) - 10.0).abs() < 1e-9);
        assert!((samples.sum("requests_total", |_| true) - 15.0).abs() < 1e-9);
        assert_eq!(samples.value("free_bytes"), Some(100.0));
        assert_eq!(samples.value("requests_total"), None);
    }

    #[test]
    fn a_restarted_node_counts_from_zero() {
        let before = Samples::parse("a_total 10\nb_total 10\n");
        let now = Samples::parse("a_total 12\nb_total 3\n").since(&before);
        assert_eq!(now.value("a_total"), Some(2.0));
        assert_eq!(now.value("b_total"), Some(3.0));
    }

    #[test]
    fn a_quantile_is_the_bound_that_it_lies_below() {
        let samples = Samples::parse(BEFORE);
        assert_eq!(samples.quantile(&["took"], |_| true, 0.5), Some(0.001));
        assert_eq!(samples.quantile(&["took"], |_| true, 0.99), Some(0.01));
        let nothing = samples.since(&samples);
        assert_eq!(nothing.quantile(&["took"], |_| true, 0.99), None);
        assert_eq!(samples.quantile(&["else"], |_| true, 0.99), None);
    }
}
