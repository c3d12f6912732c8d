//! Command-line options of `sim`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Parser, ValueEnum};
use kelp_server::node::RespOutage;

use crate::sim::backups;
use crate::sim::plan::{FaultKind, Plan};
use crate::sim::scenario::{self, Scenario};
use crate::sim::shards::ShardRun;

/// Simulates Kelp clusters under faults, deterministically from a seed, and checks every reply.
///
/// A failed run writes a folder with details and prints the command to reproduce it. Exit codes: 0
/// if all runs pass, 1 if a run fails, 2 on a usage or internal error.
#[derive(Clone, Debug, Parser)]
#[command(name = "sim")]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a switch of the command line"
)]
pub(super) struct Options {
    /// Run this seed alone, in this process.
    #[arg(long, conflicts_with_all = ["seeds", "minutes"])]
    pub(super) seed: Option<u64>,
    /// Run this many seeds, each in its own process.
    #[arg(long)]
    pub(super) seeds: Option<u64>,
    /// Run seeds for this many minutes of real time.
    #[arg(long)]
    pub(super) minutes: Option<u64>,
    /// First seed for --seeds, --minutes and --mutants.
    #[arg(long, default_value_t = 1)]
    pub(super) first: u64,
    /// Number of parallel processes.
    #[arg(long, default_value_t = 2)]
    pub(super) jobs: usize,
    /// Run each seed in two processes, and fail if they differ in anything.
    #[arg(long)]
    pub(super) twice: bool,
    /// Continue after a seed fails.
    #[arg(long)]
    pub(super) keep_going: bool,
    /// Find fewer faults and a shorter time with which the seed still fails in the same way.
    #[arg(long, requires = "seed")]
    pub(super) shrink: bool,
    /// Write the event trace to this file, as JSON lines.
    #[arg(long, requires = "seed")]
    pub(super) trace: Option<PathBuf>,
    /// Write the history of operations to this file, as JSON lines.
    #[arg(long, requires = "seed")]
    pub(super) history: Option<PathBuf>,
    /// Print the log lines of nodes of at least this level: error, warn, info, debug or trace.
    #[arg(long, requires = "seed")]
    pub(super) log: Option<tracing::Level>,
    /// Write trace, history and timeline into this folder.
    #[arg(long, requires = "seed")]
    pub(super) into: Option<PathBuf>,
    /// Parent directory for the folders of failed runs.
    #[arg(long, default_value = "sim-failures")]
    pub(super) folder: PathBuf,
    /// Do not make a folder for a failure.
    #[arg(long)]
    pub(super) no_folder: bool,
    /// Print the report of the run as a line of JSON.
    #[arg(long)]
    pub(super) json: bool,
    /// Write the coverage of all runs to this file, as a Markdown table.
    #[arg(long)]
    pub(super) table: Option<PathBuf>,
    /// Print the names of all scenarios and exit.
    #[arg(long)]
    pub(super) scenarios: bool,
    /// Run this scenario instead of random faults; "list" describes all scenarios.
    #[arg(long)]
    pub(super) scenario: Option<String>,
    /// Run a cluster that splits into shards.
    #[arg(long, conflicts_with_all = ["scenario", "shrink", "workloads", "chaos_ms"])]
    pub(super) shards: Option<ShardRun>,
    /// Run a cluster that takes backups, while its target, its disks and its operator fail.
    #[arg(long, conflicts_with_all = ["scenario", "shards", "shrink", "workloads", "faults", "chaos_ms"])]
    pub(super) backups: bool,
    /// Count the seeds needed to find each of these planted bugs: names, "all", or
    /// "sample:COUNT:TURN". Needs a binary built by `cargo xtask check planted-bugs`.
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["seed", "minutes"])]
    pub(super) mutants: Option<Vec<String>>,
    /// Use these fault kinds instead of the seed's choice; "none" disables faults.
    #[arg(long, value_delimiter = ',')]
    pub(super) faults: Option<Vec<String>>,
    /// Use these workloads instead of the seed's choice.
    #[arg(long, value_delimiter = ',')]
    pub(super) workloads: Option<Vec<String>>,
    /// Length of the fault phase, in virtual milliseconds.
    #[arg(long)]
    pub(super) chaos_ms: Option<u64>,
    /// Use this number of nodes instead of the seed's choice.
    #[arg(long)]
    pub(super) nodes: Option<u16>,
    /// Use this `resp_outage` instead of the seed's choice.
    #[arg(long, value_parser = ["errors", "reconnect"])]
    pub(super) outage: Option<String>,
}

impl Options {
    /// The plan of `seed` with the command-line overrides applied.
    pub(super) fn plan(&self, seed: u64) -> anyhow::Result<Plan> {
        let mut plan = match (self.shards, self.script()?) {
            _ if self.backups => backups::plan(seed),
            (Some(shards), _) => shards.plan(seed),
            (None, Some(scenario)) => scenario.plan(seed),
            (None, None) => Plan::of(seed),
        };
        if let Some(names) = &self.faults {
            let names = names.iter().filter(|name| *name != "none");
            let kinds = names.map(|name| {
                FaultKind::named(name).ok_or_else(|| {
                    let known = FaultKind::ALL.map(FaultKind::name).join(", ");
                    anyhow::anyhow!("there is no fault {name:?}; there are {known}")
                })
            });
            plan.faults = kinds.collect::<anyhow::Result<_>>()?;
        }
        if let Some(names) = &self.workloads {
            for name in names {
                anyhow::ensure!(
                    crate::sim::workload::named(name).is_some(),
                    "there is no workload {name:?}"
                );
            }
            plan.workloads.clone_from(names);
        }
        if let Some(time) = self.chaos_ms {
            plan.phases.chaos = Duration::from_millis(time);
        }
        plan.log = self.log;
        if let Some(nodes) = self.nodes {
            plan.knobs.nodes = nodes;
        }
        match self.outage.as_deref() {
            Some("errors") => plan.knobs.resp_outage = RespOutage::Errors,
            Some(_) => plan.knobs.resp_outage = RespOutage::Reconnect,
            None => {}
        }
        Ok(plan)
    }

    /// The selected scenario, if any.
    pub(super) fn script(&self) -> anyhow::Result<Option<&'static Scenario>> {
        let Some(name) = &self.scenario else {
            return Ok(None);
        };
        let found = scenario::named(name).map(Some);
        found.with_context(|| format!("there is no scenario {name:?}; try --scenario list"))
    }

    /// The arguments that repeat the run of `seed`.
    pub(super) fn repeat(&self, seed: u64) -> Vec<String> {
        let mut arguments = vec!["--seed".to_owned(), seed.to_string()];
        let mut add = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                arguments.extend([format!("--{name}"), value]);
            }
        };
        let names = |names: &Vec<String>| names.join(",");
        add("scenario", self.scenario.clone());
        let shards = self.shards.and_then(|shards| shards.to_possible_value());
        add("shards", shards.map(|shards| shards.get_name().to_owned()));
        add("faults", self.faults.as_ref().map(names));
        add("workloads", self.workloads.as_ref().map(names));
        add("chaos-ms", self.chaos_ms.map(|time| time.to_string()));
        add("nodes", self.nodes.map(|nodes| nodes.to_string()));
        add("outage", self.outage.clone());
        arguments.extend(self.backups.then(|| "--backups".to_owned()));
        arguments
    }
}
