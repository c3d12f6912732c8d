//! The checks and benchmarks that are programs in `scripts`, by name.

use std::fmt::Write as _;
use std::os::unix::process::CommandExt as _;

use anyhow::{Context as _, Result};

use crate::command::building;
use crate::repository;

/// A program of the repository.
pub(crate) struct Script {
    /// Its name, followed by its arguments.
    usage: &'static str,
    help: &'static str,
}

/// The programs that `cargo xtask` runs under one task.
pub(crate) struct Scripts {
    /// The command of a name, as [`replace_process`] takes it.
    command: fn(&str) -> String,
    scripts: &'static [Script],
}

const fn script(usage: &'static str, help: &'static str) -> Script {
    Script { usage, help }
}

#[rustfmt::skip]
pub(crate) const CHECKS: Scripts = Scripts {
    command: |name| match name {
        "chaos" => "scripts/chaos".to_owned(),
        _ => format!("scripts/checks/{name}"),
    },
    scripts: &[
        script("acl-rules KELP [OPTIONS]", "The decisions on ACL lines, beside Redis and Valkey"),
        script("arm64 KELP", "The golden logs and a mixed cluster, built for arm64, under qemu"),
        script("backups KELP [OPTIONS]", "Backups to an S3 server, and RDB files in Redis and Valkey"),
        script("chaos [OPTIONS]", "Kills real nodes under load; no acknowledged write may be lost"),
        script("client-failover KELP [OPTIONS]", "Redis clients while their node is killed, frozen or cut off"),
        script("clocks KELP", "Times to live while the wall clocks jump"),
        script("console [KELP] [OPTIONS]", "The console in a browser"),
        script("costs PART KELP [OPTIONS]", "What commands cost: instructions, commands (beside Valkey) or jobs"),
        script("crashes [SEEDS]", "A power loss at every sync of the storage engine"),
        script("day-two KELP", "Replaces a node, splits, and undoes a flush behind HAProxy, by the printed commands"),
        script("deploy ACTION", "Dashboards and alerts: dashboards [KELP], alerts or generate"),
        script("differential KELP [OPTIONS]", "Random commands beside Valkey and Redis, across the limits of layouts and with kills"),
        script("engine-instructions", "The instructions of a write to the storage engine, under valgrind"),
        script("full-cache KELP [OPTIONS]", "A cache stays within 1.2 times `maxmemory` under the fastest writers"),
        script("full-memory KELP [OPTIONS]", "Heavy loads, and a request at its limits, stay below `memory`"),
        script("full-volumes ENGINE_FILLS", "The storage engine on full volumes of ext4, XFS and Btrfs"),
        script("fuzz [--seconds N] [TARGET...]", "The fuzz targets under libFuzzer"),
        script("grafana KELP|--redraw|--docs", "Draws the dashboards with Grafana's components"),
        script("helm KELP [--shards]", "The Helm chart in an API server, and its pods in network namespaces"),
        script("install KELP [PART...]", "Each way to install: packages, containers, production and cargo"),
        script("kelp-commands KELP [--full]", "The Python and JavaScript packages while leaders are killed"),
        script("orders [TEST]", "Thread interleavings of the storage engine"),
        script("other-systems", "The workspace compiles for macOS, and kelp-client for Windows"),
        script("pgo [OPTIONS]", "Builds target/dist/kelp with profile-guided optimisation"),
        script("pictures KELP", "Replaces the pictures of the manual"),
        script("planted-bugs [OPTIONS]", "The simulator must find each planted bug"),
        script("portable KELP", "`kelp dev` and its faults on the code for other systems than Linux"),
        script("redis-apps KELP FOLDER [--full]", "Redis applications while nodes are killed"),
        script("redis-clients KELP", "Real Redis clients"),
        script("redis-commands KELP", "The commands, options and Lua names of Redis and Valkey that Kelp lacks"),
        script("redis-cts FILE PORT", "Redis compatibility cases; empties the server at PORT"),
        script("release-data RELEASE KELP", "Records the directories and backups of a release, for the tests"),
        script("backup-seeds [COUNT]", "Simulated backups and restores under faults, rollbacks and mistakes"),
        script("shard-operator KELP [PART...]", "The commands around a split, and the way back to one group"),
        script("shard-seeds [COUNT]", "Simulated splits under faults, 33 shards, and their throughput"),
        script("shards KELP [--small]", "Real nodes grow from 3 to 12 under load and kills"),
        script("simulator [SEEDS|--short]", "Determinism, all scenarios, and seeds that the commit chooses"),
        script("upgrade KELP [OLD] [OPTIONS]", "A rolling upgrade under load, and the clients of the old release"),
        script("verify KELP [--full]", "`kelp verify` on Redis, and on three hosts through a hook"),
    ],
};

#[rustfmt::skip]
pub(crate) const BENCHMARKS: Scripts = Scripts {
    command: |name| match name {
        "etcd" | "redis" => format!("scripts/bench-{name}"),
        "reconnect" | "restart" | "scale" | "transfer" => format!("scripts/bench/run {name}"),
        _ => format!("scripts/bench/{name}"),
    },
    scripts: &[
        script("console KELP [OPTIONS]", "What the console costs an idle cluster"),
        script("etcd [OPTIONS]", "Three nodes beside three of etcd"),
        script("failover [OPTIONS]", "How long writes wait after a fault of the leader"),
        script("heartbeat", "Time, allocations and instructions per frame and heartbeat"),
        script("interfaces KELP [OPTIONS]", "Each client and API beside plain Redis commands"),
        script("reconnect [OPTIONS]", "How soon Redis clients log in again after a kill"),
        script("redis [OPTIONS]", "One node beside redis-server"),
        script("restart [OPTIONS]", "How soon a node with a long log serves after a kill"),
        script("scale [OPTIONS]", "Speed, restart and join with little and with much data"),
        script("storage [OPTIONS]", "The storage engine beside other engines"),
        script("transfer [OPTIONS]", "Export and import of each format"),
    ],
};

impl Script {
    fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or_default()
    }
}

impl Scripts {
    /// A line of help for each program.
    pub(crate) fn list(&self) -> String {
        list(self.scripts.iter().map(|it| (it.usage, it.help)))
    }

    /// Replaces this process by the program that the first word names. The others are its arguments.
    pub(crate) fn run(&self, words: &[String]) -> Result<()> {
        let (name, arguments) = words.split_first().context("a name is missing")?;
        let script = self.scripts.iter().find(|script| script.name() == name);
        script.with_context(|| format!("unknown name {name}; --help lists the names"))?;
        replace_process(&(self.command)(name), arguments)
    }
}

/// Names and their help, in two columns.
pub(crate) fn list<'a>(rows: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    rows.fold(String::new(), |mut text, (name, help)| {
        writeln!(text, "  {name:<31} {help}").expect("a String takes any text");
        text
    })
}

/// Runs a program in place of this one, so that it gets the signals and sets the exit code. `line`
/// has its path, relative to the root, and its first arguments. Returns only an error.
pub(crate) fn replace_process(line: &str, arguments: &[String]) -> Result<()> {
    let mut words = line.split(' ');
    let path = words.next().unwrap_or_default();
    let mut command = building(repository::root()?.join(path));
    command.args(words);
    Err(command.args(arguments).exec()).with_context(|| format!("cannot start {path}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;

    use super::*;

    fn is_program(path: &Path) -> bool {
        let metadata = path.metadata();
        metadata.is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o100 != 0)
    }

    #[test]
    fn each_name_has_a_program_and_each_check_has_a_name() {
        let root = repository::root().unwrap();
        let mut named = BTreeSet::new();
        for Scripts { command, scripts } in [CHECKS, BENCHMARKS] {
            for line in scripts.iter().map(|script| command(script.name())) {
                named.insert(root.join(line.split(' ').next().unwrap()));
            }
        }
        for path in &named {
            assert!(is_program(path), "{}", path.display());
        }
        for entry in root.join("scripts/checks").read_dir().unwrap() {
            let path = entry.unwrap().path();
            assert!(path.is_dir() || named.contains(&path), "{}", path.display());
        }
    }
}
