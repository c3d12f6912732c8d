//! A cluster of real nodes, and the samples of their metrics.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use kelp_test_kit::{DevCluster, Metrics};
use tempfile::TempDir;

use crate::sim::alerts::Sampled;

/// The nominal time between two samples.
const INTERVAL: Duration = Duration::from_secs(5);

/// Samples before the fault.
pub(super) const HEALTHY_SAMPLES: usize = 12;

/// Timestamp series that rules compare with the current time, which starts at 0 in rule tests.
const TIMES: [&str; 4] = [
    "kelp_node_tls_expiry_timestamp_seconds{certificate=\"cluster_ca\"} ",
    "kelp_node_tls_expiry_timestamp_seconds{certificate=\"client_ports\"} ",
    "kelp_node_certificate_expiry_timestamp_seconds ",
    "kelp_node_last_backup_timestamp_seconds ",
];

/// Three nodes in a temporary folder, and their samples so far.
pub(super) struct Recording {
    // Before `folder`, so that the nodes stop before it is removed.
    pub(super) cluster: DevCluster,
    program: PathBuf,
    folder: TempDir,
    sampled: Sampled,
}

impl Recording {
    /// Starts a cluster and takes the samples before the fault.
    pub(super) fn healthy(program: &Path, variables: &[(&str, &str)]) -> Result<Self> {
        let mut recording = Self::start(program, variables)?;
        recording.sample(HEALTHY_SAMPLES)?;
        recording.mark_fault();
        Ok(recording)
    }

    /// Starts a cluster, with these variables of the environment.
    pub(super) fn start(program: &Path, variables: &[(&str, &str)]) -> Result<Self> {
        Self::launch(program, &[], variables)
    }

    /// Like `start`, with further arguments of `kelp dev`.
    pub(super) fn launch(
        program: &Path,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        Ok(Self {
            cluster: DevCluster::launch(
                program,
                &folder.path().join("cluster"),
                arguments,
                variables,
            )?,
            program: program.to_owned(),
            folder,
            sampled: Sampled::new(INTERVAL),
        })
    }

    /// Stops the cluster, and starts it with other variables.
    pub(super) fn restart(mut self, variables: &[(&str, &str)]) -> Result<Self> {
        let directory = self.cluster.directory().to_owned();
        self.cluster.stop()?;
        self.cluster = DevCluster::start_with(&self.program, &directory, variables)?;
        Ok(self)
    }

    /// A path beside the directory of the cluster.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The Redis address of node 1.
    pub(super) fn resp(&self) -> Result<String> {
        let node = self.cluster.node(1)?;
        node.resp.context("node 1 has no Redis port")
    }

    /// The fault begins after the samples so far.
    pub(super) fn mark_fault(&mut self) {
        self.sampled.fault_after = self.sampled.count;
    }

    pub(super) fn sample(&mut self, count: usize) -> Result<()> {
        self.sample_later(count, Duration::ZERO)
    }

    /// Samples as if the clock had advanced by `passed`.
    pub(super) fn sample_later(&mut self, count: usize, passed: Duration) -> Result<()> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)? + passed;
        for _ in 0..count {
            self.sampled.begin();
            for node in self.cluster.nodes()? {
                let answer = Metrics::scrape_blocking(&node.http).ok();
                let answer = answer.map(|metrics| since(&metrics.0, now.as_secs_f64()));
                self.sampled
                    .add(&format!("n{}", node.id), answer.as_deref());
            }
        }
        Ok(())
    }

    /// Takes `count` more samples, and stops the cluster.
    pub(super) fn finish(mut self, count: usize) -> Result<Sampled> {
        self.sample(count)?;
        self.cluster.stop()?;
        Ok(self.sampled.finished())
    }
}

/// Makes the timestamps in `text` relative to `now`.
fn since(text: &str, now: f64) -> String {
    let moved = |line: &str| {
        let name = TIMES.into_iter().find(|name| line.starts_with(name))?;
        let time = line.strip_prefix(name)?.parse().unwrap_or(now) - now;
        Some(format!("{name}{time}\n"))
    };
    let lines = text
        .lines()
        .map(|line| moved(line).unwrap_or_else(|| format!("{line}\n")));
    lines.collect()
}
