//! Per-file lint rules.

use std::path::Path;

/// Signs of unfinished work, such as a test that does not run.
pub(super) const MARKS: [&str; 5] = ["todo!", "unimplemented!", "dbg!", "FIXME", "#[ignore"];
/// Folders that exist on one machine only. Written in parts, so that this file passes its own rule.
const MACHINE_FOLDERS: [&str; 3] = [
    concat!("/", "work/"),
    concat!("/", "root/"),
    concat!("/", "farm/"),
];

/// A problem at a 1-based line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) line: usize,
    pub(super) message: String,
}

/// All findings in the file `path` that holds `text`.
pub(super) fn findings(path: &Path, text: &str) -> Vec<Finding> {
    let mut findings = machine_paths(text);
    if path.extension().is_some_and(|extension| extension == "rs") {
        // This file lists them.
        if !path.ends_with("tidy/rules.rs") {
            findings.extend(marks(text));
        }
        if !is_test(path) {
            findings.extend(missing_module_doc(text));
        }
    }
    findings.sort_by_key(|finding| finding.line);
    findings
}

/// Tests lie in `tests.rs`, in a folder `tests`, or are integration tests of a crate.
pub(super) fn is_test(path: &Path) -> bool {
    path.file_stem().is_some_and(|stem| stem == "tests")
        || path.components().any(|part| part.as_os_str() == "tests")
}

pub(super) fn fault(line: usize, message: String) -> Finding {
    Finding { line, message }
}

fn machine_paths(text: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (index, line) in text.lines().enumerate() {
        for folder in MACHINE_FOLDERS {
            // Match only at the start of a path.
            let absolute = line.match_indices(folder).any(|(at, _)| {
                let before = line[..at].chars().next_back();
                !before.is_some_and(|found| found.is_alphanumeric() || "._-}/".contains(found))
            });
            if absolute {
                findings.push(fault(index + 1, format!("path of one machine: {folder}")));
            }
        }
    }
    findings
}

fn marks(text: &str) -> impl Iterator<Item = Finding> {
    text.lines().zip(1..).filter_map(|(text, line)| {
        let mark = MARKS.iter().find(|mark| text.contains(**mark))?;
        Some(fault(line, format!("left-over mark {mark}")))
    })
}

fn missing_module_doc(text: &str) -> Option<Finding> {
    let first = text.lines().next().unwrap_or_default();
    (!first.starts_with("//!"))
        .then(|| fault(1, "no module essay (`//!` on the first line)".into()))
}

/// The name of the function whose signature begins on this line of code.
pub(super) fn function_name(code: &str) -> Option<String> {
    let (before, after) = code.split_once("fn ")?;
    let starts_a_word = !before.ends_with(|last: char| last.is_alphanumeric() || last == '_');
    let name: String = after
        .chars()
        .take_while(|found| found.is_alphanumeric() || *found == '_')
        .collect();
    (starts_a_word && !name.is_empty()).then_some(name)
}
