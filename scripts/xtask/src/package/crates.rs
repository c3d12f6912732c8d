//! The crates that the program is compiled from.
//!
//! `cargo tree` selects them, because `cargo metadata` also counts the features that only tests
//! and other members of the workspace turn on.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::check::cargo_command;
use crate::command::output;

const TARGET: &str = "x86_64-unknown-linux-gnu";

pub(super) struct Workspace {
    /// Cargo's target folder.
    pub(super) target: PathBuf,
    /// `kelp` and all that it depends on, with procedural macros, sorted.
    pub(super) crates: Vec<Crate>,
}

pub(super) struct Crate {
    /// `NAME@VERSION`.
    pub(super) id: String,
    /// An SPDX expression.
    pub(super) license: String,
    pub(super) authors: Vec<String>,
    pub(super) folder: PathBuf,
    /// The SHA-256 of its archive in the registry; `None` for the crates of this repository.
    pub(super) checksum: Option<String>,
    /// The ids of its direct dependencies.
    pub(super) dependencies: BTreeSet<String>,
}

impl Workspace {
    pub(super) fn read(root: &Path) -> Result<Self> {
        let mut tree = cargo_command(root, &["tree", "--locked", "--package", "kelp"]);
        tree.args(["--edges", "normal", "--prefix", "depth", "--color", "never"]);
        let graph = graph(&output(tree.args(["--target", TARGET]))?)?;
        let mut metadata = cargo_command(root, &["metadata", "--locked", "--format-version", "1"]);
        let metadata = output(metadata.args(["--filter-platform", TARGET]))?;
        let metadata: Value = serde_json::from_str(&metadata)?;
        let packages = metadata["packages"].as_array().context("no packages")?;
        let lock = fs::read_to_string(root.join("Cargo.lock"))?;
        let mut crates = Vec::new();
        for (id, dependencies) in graph {
            let (name, version) = id.split_once('@').expect("an id has a version");
            let package = packages
                .iter()
                .find(|package| package["name"] == name && package["version"] == version)
                .with_context(|| format!("cargo metadata lacks {id}"))?;
            let text = |field: &str| {
                let text = package[field].as_str();
                text.with_context(|| format!("{id} has no {field}"))
            };
            let checksum = checksum(&lock, name, version);
            ensure!(
                checksum.is_some() || package["source"].is_null(),
                "Cargo.lock has no checksum of {id}"
            );
            crates.push(Crate {
                license: spdx(text("license")?),
                authors: serde_json::from_value(package["authors"].clone())?,
                folder: Path::new(text("manifest_path")?).with_file_name(""),
                checksum,
                dependencies,
                id,
            });
        }
        let target = metadata["target_directory"].as_str();
        Ok(Self {
            target: target.context("no target folder")?.into(),
            crates,
        })
    }
}

/// The direct dependencies of each crate in the output of `cargo tree --prefix depth`.
pub(super) fn graph(tree: &str) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut graph = BTreeMap::<String, BTreeSet<String>>::new();
    let mut ancestors: Vec<String> = Vec::new();
    for line in tree.lines() {
        let parse = || {
            let (depth, rest) = line.split_at(line.find(|letter: char| !letter.is_ascii_digit())?);
            let (name, rest) = rest.split_once(" v")?;
            let depth = depth.parse().ok().filter(|at| *at <= ancestors.len())?;
            Some((depth, format!("{name}@{}", rest.split(' ').next()?)))
        };
        let (depth, id) = parse().with_context(|| format!("cargo tree printed {line:?}"))?;
        ancestors.truncate(depth);
        if let Some(parent) = ancestors.last() {
            graph.entry(parent.clone()).or_default().insert(id.clone());
        }
        graph.entry(id.clone()).or_default();
        ancestors.push(id);
    }
    Ok(graph)
}

/// The checksum of a crate in the text of `Cargo.lock`.
pub(super) fn checksum(lock: &str, name: &str, version: &str) -> Option<String> {
    let (_, rest) = lock.split_once(&format!("\nname = \"{name}\"\nversion = \"{version}\"\n"))?;
    let mut entry = rest.lines().take_while(|line| !line.is_empty());
    let quoted = entry.find_map(|line| line.strip_prefix("checksum = "))?;
    Some(quoted.trim_matches('"').to_owned())
}

/// Older crates write `MIT/Apache-2.0` for `MIT OR Apache-2.0`.
pub(super) fn spdx(license: &str) -> String {
    let choices: Vec<_> = license.split('/').map(str::trim).collect();
    choices.join(" OR ")
}
