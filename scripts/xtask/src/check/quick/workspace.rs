//! The packages of the workspace, and which of them a changed file affects.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::check::cargo_command;
use crate::command::output;
use crate::repository;

/// A change of these affects every package.
const SHARED_FILES: [&str; 5] = [
    "Cargo.toml",
    "Cargo.lock",
    ".cargo",
    "clippy.toml",
    "rust-toolchain.toml",
];

/// The tests of the first run the program of the second, without a dependency.
const RUNS_PROGRAM: (&str, &str) = ("kelp-cluster-tests", "kelp");

pub(super) struct Workspace(Vec<Package>);

#[derive(Default)]
pub(super) struct Package {
    pub(super) id: String,
    pub(super) name: String,
    /// Relative to the root.
    pub(super) folder: PathBuf,
    pub(super) has_doctests: bool,
    dependencies: Vec<String>,
    /// What only its tests use, and so not the packages that depend on it.
    test_dependencies: Vec<String>,
    /// The paths in its code that lead out of a folder, without their leading `../`.
    included: Vec<PathBuf>,
}

impl Workspace {
    pub(super) fn read(root: &Path) -> Result<Self> {
        let arguments = ["metadata", "--no-deps", "--format-version", "1"];
        let metadata: Value = serde_json::from_str(&output(&mut cargo_command(root, &arguments))?)?;
        let packages = items(&metadata["packages"]).map(|json| Package::read(root, json));
        let mut workspace = Self(packages.collect::<Result<_>>()?);
        for file in repository::files(root)? {
            let is_code = file.extension().is_some_and(|extension| extension == "rs");
            if let Some(owner) = workspace.owner_of(&file).filter(|_| is_code) {
                let code = std::fs::read_to_string(root.join(&file))?;
                workspace.0[owner].included.extend(included_in(&code));
            }
        }
        Ok(workspace)
    }

    /// The packages to test after a change of `files`. Those with the files come first.
    pub(super) fn affected_by(&self, files: &[PathBuf]) -> Vec<&Package> {
        if files
            .iter()
            .any(|file| SHARED_FILES.iter().any(|shared| file.starts_with(shared)))
        {
            return self.0.iter().collect();
        }
        let (mut tested, mut rebuilt) = (Vec::new(), Vec::new());
        for (file, owner) in files
            .iter()
            .filter_map(|file| Some((file, self.owner_of(file)?)))
        {
            tested.push(owner);
            let is_within = |name| file.starts_with(self.0[owner].folder.join(name));
            if !["tests", "testdata", "examples"].into_iter().any(is_within) {
                rebuilt.push(owner);
            }
        }
        let mut next = 0;
        while let Some(used) = rebuilt.get(next).map(|at| &self.0[*at].name) {
            for (at, package) in self.0.iter().enumerate() {
                let is_dependent = package.dependencies.contains(used);
                if is_dependent && !rebuilt.contains(&at) {
                    rebuilt.push(at);
                }
                if is_dependent || package.test_dependencies.contains(used) {
                    tested.push(at);
                }
            }
            next += 1;
        }
        let is_read = |path: &PathBuf| files.iter().any(|file| file.starts_with(path));
        tested.extend((0..self.0.len()).filter(|at| self.0[*at].included.iter().any(is_read)));
        let mut seen = std::collections::BTreeSet::new();
        tested.retain(|at| seen.insert(*at));
        tested.into_iter().map(|at| &self.0[at]).collect()
    }

    /// The index of the innermost package that has `file`.
    fn owner_of(&self, file: &Path) -> Option<usize> {
        let owners = (0..self.0.len()).filter(|at| file.starts_with(&self.0[*at].folder));
        owners.max_by_key(|at| self.0[*at].folder.components().count())
    }
}

impl Package {
    fn read(root: &Path, json: &Value) -> Result<Self> {
        let text = |value: &Value| {
            value
                .as_str()
                .map(str::to_owned)
                .context("Cargo sent no text")
        };
        let manifest = PathBuf::from(text(&json["manifest_path"])?);
        let mut package = Self {
            id: text(&json["id"])?,
            name: text(&json["name"])?,
            folder: manifest.with_file_name("").strip_prefix(root)?.to_owned(),
            has_doctests: items(&json["targets"]).any(|target| target["doctest"] == true),
            ..Self::default()
        };
        for dependency in items(&json["dependencies"]) {
            let name = text(&dependency["name"])?;
            if dependency["kind"] == "dev" {
                package.test_dependencies.push(name);
            } else {
                package.dependencies.push(name);
            }
        }
        if package.name == RUNS_PROGRAM.0 {
            package.test_dependencies.push(RUNS_PROGRAM.1.to_owned());
        }
        Ok(package)
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Such as `docs/use/cli.md` for `include_str!("../../docs/use/cli.md")`.
fn included_in(code: &str) -> impl Iterator<Item = PathBuf> {
    let texts = code.split('"').map(|text| text.trim_start_matches('/'));
    let paths = texts.filter_map(|text| text.strip_prefix("../"));
    let paths = paths.map(|path| path.trim_start_matches("../"));
    paths.filter(|path| !path.is_empty()).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn affected(file: &str) -> Vec<String> {
        let package = |name: &str, folder: &str, uses: &str, tests_use: &str| Package {
            name: name.to_owned(),
            folder: folder.into(),
            dependencies: vec![uses.to_owned()],
            test_dependencies: vec![tests_use.to_owned()],
            ..Package::default()
        };
        let mut server = package("server", "node/server", "engine", "kit");
        server.included =
            included_in(r#"read("../../docs/a.md"); read("/../../deploy")"#).collect();
        let workspace = Workspace(vec![
            package("node", "node", "server", ""),
            server,
            package("engine", "engine", "", ""),
            package("kit", "kit", "", ""),
        ]);
        let affected = workspace.affected_by(&[file.into()]);
        affected.iter().map(|own| own.name.clone()).collect()
    }

    #[test]
    fn a_change_affects_its_package_and_then_those_that_are_built_from_it() {
        assert_eq!(affected("engine/src/lib.rs"), ["engine", "server", "node"]);
        assert_eq!(affected("node/server/Cargo.toml"), ["server", "node"]);
        assert_eq!(affected("node/src/main.rs"), ["node"]);
        assert_eq!(affected("kit/src/lib.rs"), ["kit", "server"]);
        assert_eq!(affected("engine/tests/it/main.rs"), ["engine"]);
        assert_eq!(affected("Cargo.lock").len(), 4);
    }

    #[test]
    fn another_file_affects_the_packages_that_read_it() {
        assert_eq!(affected("docs/a.md"), ["server"]);
        assert_eq!(affected("deploy/helm/values.yaml"), ["server"]);
        assert_eq!(affected("docs/b.md"), [""; 0]);
    }
}
