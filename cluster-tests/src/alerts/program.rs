//! `sim alerts`: injects the fault of each alert, in a separate process, and records what
//! Prometheus would scrape. Writes one JSON file per alert for `cargo xtask check deploy alerts`.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser;
use kelp_test_kit::kelp_program;
use serde_json::json;

use super::CAUSES;
use crate::sim::alerts::{SEED, Sampled, causes};

/// Injects the fault of each alert and records the metrics.
#[derive(Parser)]
#[command(name = "sim alerts", about)]
struct Arguments {
    /// Output directory
    #[arg(long, default_value = "target/alerts")]
    folder: PathBuf,
    /// Number of parallel processes
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Alert names; all alerts by default
    names: Vec<String>,
    /// Inject the fault of a single alert in this process
    #[arg(long, hide = true)]
    here: bool,
}

/// Runs the command. Fails if any fault cannot be injected.
#[expect(clippy::print_stderr, reason = "a program says what is wrong")]
pub fn run() -> ExitCode {
    match inject_all(&Arguments::parse_from(std::env::args_os().skip(1))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sim alerts: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn inject_all(arguments: &Arguments) -> Result<()> {
    std::fs::create_dir_all(&arguments.folder)?;
    if let ([name], true) = (&arguments.names[..], arguments.here) {
        return inject_fault(&arguments.folder, name);
    }
    let mut names: Vec<&str> = arguments.names.iter().map(String::as_str).collect();
    if names.is_empty() {
        names = causes().map(|cause| cause.alert).collect();
        names.extend(CAUSES.iter().map(|(alert, _)| *alert));
    }
    let mut running: Vec<Injection<'_>> = Vec::new();
    let mut failed = Vec::new();
    for name in names {
        while running.len() >= arguments.jobs.max(1) {
            failed.extend(running.remove(0).wait()?);
        }
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["alerts", "--here", name, "--folder"]);
        let child = command.arg(&arguments.folder).spawn()?;
        running.push(Injection { name, child });
    }
    for injection in running {
        failed.extend(injection.wait()?);
    }
    ensure!(failed.is_empty(), "no fault for {}", failed.join(", "));
    Ok(())
}

/// The process that injects the fault of one alert.
struct Injection<'a> {
    name: &'a str,
    child: Child,
}

impl<'a> Injection<'a> {
    /// Waits for its exit. Returns the name of the alert if it has failed.
    fn wait(mut self) -> Result<Option<&'a str>> {
        Ok((!self.child.wait()?.success()).then_some(self.name))
    }
}

fn inject_fault(folder: &Path, name: &str) -> Result<()> {
    let mut simulated = causes();
    if let Some(cause) = simulated.find(|cause| cause.alert == name) {
        // Otherwise election timeouts and the order of hash maps differ from run to run.
        kelp_sim_shims::take_over(SEED);
        let sampled = cause.inject_fault();
        kelp_sim_shims::give_back();
        let sampled = sampled.with_context(|| name.to_owned())?;
        return write(folder, name, cause.shrunk, &sampled);
    }
    let mut real = CAUSES.iter();
    let Some((_, cause)) = real.find(|(alert, _)| *alert == name) else {
        bail!("nobody knows what causes {name}");
    };
    let sampled = cause(&kelp_program()?).with_context(|| name.to_owned())?;
    write(folder, name, None, &sampled)
}

fn write(folder: &Path, name: &str, shrunk: Option<(&str, &str)>, sampled: &Sampled) -> Result<()> {
    let content = json!({"alert": name, "shrunk": shrunk, "sampled": sampled});
    std::fs::write(folder.join(format!("{name}.json")), content.to_string())?;
    Ok(())
}
