//! Reads the text format of Prometheus.

use anyhow::Result;

use crate::http;

/// The text of `/metrics`. A series is named as there, with its labels: `name{label="value"}`.
#[derive(Clone, Debug)]
pub struct Metrics(pub String);

impl Metrics {
    /// Fetches the metrics of the node whose HTTP port is at `address`.
    pub async fn scrape(address: &str) -> Result<Self> {
        http::get(address, "/metrics").await?.ok().map(Self)
    }

    /// The same for callers outside of a runtime.
    pub fn scrape_blocking(address: &str) -> Result<Self> {
        http::get_blocking(address, "/metrics", &[])?.ok().map(Self)
    }

    /// Each series with its value.
    pub fn samples(&self) -> impl Iterator<Item = (&str, f64)> {
        self.lines()
            .filter_map(|(series, value)| Some((series, value.parse().ok()?)))
    }

    /// The value of a series, if it is there.
    pub fn value(&self, series: &str) -> Option<f64> {
        self.text_of(series)?.parse().ok()
    }

    /// The value of a series, if it is there and a whole number.
    pub fn count(&self, series: &str) -> Option<u64> {
        self.text_of(series)?.parse().ok()
    }

    fn text_of(&self, wanted: &str) -> Option<&str> {
        self.lines()
            .find_map(|(series, value)| (series == wanted).then_some(value))
    }

    fn lines(&self) -> impl Iterator<Item = (&str, &str)> {
        let lines = self.0.lines().filter(|line| !line.starts_with('#'));
        // The value of a label may contain spaces.
        lines.filter_map(|line| line.rsplit_once(' '))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_is_found_only_by_its_whole_name() {
        let metrics = Metrics("# HELP a 7\na_total 3\na{b=\"c d\"} 0.5\n".to_owned());
        let samples: Vec<_> = metrics.samples().collect();
        assert_eq!(samples, [("a_total", 3.0), ("a{b=\"c d\"}", 0.5)]);
        assert_eq!(metrics.value("a"), None);
        assert_eq!(metrics.count("a_total"), Some(3));
        assert_eq!(metrics.count("a{b=\"c d\"}"), None);
    }
}
