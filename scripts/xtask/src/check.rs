//! `cargo xtask check`: the stages that every change must pass, or one other check by its name.
//!
//! CI runs the same stages one by one, except `package`, which is among the checks before a release.

use std::fmt;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};

use crate::command::building;
use crate::{readme, repository, scripts, storage_package, tidy};

/// One stage: its name and what it runs in the root folder.
struct Stage {
    name: &'static str,
    help: &'static str,
    run: fn(&Path) -> Result<()>,
}

/// A stage cannot run, because this machine lacks something. It has neither passed nor failed.
#[derive(Debug)]
struct Skipped(&'static str);

impl fmt::Display for Skipped {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0)
    }
}

/// Cheap and informative stages first.
const STAGES: &[Stage] = &[
    Stage {
        name: "format",
        help: "`cargo fmt`",
        run: format,
    },
    Stage {
        name: "clippy",
        help: "Clippy on all targets, without warnings",
        run: clippy,
    },
    Stage {
        name: "test",
        help: "The README's test command",
        run: test,
    },
    Stage {
        name: "docs",
        help: "Rustdoc, without warnings",
        run: docs,
    },
    Stage {
        name: "tidy",
        help: "The lints of the repository",
        run: tidy::check,
    },
    Stage {
        name: "package",
        help: "The storage engine as another project gets it",
        run: storage_package::check,
    },
    Stage {
        name: "deny",
        help: "Licences, sources and bans of the dependencies",
        run: deny,
    },
];

/// A line of help for each check.
pub(crate) fn list() -> String {
    let stages = scripts::list(STAGES.iter().map(|stage| (stage.name, stage.help)));
    let others = scripts::CHECKS.list();
    format!("Without a name, all of these:\n{stages}\nOther checks:\n{others}")
}

pub(crate) fn run(words: &[String]) -> Result<()> {
    match words.first() {
        Some(name) if STAGES.iter().all(|stage| stage.name != name) => scripts::CHECKS.run(words),
        _ => run_stages(words),
    }
}

/// Runs all stages, or only those named in `arguments`, and stops at the first that fails.
fn run_stages(arguments: &[String]) -> Result<()> {
    let names: Vec<&str> = STAGES.iter().map(|stage| stage.name).collect();
    for argument in arguments {
        ensure!(
            names.contains(&argument.as_str()),
            "no stage {argument}; there are {names:?}"
        );
    }
    let root = repository::root()?;
    let mut skipped = Vec::new();
    for stage in STAGES {
        if !arguments.is_empty() && !arguments.iter().any(|name| name == stage.name) {
            continue;
        }
        let start = Instant::now();
        match (stage.run)(&root) {
            // A stage that was asked for by name must run.
            Err(error) if error.is::<Skipped>() && arguments.is_empty() => {
                skipped.push(format!("{} ({error})", stage.name));
                continue;
            }
            result => result.with_context(|| format!("stage {} failed", stage.name))?,
        }
        eprintln!(
            "check: {} passed in {} s",
            stage.name,
            start.elapsed().as_secs()
        );
    }
    if !skipped.is_empty() {
        eprintln!("check: skipped {}", skipped.join(", "));
    }
    Ok(())
}

fn format(root: &Path) -> Result<()> {
    cargo(root, &["fmt", "--all", "--check"])
}

/// Also checks that benches and examples compile.
fn clippy(root: &Path) -> Result<()> {
    let arguments = [
        "clippy",
        "--workspace",
        "--all-targets",
        "--features=long-tests",
    ];
    succeed(cargo_command(root, &arguments).args(["--", "-D", "warnings"]))
}

/// Runs the README's test command verbatim.
fn test(root: &Path) -> Result<()> {
    let script = readme::test_command(root)?;
    succeed(
        building("bash")
            .args(["-euo", "pipefail", "-c", &script])
            .current_dir(root),
    )
}

fn docs(root: &Path) -> Result<()> {
    let arguments = ["doc", "--workspace", "--no-deps"];
    succeed(cargo_command(root, &arguments).env("RUSTDOCFLAGS", "-D warnings"))
}

/// Checks the dependency tree without the network.
fn deny(root: &Path) -> Result<()> {
    let tool = Command::new("cargo-deny").arg("--version").output();
    if !tool.is_ok_and(|output| output.status.success()) {
        bail!(Skipped("cargo-deny is not installed"));
    }
    let arguments = [
        "--offline",
        "check",
        "--hide-inclusion-graph",
        "bans",
        "licenses",
        "sources",
    ];
    succeed(Command::new("cargo-deny").args(arguments).current_dir(root))
}

pub(crate) fn cargo(root: &Path, arguments: &[&str]) -> Result<()> {
    succeed(&mut cargo_command(root, arguments))
}

pub(crate) fn cargo_command(root: &Path, arguments: &[&str]) -> Command {
    let mut command = building("cargo");
    command.args(arguments).current_dir(root);
    command
}

fn succeed(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("cannot start {command:?}"))?;
    if !status.success() {
        bail!("{command:?} ended with {status}");
    }
    Ok(())
}
