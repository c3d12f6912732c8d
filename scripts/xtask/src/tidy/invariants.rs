//! Checks that each invariant that the server or Raft states ends with the name of its check.
//!
//! A statement is a comment from the word `Invariant` to the end of its paragraph, or each bullet
//! of that. It ends with one or more of these sentences:
//!
//! ```text
//! Asserted in `function`.  Test: `test_name`.  Transcript: `file_stem`.
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::rules::{Finding, function_name, is_test};

/// The source to which the rule applies.
const FOLDERS: [&str; 4] = [
    "node/admin/src",
    "node/server/src",
    "raft/src",
    "raft/state/src",
];

const TRANSCRIPTS: &str = "node/server/testdata/redis_port";

/// What stays on in an optimised build, such as the simulator.
const ASSERTIONS: [&str; 4] = [" assert!(", " assert_eq!(", " assert_ne!(", ".expect("];

const NO_CHECK: &str = "an invariant must end with \"Asserted in `function`.\", \"Test: `name`.\" or \"Transcript: `file_stem`.\"";

/// Everything that a statement may name.
#[derive(Default)]
pub(super) struct Checks {
    tests: BTreeSet<String>,
    transcripts: BTreeSet<String>,
    /// The functions of [`FOLDERS`], without those of tests.
    functions: Vec<Function>,
}

struct Function {
    path: PathBuf,
    name: String,
    has_assertion: bool,
}

impl Checks {
    /// Reads the `files` below `root`.
    pub(super) fn of(root: &Path, files: &[PathBuf]) -> Result<Self> {
        let mut checks = Self::default();
        for path in files {
            if path.extension().is_some_and(|it| it == "rs") {
                let text = std::fs::read_to_string(root.join(path));
                checks.add_source(path, &text.with_context(|| path.display().to_string())?);
            } else if path.starts_with(TRANSCRIPTS) {
                let stem = path.file_stem().unwrap_or_default();
                checks.transcripts.insert(stem.display().to_string());
            }
        }
        Ok(checks)
    }

    /// A fault for each statement in `text` that names no check, or one that does not exist.
    pub(super) fn missing(&self, path: &Path, text: &str) -> Vec<Finding> {
        if !is_covered(path) {
            return Vec::new();
        }
        let faults = statements(text)
            .into_iter()
            .filter_map(|(line, statement)| {
                Some(Finding {
                    line,
                    message: self.fault_of(path, &statement)?,
                })
            });
        faults.collect()
    }

    fn add_source(&mut self, path: &Path, text: &str) {
        let mut is_marked = false;
        for line in text.lines().map(str::trim_start) {
            is_marked |= line.starts_with("#[test]") || line.starts_with("#[tokio::test");
            if is_marked && let Some(name) = function_name(line) {
                self.tests.insert(name);
                is_marked = false;
            }
        }
        if !is_covered(path) {
            return;
        }
        let product = text.split("\nmod tests {").next().unwrap_or(text);
        let mut functions = Vec::new();
        for line in product.lines() {
            let code = line.split("//").next().unwrap_or(line);
            functions.extend(function_name(code).map(|name| Function {
                path: path.to_owned(),
                name,
                has_assertion: false,
            }));
            // A line without indentation is not in a body.
            if let Some(function) = functions.last_mut().filter(|_| code.starts_with(' ')) {
                function.has_assertion |= ASSERTIONS.iter().any(|it| code.contains(it));
            }
        }
        self.functions.append(&mut functions);
    }

    fn fault_of(&self, path: &Path, statement: &str) -> Option<String> {
        let mut ends_with_check = false;
        let pieces: Vec<&str> = statement.split('`').collect();
        for piece in pieces.windows(3).step_by(2) {
            let (before, name, after) = (piece[0], piece[1], piece[2]);
            let (exists, kind) = if before.ends_with("Asserted in ") {
                (self.asserts(path, name), "function with an assertion")
            } else if before.ends_with("Test: ") {
                (self.tests.contains(name), "test")
            } else if before.ends_with("Transcript: ") {
                (self.transcripts.contains(name), "transcript")
            } else {
                continue;
            };
            if !exists {
                return Some(format!("`{name}` is no {kind}"));
            }
            ends_with_check = after == ".";
        }
        (!ends_with_check).then(|| NO_CHECK.to_owned())
    }

    /// A function of the file itself hides those of its name in other files.
    fn asserts(&self, path: &Path, name: &str) -> bool {
        let mut named = self.functions.iter().filter(|it| it.name == name);
        let is_local = named.clone().any(|it| it.path == path);
        named.any(|it| it.has_assertion && (!is_local || it.path == path))
    }
}

fn is_covered(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "rs")
        && !is_test(path)
        && FOLDERS.iter().any(|folder| path.starts_with(folder))
}

/// Each statement as one line, with the number of its first line.
fn statements(text: &str) -> Vec<(usize, String)> {
    let mut found: Vec<(usize, String)> = Vec::new();
    let mut is_open = false;
    for (line, number) in text.lines().zip(1..) {
        let Some(comment) = line.trim_start().strip_prefix("//") else {
            is_open = false;
            continue;
        };
        let comment = comment.trim_start_matches(['/', '!']).trim();
        let mut words = comment.split([' ', ':', ',']);
        if words.any(|word| matches!(word, "Invariant" | "Invariants")) {
            is_open = true;
            found.push((number, comment.to_owned()));
        } else if is_open && let Some((_, last)) = found.last_mut() {
            let is_heading = !last.starts_with("- ") && last.ends_with(':');
            if comment.is_empty() {
                is_open = is_heading;
            } else if comment.starts_with("- ") {
                found.pop_if(|_| is_heading);
                found.push((number, comment.to_owned()));
            } else {
                last.extend([" ", comment]);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "fn checked() {\n    assert!(a);\n}\n\
        fn debug() {\n    debug_assert!(a); // assert!(a)\n}\nconst _: () = assert!(A);\n\
        mod tests {\n    #[test]\n    fn holds() {\n        assert!(a);\n    }\n    fn helper() {}\n}";

    fn faults(path: &str, comment: &str) -> Vec<(usize, String)> {
        let transcript = Path::new(TRANSCRIPTS).join("watch.txt");
        let mut checks = Checks::of(Path::new(""), &[transcript]).unwrap();
        checks.add_source(Path::new(path), SOURCE);
        let other = "fn debug() {\n    assert!(a);\n}\nfn far() {\n    a.expect(\"why\");\n}";
        checks.add_source(Path::new("raft/src/other.rs"), other);
        let findings = checks.missing(Path::new(path), comment).into_iter();
        findings.map(|it| (it.line, it.message)).collect()
    }

    #[test]
    fn a_statement_ends_with_checks_that_exist() {
        for (end, expected) in [
            ("Asserted in `checked`. Asserted in `far`.", None),
            ("Transcript: `watch`. Test:\n/// `holds`.", None),
            ("", Some(NO_CHECK)),
            ("Test: `holds`. And `b`.", Some(NO_CHECK)),
            (
                "Test: `helper`. Test: `holds`.",
                Some("`helper` is no test"),
            ),
            ("Transcript: `holds`.", Some("`holds` is no transcript")),
            (
                "Asserted in `debug`.",
                Some("`debug` is no function with an assertion"),
            ),
            (
                "Asserted in `holds`.",
                Some("`holds` is no function with an assertion"),
            ),
        ] {
            let found = faults(
                "raft/src/a.rs",
                &format!("/// A type. Invariant: `a` is set. {end}"),
            );
            assert_eq!(found.first().map(|(_, text)| &text[..]), expected, "{end}");
        }
    }

    #[test]
    fn each_bullet_of_the_server_and_of_raft_is_a_statement() {
        let list = "//! Invariants, while open:\n//!\n//! - One.\n//! - Two.\n//!   Test: `holds`.\n\
                    //! - Three.\n//!\n//! - Another list.";
        assert_eq!(
            faults("node/server/src/a.rs", list),
            [3, 6].map(|line| (line, NO_CHECK.to_owned()))
        );
        assert_eq!(faults("storage/src/a.rs", list), []);
    }
}
