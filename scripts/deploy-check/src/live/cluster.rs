//! What the check asks of its development cluster.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use kelp_test_kit::{DevCluster, Metrics, Run, output};
use serde::Deserialize;

#[derive(Deserialize)]
struct Status {
    leader: Option<u16>,
}

/// Starts three nodes that serve Redis clients, accept telemetry and take backups.
pub(super) fn start(kelp: &Path, directory: &Path) -> Result<DevCluster> {
    let target = directory.with_extension("backups").display().to_string();
    let variables = [("KELP_TELEMETRY", "local"), ("KELP_BACKUP_TO", &*target)];
    DevCluster::launch(kelp, directory, &["--resp-port", "0"], &variables)
}

pub(super) fn leader(cluster: &DevCluster) -> Result<u16> {
    let text = output(&mut cluster.command(&["status", "-o", "json"])?)?;
    let status: Status = serde_json::from_str(&text).context("kelp status")?;
    status.leader.context("no leader")
}

/// Runs `promtool check metrics` on the metrics of the node at `address`.
pub(super) fn check_metrics(address: &str) -> Result<()> {
    let Metrics(page) = Metrics::scrape_blocking(address)?;
    let mut promtool = Command::new("promtool");
    let run = Run::of(promtool.args(["check", "metrics"]), page.as_bytes())?;
    ensure!(run.is_success(), "metrics of {address}: {}", run.text());
    Ok(())
}
