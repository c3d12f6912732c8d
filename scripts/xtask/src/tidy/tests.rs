use std::path::Path;

use super::layers::Layers;
use super::links;
use super::rules::{MARKS, findings};

/// Asserts which findings `source` at `path` has, as `line: message`.
fn check(path: &str, source: &str, expected: &[&str]) {
    let found: Vec<String> = findings(Path::new(path), source)
        .iter()
        .map(|finding| format!("{}: {}", finding.line, finding.message))
        .collect();
    assert_eq!(found, expected, "{source}");
}

#[test]
fn left_over_marks_are_faults_also_in_tests() {
    for mark in MARKS {
        let fault = format!("2: left-over mark {mark}");
        check("src/tests.rs", &format!("\n{mark}\n"), &[&fault]);
    }
}

#[test]
fn missing_module_doc_is_a_fault_except_in_tests() {
    check(
        "src/a.rs",
        "fn f() {}\n",
        &["1: no module essay (`//!` on the first line)"],
    );
    check("src/a/tests.rs", "fn f() {}\n", &[]);
}

#[test]
fn path_of_one_machine_is_a_fault_in_any_text() {
    let path = concat!("/", "work/main");
    let fault = concat!("1: path of one machine: /", "work/");
    check("docs/a.md", &format!("see {path}\n"), &[fault]);
    check("docs/a.md", &format!("see home{path}\n"), &[]);
}

#[test]
fn link_to_a_file_that_is_not_there_is_a_fault() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = "[a](Cargo.toml) [b](../none.md#x)\n[c](https://example.org) [d](#below)\n# Below";
    let findings = links::broken(root, Path::new("README.md"), page);
    assert_eq!(findings.len(), 1);
    assert_eq!(findings[0].message, "link to nothing: ../none.md#x");
}

#[test]
fn link_to_a_heading_that_is_not_there_is_a_fault() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = "## Version 8: `a_b`\n```sh\n# comment\n```\n# Last\n\
                [a](#version-8-a_b) [b](#comment) [c](#last) [d](README.md#kelp) [e](README.md#none)";
    let findings = links::broken(&root, Path::new("a.md"), page);
    let messages: Vec<_> = findings.iter().map(|found| &found.message).collect();
    assert_eq!(
        messages,
        [
            "link to nothing: #comment",
            "link to nothing: README.md#none"
        ]
    );
}

#[test]
fn a_folder_imports_only_from_those_above_it() {
    let page =
        "| Folder | Job |\n|---|---|\n| `a/src/low` | |\n| `a/src/high` | |\n| `b/src/other` | |\n";
    let layers = Layers::of(page);
    let lines = |path: &str, source: &str| -> Vec<usize> {
        let findings = layers.broken(Path::new(path), source);
        findings.iter().map(|finding| finding.line).collect()
    };
    let source = "use crate::low::x;\nuse crate::high::y;\nuse crate::higher::z; // crate::high\nuse crate::other::w;\n";
    assert_eq!(lines("a/src/low.rs", source), [2]);
    assert_eq!(lines("a/src/low/part.rs", source), [2]);
    assert_eq!(lines("a/src/high/part.rs", source), [0; 0]);
    assert_eq!(lines("a/src/lower.rs", source), [0; 0]);
    assert_eq!(lines("a/src/low/tests.rs", source), [0; 0]);
    let tested = "fn f() {}\n#[cfg(test)]\nmod tests { use crate::high::y; }\n";
    assert_eq!(lines("a/src/low.rs", tested), [0; 0]);
    let declared = "#[cfg(test)]\nmod tests;\nuse crate::high::y;\n";
    assert_eq!(lines("a/src/low.rs", declared), [3]);
}

#[test]
fn a_quoted_source_path_must_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = "`xtask/src/main.rs`\n`xtask/src/gone.rs`";
    let findings = links::broken(&root, Path::new("a.md"), page);
    assert_eq!(
        findings.iter().map(|found| found.line).collect::<Vec<_>>(),
        [2]
    );
}
