//! Runs every query against a real Prometheus that scrapes a cluster under load.
//!
//! A misspelt label or an unused metric parses but gives an empty panel. So three nodes serve
//! writes, reads and scans, scraped each second, until compaction and log purge have run. The
//! leader is killed and restarted once, and a backup is taken. Then each panel's query must have
//! values (not all 0, unless the panel is `quiet`), each alert's selectors must match series, every
//! rule must evaluate, and no alert may remain. At last, Prometheus must find an added node.

mod cluster;
mod load;
mod prometheus;
mod verdict;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kelp_test_kit::output;

use crate::{Page, alerts};
use prometheus::Prometheus;

/// The load runs this long before the leader is killed.
const BEFORE_KILL: Duration = Duration::from_secs(8);

/// The load stops earlier, once compaction and log purge have run.
const LOAD_TIME_MAX: Duration = Duration::from_mins(3);

/// A killed node stays down for this long.
const DOWN: Duration = Duration::from_secs(4);

/// Prometheus must see the cluster healthy again within this time.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// Runs the whole check.
pub(crate) fn run(root: &Path, kelp: &Path, pages: &[Page]) -> Result<()> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    // The printed command must quote this name.
    let cluster = cluster::start(kelp, &folder.path().join("Ann's $data"))?;
    let targets: Vec<_> = cluster.nodes()?.into_iter().map(|node| node.http).collect();
    let prometheus = Prometheus::start(&cluster)?;
    let begin = Instant::now();
    let load = load::start(&cluster, LOAD_TIME_MAX)?;
    std::thread::sleep(BEFORE_KILL);
    let leader = cluster::leader(&cluster)?;
    cluster.control_node("kill", leader)?;
    std::thread::sleep(DOWN);
    cluster.control_node("start", leader)?;
    let backup = folder.path().join("backup");
    output(cluster.command(&["backup"])?.arg(&backup))?;
    prometheus.wait_until_used(LOAD_TIME_MAX.saturating_sub(begin.elapsed()))?;
    load.stop()?;
    prometheus.wait_until_all_up(targets.len(), RECOVERY_MAX)?;
    let rules = alerts::read(root)?;
    prometheus.wait_until_no_alert(&rules, RECOVERY_MAX)?;
    for target in &targets {
        cluster::check_metrics(target)?;
    }
    let window = begin.elapsed();
    let mut faults = verdict::panels(&prometheus, window, pages)?;
    faults.extend(verdict::alerts(&prometheus, window, &rules)?);
    let add = ["dev", "node", "add", "--dir"];
    output(cluster.command(&add)?.arg(cluster.directory()))?;
    prometheus.wait_until_all_up(targets.len() + 1, RECOVERY_MAX)?;
    for fault in &faults {
        println!("fault: {fault}");
    }
    ensure!(faults.is_empty(), "{} faults", faults.len());
    println!(
        "every panel and alert has data after {} s",
        begin.elapsed().as_secs()
    );
    Ok(())
}
