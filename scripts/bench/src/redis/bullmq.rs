//! Runs the load of `bullmq_rate.js`.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::Result;
use kelp_test_kit::output;
use serde::Deserialize;
use serde_json::json;

use super::generator::Outcome;
use super::options::Options;
use crate::statistics::Samples;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    rate: f64,
    job_count: u32,
    latency_millis: Vec<f64>,
}

/// Keeps `pipeline` jobs in flight for each of `targets`. A job counts as one command.
pub(super) fn run(
    targets: &[SocketAddr],
    pipeline: u32,
    waits_for_aof: bool,
    options: &Options,
) -> Result<Outcome> {
    let plan = json!({
        "ports": Vec::from_iter(targets.iter().map(SocketAddr::port)),
        "pipeline": pipeline,
        "waitsForAof": waits_for_aof,
        "seconds": options.time.as_secs_f64(),
        "dataBytes": options.value_bytes,
    });
    let mut command = Command::new("node");
    command.args(["scripts/bench/bullmq_rate.js", &plan.to_string()]);
    let report: Report = serde_json::from_str(&output(&mut command)?)?;
    Ok(Outcome {
        rate: report.rate,
        command_count: report.job_count,
        latency_millis: Samples::of(report.latency_millis),
    })
}
