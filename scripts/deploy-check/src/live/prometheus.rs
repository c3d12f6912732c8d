//! The Prometheus whose command `kelp dev` prints.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use kelp_test_kit::{DevCluster, Process, http};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::alerts::Alerts;

/// The scrape interval; also the step of range queries.
const SCRAPE_SECONDS: u64 = 1;

/// Prometheus answers within this time after its start.
const START_TIME_MAX: Duration = Duration::from_secs(30);

/// Has a value once a node has compacted tables and one has discarded log.
const USED: &str = "max(kelp_storage_compactions_total) > 0 and max(kelp_raft_purged_index) > 0";

const POLL: Duration = Duration::from_millis(200);

/// A running server, stopped on drop.
pub(super) struct Prometheus {
    address: String,
    _process: Process,
}

impl Prometheus {
    /// Runs the printed command, with a shorter interval, and returns when the server answers.
    pub(super) fn start(cluster: &DevCluster) -> Result<Self> {
        let mut lines = std::iter::from_fn(|| cluster.next_line())
            .take_while(|line| !line.starts_with("stop the cluster"));
        let printed = lines.find(|line| line.starts_with("  prometheus "));
        let printed = printed.context("kelp dev prints no command for Prometheus")?;
        let (_, address) = printed
            .rsplit_once("listen-address=")
            .context("no address")?;
        let address = address.to_owned();
        let configuration = cluster.directory().join("monitoring/prometheus.yml");
        let text = std::fs::read_to_string(&configuration)?;
        let interval = format!("_interval: {SCRAPE_SECONDS}s");
        std::fs::write(configuration, text.replace("_interval: 5s", &interval))?;
        let log = std::fs::File::create(cluster.directory().with_extension("log"))?;
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec {printed}")]);
        command.stdout(Stdio::null()).stderr(log);
        let process = Process::start(&mut command)?;
        let prometheus = Self {
            address,
            _process: process,
        };
        prometheus.wait("is ready", START_TIME_MAX, || {
            let ready = http::get_blocking(&prometheus.address, "/-/ready", &[]);
            Ok(ready.is_ok_and(|page| page.status == 200))
        })?;
        Ok(prometheus)
    }

    /// Waits until every node was reached by the last scrape.
    pub(super) fn wait_until_all_up(&self, count: usize, limit: Duration) -> Result<()> {
        self.wait("sees every node", limit, || {
            let parameters = [("query", "count(up{job=\"kelp\"} == 1)")];
            let answer = self.ask("query", &parameters)?;
            let up = answer["result"][0]["value"][1].as_str().unwrap_or_default();
            Ok(up == count.to_string())
        })
    }

    /// Waits until compaction and log purge have run and were scraped often enough for a rate.
    pub(super) fn wait_until_used(&self, limit: Duration) -> Result<()> {
        self.wait("sees compaction and purge", limit, || {
            let answer = self.ask("query", &[("query", USED)])?;
            Ok(answer["result"]
                .as_array()
                .is_some_and(|found| !found.is_empty()))
        })?;
        std::thread::sleep(Duration::from_secs(3 * SCRAPE_SECONDS));
        Ok(())
    }

    /// Waits until no alert is firing or pending. Alerts over a time range may stay pending,
    /// because their range includes the load and the kill.
    pub(super) fn wait_until_no_alert(&self, rules: &Alerts, limit: Duration) -> Result<()> {
        let end = Instant::now() + limit;
        loop {
            let answer = self.ask("alerts", &[])?;
            let alerts = answer["alerts"].as_array().context("no list of alerts")?;
            let left = alerts.iter().filter(|alert| {
                let name = alert["labels"]["alertname"].as_str().unwrap_or_default();
                alert["state"] == "firing" || !rules.uses_range(name)
            });
            let names: Vec<_> = left.map(|alert| alert["labels"].to_string()).collect();
            if names.is_empty() {
                return Ok(());
            }
            ensure!(
                Instant::now() < end,
                "alerts on a healthy cluster: {names:#?}"
            );
            std::thread::sleep(POLL);
        }
    }

    /// Polls less often than the test kit does, because each query costs Prometheus time.
    fn wait(
        &self,
        what: &str,
        limit: Duration,
        condition: impl Fn() -> Result<bool>,
    ) -> Result<()> {
        let end = Instant::now() + limit;
        while !condition()? {
            ensure!(
                Instant::now() < end,
                "{} {what}: not so after {limit:?}",
                self.address
            );
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// The values of each series of an expression over the last `window`.
    pub(super) fn range(&self, expression: &str, window: Duration) -> Result<Vec<Vec<f64>>> {
        let (start, end) = seconds(window)?;
        let step = SCRAPE_SECONDS.to_string();
        let parameters = [
            ("query", expression),
            ("start", start.as_str()),
            ("end", end.as_str()),
            ("step", step.as_str()),
        ];
        let answer = self.ask("query_range", &parameters)?;
        let series = answer["result"].as_array().context("no result")?;
        let values = |series: &Value| {
            let points = series["values"].as_array().into_iter().flatten();
            let values = points.filter_map(|point| point[1].as_str()?.parse().ok());
            values.filter(|value: &f64| !value.is_nan()).collect()
        };
        Ok(series.iter().map(values).collect())
    }

    /// How many series a selector found within the last `window`.
    pub(super) fn series_count(&self, selector: &str, window: Duration) -> Result<usize> {
        let (start, end) = seconds(window)?;
        let parameters = [
            ("match[]", selector),
            ("start", start.as_str()),
            ("end", end.as_str()),
        ];
        let answer = self.ask("series", &parameters)?;
        Ok(answer.as_array().context("no list of series")?.len())
    }

    /// Calls the HTTP API and returns the `data` field.
    pub(super) fn ask(&self, path: &str, parameters: &[(&str, &str)]) -> Result<Value> {
        let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let pairs = parameters
            .iter()
            .map(|(name, value)| format!("{}={}", encode(name), encode(value)));
        let target = format!("/api/v1/{path}?{}", pairs.collect::<Vec<_>>().join("&"));
        // An error has its reason in the body.
        let text = http::get_blocking(&self.address, &target, &[])?.body;
        let mut answer: Value = serde_json::from_str(&text).context(text.clone())?;
        if answer["status"] != "success" {
            bail!("{path} {parameters:?}: {}", answer["error"]);
        }
        Ok(answer["data"].take())
    }
}

/// Begin and end of the last `window` as Unix times.
fn seconds(window: Duration) -> Result<(String, String)> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let start = now.saturating_sub(window).as_secs_f64();
    Ok((start.to_string(), now.as_secs_f64().to_string()))
}
