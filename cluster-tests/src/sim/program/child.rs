//! Runs each seed in a child process, because a run uses process-global state.

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use kelp_seams::{MUTANT_VARIABLE, chosen_mutant};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::options::Options;
use crate::sim::Report;

/// Processor time that only an endless run reaches. An unoptimised seven-node run takes 30 s.
const PROCESSOR_SECONDS_MAX: u64 = if cfg!(debug_assertions) { 900 } else { 120 };

/// Real time that only a blocked run reaches, also at the lowest priority beside other work.
const REAL_SECONDS_MAX: u64 = 1800;

/// The exit code of coreutils `timeout` when the limit is reached.
const TIMED_OUT: i32 = 124;

/// The JSON output of a child process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) report: Report,
    pub(super) failure: Option<String>,
}

/// Runs this program with `arguments` and reads what it prints.
pub(super) fn run(arguments: &[String]) -> anyhow::Result<Line> {
    run_with(arguments, chosen_mutant())
}

/// Like `run`, with the given planted bug enabled.
pub(super) fn run_with(arguments: &[String], mutant: Option<&str>) -> anyhow::Result<Line> {
    let output = Command::new("timeout")
        .arg(REAL_SECONDS_MAX.to_string())
        .args(["sh", "-c", r#"ulimit -S -t "$0" && exec "$@""#])
        .arg(PROCESSOR_SECONDS_MAX.to_string())
        .arg(std::env::current_exe()?)
        .args(arguments)
        .args(["--json", "--no-folder"])
        .env(MUTANT_VARIABLE, mutant.unwrap_or_default())
        .stdin(Stdio::null())
        .output()?;
    let limit = if output.status.code() == Some(TIMED_OUT) {
        Some(format!("{REAL_SECONDS_MAX} s of real time"))
    } else {
        (output.status.signal() == Some(Signal::XCPU.as_raw()))
            .then(|| format!("{PROCESSOR_SECONDS_MAX} s of processor time"))
    };
    if let Some(limit) = limit {
        return Ok(Line {
            report: Report::default(),
            failure: Some(format!("the run did not end within {limit}")),
        });
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find(|line| line.starts_with('{'));
    let Some(line) = line else {
        anyhow::bail!(
            "a run with {arguments:?} ended with {} and said nothing: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
    };
    Ok(serde_json::from_str(line)?)
}

/// The command line that reproduces a run.
pub(super) fn repeat_line(seed: u64, options: &Options) -> String {
    let arguments = options.repeat(seed).join(" ");
    if let Some(mutant) = chosen_mutant() {
        return format!("{MUTANT_VARIABLE}={mutant} target/mutants/release/sim {arguments}");
    }
    format!("cargo run --release -p kelp-cluster-tests --bin sim -- {arguments}")
}

/// The checked-out commit, or "unknown".
pub(super) fn commit() -> String {
    let output = Command::new("git")
        .args(["describe", "--always", "--dirty", "--abbrev=12"])
        .stderr(Stdio::null())
        .output();
    let text = output.ok().filter(|output| output.status.success());
    let text = text.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    text.unwrap_or_else(|| "unknown".to_owned())
}
