//! Checks `kelp-storage` as another project gets it: docs/adr/0029.
//!
//! The crates are packaged and unpacked. A new project outside the workspace depends on them, so
//! it sees neither the workspace's features nor files that the packages leave out.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::check::{cargo, cargo_command};
use crate::command::output;

/// The engine, and the crates of this repository that it needs.
const PACKAGES: [&str; 3] = ["kelp-storage", "kelp-mapped", "kelp-seams"];

/// The crates in the tree of `kelp-storage`, with itself and with build dependencies.
const CRATES_MAX: usize = 25;

/// Crates that compile, find or bind C code for a build script.
const C_TOOLS: [&str; 6] = ["autotools", "bindgen", "cc", "cmake", "pkg-config", "vcpkg"];

/// The one `-sys` crate that is only Rust: constants and types of the kernel.
const PURE_SYS: &str = "linux-raw-sys";

/// The size of one package. Its sources take half of that; test data would exceed it.
const PACKAGE_BYTES_MAX: u64 = 640 << 10;

pub(crate) fn check(root: &Path) -> Result<()> {
    let target = root.join("target/package-check");
    let target_text = target.to_str().context("the path is not UTF-8")?;
    let mut arguments = vec!["package", "--quiet", "--no-verify", "--allow-dirty"];
    arguments.extend(["--target-dir", target_text]);
    arguments.extend(PACKAGES.iter().flat_map(|name| ["--package", name]));
    cargo(root, &arguments)?;
    let project = target.join("project");
    create_project(root, &target.join("package"), &project)?;
    let arguments = ["tree", "--edges", "normal,build", "--prefix", "none"];
    let tree = output(cargo_command(&project, &arguments).args(["--package", PACKAGES[0]]))?;
    check_tree(&tree)?;
    cargo(&project, &["check", "--quiet", "--target-dir", target_text])
}

/// Unpacks the archives in `packages` into a new project that depends on them.
fn create_project(root: &Path, packages: &Path, project: &Path) -> Result<()> {
    if project.exists() {
        fs::remove_dir_all(project)?;
    }
    fs::create_dir_all(project.join("src"))?;
    let version = env!("CARGO_PKG_VERSION");
    let folders = PACKAGES.map(|name| format!("{name}-{version}"));
    let mut manifest = format!(
        "[package]\nname = \"user\"\nedition = \"2024\"\n\
         [workspace]\nexclude = {folders:?}\n\
         [dependencies]\nkelp-storage = \"{version}\"\n[patch.crates-io]\n"
    );
    for (name, folder) in PACKAGES.iter().zip(&folders) {
        let archive = packages.join(format!("{folder}.crate"));
        let bytes = fs::metadata(&archive)?.len();
        ensure!(
            bytes <= PACKAGE_BYTES_MAX,
            "the package {name} has {bytes} bytes"
        );
        // With the times of the archive, cargo would take changed sources for the old ones.
        output(
            Command::new("tar")
                .arg("-xmzf")
                .arg(&archive)
                .current_dir(project),
        )?;
        writeln!(manifest, "{name}.path = \"{folder}\"")?;
    }
    fs::write(project.join("Cargo.toml"), manifest)?;
    fs::write(
        project.join("src/lib.rs"),
        "pub use kelp_storage::Database;\n",
    )?;
    // The locked versions, so that a new release of a dependency does not fail an old commit.
    fs::copy(root.join("Cargo.lock"), project.join("Cargo.lock"))?;
    Ok(())
}

/// Checks the output of `cargo tree --prefix none`. Two versions of a crate count as two.
fn check_tree(tree: &str) -> Result<()> {
    let crates: BTreeSet<_> = tree
        .lines()
        .filter_map(|line| line.split(" (").next()?.split_once(' '))
        .collect();
    let names: Vec<_> = crates.iter().map(|(name, _)| *name).collect();
    ensure!(
        names.contains(&PACKAGES[0]),
        "cargo printed no tree: {tree}"
    );
    for name in &names {
        let is_c = C_TOOLS.contains(name) || (name.ends_with("-sys") && *name != PURE_SYS);
        ensure!(!is_c, "kelp-storage must build without C, but needs {name}");
    }
    let count = names.len();
    ensure!(
        count <= CRATES_MAX,
        "kelp-storage has {count} crates, at most {CRATES_MAX} are allowed: {names:?}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The engine, `count` versions of another crate, each listed twice, and `more`.
    fn check_with(count: usize, more: &str) -> Result<()> {
        let mut tree = format!("kelp-storage v0.1.0 (storage)\n{more}\n");
        for minor in 0..count {
            writeln!(tree, "other v0.{minor}.0\nother v0.{minor}.0 (*)")?;
        }
        check_tree(&tree)
    }

    #[test]
    fn the_tree_has_at_most_25_crates() {
        check_with(24, "").unwrap();
        check_with(25, "").unwrap_err();
        check_tree("").unwrap_err();
    }

    #[test]
    fn the_tree_has_no_c() {
        check_with(0, "linux-raw-sys v0.12.1").unwrap();
        check_with(0, "cc v1.2.0").unwrap_err();
        check_with(0, "lz4-sys v1.11.0").unwrap_err();
    }
}
