//! Finds broken links in Markdown pages.

use std::path::Path;

use super::rules::{Finding, Severity};

/// A fault for each relative link of `page`, and each quoted source path, that does not exist.
///
/// `path` is the page's path relative to `root`. External links are not checked.
pub(super) fn broken(root: &Path, path: &Path, page: &str) -> Vec<Finding> {
    let folder = root.join(path.parent().unwrap_or(Path::new("")));
    let mut findings = Vec::new();
    for (index, line) in page.lines().enumerate() {
        let links = targets(line).filter(|target| {
            let file = target.split('#').next().unwrap_or_default();
            let elsewhere = target.contains("://") || target.starts_with("mailto:");
            !elsewhere && !file.is_empty() && !folder.join(file).exists()
        });
        let quoted = line.split('`').skip(1).step_by(2);
        let sources = quoted.filter(|text| {
            text.contains("/src/") && !text.contains([' ', '*']) && !root.join(text).exists()
        });
        findings.extend(links.chain(sources).map(|target| Finding {
            severity: Severity::Fault,
            line: index + 1,
            message: format!("link to nothing: {target}"),
        }));
    }
    findings
}

/// The target of each `[text](target)`.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    line.split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')').map(|(target, _)| target))
}
