//! Three Kelp nodes on this machine, started by `kelp dev`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kelp_test_kit::{DevCluster, output};
use serde::Deserialize;

use super::Cluster;
use super::load::{self, Load, Outcome};

/// The running nodes.
pub(crate) struct Kelp(DevCluster);

impl Kelp {
    /// Starts three nodes with their data below `directory` and waits until they are ready.
    pub(crate) fn start(program: &Path, directory: &Path) -> Result<Self> {
        DevCluster::start(program, &directory.join("kelp")).map(Self)
    }
}

impl Cluster for Kelp {
    fn process_ids(&self) -> Result<Vec<u32>> {
        let ids = self.0.nodes()?.into_iter().map(|node| node.pid);
        ids.collect::<Option<_>>().context("a node is down")
    }

    fn load(&self, load: &Load, fill: bool) -> Result<Outcome> {
        if load.uses_redis_port {
            let ports: Option<Vec<_>> = self.0.nodes()?.into_iter().map(|node| node.resp).collect();
            return load::run_on_redis_ports(&ports.context("a node has no Redis port")?, load);
        }
        let pipeline = load.outstanding / load.connections;
        let options = [
            ("--clients", load.connections.to_string()),
            ("--pipeline", pipeline.to_string()),
            ("--value-bytes", load.value_bytes.to_string()),
            ("--keys", load.keys.to_string()),
            ("--reads", load.mix.reads().to_string()),
            ("--txns", load.mix.txns().to_string()),
            ("--watchers", load.mix.watchers().to_string()),
            ("--duration", format!("{}s", load.duration.as_secs())),
            ("--output", "json".to_owned()),
        ];
        let mut command = self.0.command(&["bench"])?;
        for (name, value) in options {
            command.args([name, &value]);
        }
        if fill {
            command.arg("--load");
        }
        let report: Report =
            serde_json::from_str(&output(&mut command)?).context("kelp bench printed no report")?;
        ensure!(report.errors == 0, "{} requests have failed", report.errors);
        ensure!(report.watch_errors == 0, "watchers have missed changes");
        Ok(Outcome {
            operations: report.operations,
            elapsed: Duration::from_secs_f64(report.seconds),
            p50: report.latency.p50,
            p99: report.latency.p99,
            max: report.latency.max,
            watched: report.watched_changes,
            cpu: Duration::from_secs_f64(report.cpu_seconds),
        })
    }
}

/// The fields used from the JSON output of `kelp bench`.
#[derive(Deserialize)]
struct Report {
    seconds: f64,
    operations: u64,
    errors: u64,
    watched_changes: u64,
    watch_errors: u64,
    cpu_seconds: f64,
    #[serde(rename = "latency_us")]
    latency: Latencies,
}

#[derive(Deserialize)]
struct Latencies {
    p50: f64,
    p99: f64,
    max: f64,
}
