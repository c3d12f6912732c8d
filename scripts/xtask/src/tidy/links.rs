//! Finds broken links in Markdown pages.

use std::path::Path;

use super::rules::{Finding, Severity};

/// A fault for each relative link of `page` whose target does not exist.
///
/// `path` is the page's path relative to `root`. External links are not checked.
pub(super) fn broken(root: &Path, path: &Path, page: &str) -> Vec<Finding> {
    let folder = root.join(path.parent().unwrap_or(Path::new("")));
    let mut findings = Vec::new();
    for (index, line) in page.lines().enumerate() {
        for target in targets(line) {
            let file = target.split('#').next().unwrap_or_default();
            let elsewhere = target.contains("://") || target.starts_with("mailto:");
            if !elsewhere && !file.is_empty() && !folder.join(file).exists() {
                findings.push(Finding {
                    severity: Severity::Fault,
                    line: index + 1,
                    message: format!("link to nothing: {target}"),
                });
            }
        }
    }
    findings
}

/// The target of each `[text](target)`.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    line.split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')').map(|(target, _)| target))
}
