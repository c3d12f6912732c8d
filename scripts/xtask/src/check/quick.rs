//! `cargo xtask check quick`: the lints, and the tests that a change can affect.
//!
//! Cargo builds the whole workspace, which costs nothing for unchanged crates. A choice of packages
//! would have other features, and so build the dependencies again. Only the run is a choice.

mod workspace;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::{cargo, cargo_command, run_stages, succeed};
use crate::command::output;
use crate::repository;
use workspace::{Package, Workspace};

/// Checks what differs from the commit in `arguments`. Without one it checks the uncommitted
/// changes, or else the last commit.
pub(super) fn run(arguments: &[String]) -> Result<()> {
    let (root, start) = (repository::root()?, Instant::now());
    let changed = match arguments {
        [commit] => changed_since(&root, commit)?,
        [] => match changed_since(&root, "HEAD")? {
            none if none.is_empty() => changed_since(&root, "HEAD~")?,
            uncommitted => uncommitted,
        },
        _ => bail!("quick takes at most one commit"),
    };
    let workspace = Workspace::read(&root)?;
    let affected = workspace.affected_by(&changed);
    let names: Vec<_> = affected.iter().map(|own| own.name.as_str()).collect();
    eprintln!("check: {} changed files affect {names:?}", changed.len());

    run_stages(&["format", "tidy"].map(str::to_owned))?;
    if !affected.is_empty() {
        run_stages(&["clippy".to_owned()])?;
        test(&root, &affected)?;
    }
    eprintln!("check: quick passed in {} s", start.elapsed().as_secs());
    Ok(())
}

/// The files of the work tree that differ from `commit`, with both names of a moved one.
fn changed_since(root: &Path, commit: &str) -> Result<Vec<PathBuf>> {
    let git = |arguments: &[&str]| output(Command::new("git").args(arguments).current_dir(root));
    let tracked = git(&[
        "diff",
        "-z",
        "--name-only",
        "--no-renames",
        "--end-of-options",
        commit,
        "--",
    ])?;
    let new = git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok((tracked + &new)
        .split_terminator('\0')
        .map(PathBuf::from)
        .collect())
}

/// Runs the tests of `packages` in their order, as Cargo would.
fn test(root: &Path, packages: &[&Package]) -> Result<()> {
    let format = "--message-format=json-render-diagnostics";
    let mut build = cargo_command(root, &["test", "--workspace", "--no-run", format]);
    let messages = output(build.stderr(Stdio::inherit()))?;
    let messages = messages.lines().map(serde_json::from_str);
    let messages: Vec<Value> = messages.collect::<Result<_, _>>()?;
    for package in packages {
        let folder = root.join(&package.folder);
        let is_own_test =
            |built: &&Value| built["package_id"] == *package.id && built["profile"]["test"] == true;
        for built in messages.iter().filter(is_own_test) {
            let program = built["executable"]
                .as_str()
                .context("a test has no program")?;
            eprintln!("check: {program} of {}", package.name);
            let mut test = Command::new(program);
            test.arg("--quiet").env("CARGO_MANIFEST_DIR", &folder);
            succeed(test.current_dir(&folder))?;
        }
    }
    if packages.iter().any(|package| package.has_doctests) {
        cargo(root, &["test", "--quiet", "--workspace", "--doc"])?;
    }
    Ok(())
}
