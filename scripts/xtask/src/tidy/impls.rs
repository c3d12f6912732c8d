//! Finds the types of the ports whose `impl` blocks are spread over many files.
//!
//! Each such file can change every field, so the type hides nothing. A type is known by the module
//! that defines it, through imports and aliases. Blocks for traits count; those of tests do not.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::paths::{Paths, module_of};
use super::rules::{Finding, fault};

/// The module to which the rule applies.
const FOLDER: &str = "node/server/src/ports";

/// The file of the type and two more, which a reader can still follow.
const FILE_COUNT_MAX: usize = 3;

/// Far more than any chain of re-exports. It ends a cycle.
const ALIAS_COUNT_MAX: usize = 16;

/// For each type, the files that implement it and the line of their first block.
pub(super) struct Impls(BTreeMap<PathBuf, BTreeMap<PathBuf, usize>>);

impl Impls {
    /// Reads the `files` below `root`.
    pub(super) fn of(root: &Path, files: &[PathBuf]) -> Result<Self> {
        let mut sources = Vec::new();
        for file in files {
            if module_of(file).starts_with(FOLDER) && file.extension().is_some_and(|it| it == "rs")
            {
                let text = std::fs::read_to_string(root.join(file));
                let text = text.with_context(|| file.display().to_string())?;
                sources.push((file.clone(), Paths::of(file, &text)));
            }
        }
        Ok(Self::of_sources(&sources))
    }

    /// A fault for each type of the file `path` that too many files implement.
    pub(super) fn scattered(&self, path: &Path) -> Vec<Finding> {
        let faults = self.0.iter().filter_map(|(name, files)| {
            let (name, count) = (name.file_name()?.display(), files.len());
            let line = files.get(path).filter(|_| count > FILE_COUNT_MAX)?;
            let message = format!("{name} has impl blocks in {count} files, over {FILE_COUNT_MAX}");
            Some(fault(*line, message))
        });
        faults.collect()
    }

    fn of_sources(sources: &[(PathBuf, Paths)]) -> Self {
        let aliases = sources.iter().flat_map(|(_, paths)| &paths.aliases);
        // After `use take::take`, a path through `take` still means the module.
        let aliases = aliases.filter(|(name, target)| !target.starts_with(name));
        let aliases = aliases.cloned().collect();
        let mut types = Self(BTreeMap::new());
        for (file, paths) in sources {
            for (line, path) in &paths.implemented {
                let files = types.0.entry(definition(path, &aliases)).or_default();
                files.entry(file.clone()).or_insert(*line);
            }
        }
        types
    }
}

fn definition(path: &Path, aliases: &BTreeMap<PathBuf, PathBuf>) -> PathBuf {
    let names = std::iter::successors(Some(path.to_owned()), |path| {
        let mut starts = path.ancestors();
        starts.find_map(|start| Some(aliases.get(start)?.join(path.strip_prefix(start).ok()?)))
    });
    names
        .take(ALIAS_COUNT_MAX)
        .last()
        .expect("the first name is given")
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE_FILES: [(&str, &str); 3] = [
        (
            "a/session.rs",
            "struct Session; impl Session {} impl Drop for Session {}",
        ),
        ("a/session/part.rs", "use super::Session; impl Session {}"),
        ("a.rs", "pub use session::Session; impl Session {}"),
    ];

    /// The messages for all files, with one more file.
    fn faults(file: &str, source: &str) -> Vec<String> {
        let mut sources = Vec::new();
        for (file, source) in THREE_FILES.into_iter().chain([(file, source)]) {
            let file = Path::new(FOLDER).join(file);
            sources.push((file.clone(), Paths::of(&file, source)));
        }
        let impls = Impls::of_sources(&sources);
        let findings = sources.iter().flat_map(|(file, _)| impls.scattered(file));
        findings.map(|finding| finding.message).collect()
    }

    #[test]
    fn a_fourth_file_is_a_fault_however_it_names_the_type() {
        for source in [
            "impl crate::ports::a::session::Session {}",
            "use super::a::{Other, Session as Own}; fn f() {} impl Own {}",
            "use super::a; #[a] impl<F: Fn() -> u8> From<F>\nfor a::Session<F> where F: Copy {}",
            "type Own<T = u8> = super::a::Session<T>; mod inner {} impl Own {}",
            "mod inner { impl super::super::a::Session {} }",
        ] {
            let expected = ["Session has impl blocks in 4 files, over 3"; 4];
            assert_eq!(faults("b.rs", source), expected, "{source}");
        }
    }

    #[test]
    fn other_types_and_tests_do_not_count() {
        for (file, source) in [
            ("b/session.rs", "struct Session; impl Session {}"),
            ("a/other.rs", "struct Session; impl Session {}"),
            ("a/other.rs", "impl From<super::Session> for Other {}"),
            ("a/other.rs", "fn f(_: impl Copy) -> super::Session {}"),
            ("a/other.rs", "#[cfg(test)]\nimpl super::Session {}"),
            ("a/tests.rs", "impl super::Session {}"),
        ] {
            assert_eq!(faults(file, source), [""; 0], "{source}");
        }
    }
}
