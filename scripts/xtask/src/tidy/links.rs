//! Finds broken links in Markdown pages.

use std::path::Path;

use super::rules::Finding;

/// A fault for each relative link of `page` whose file or heading does not exist, and for each
/// quoted source path that does not.
///
/// `path` is the page's path relative to `root`. External links are not checked.
pub(super) fn broken(root: &Path, path: &Path, page: &str) -> Vec<Finding> {
    let folder = root.join(path.parent().unwrap_or(Path::new("")));
    let mut findings = Vec::new();
    for (index, line) in page.lines().enumerate() {
        let links = targets(line).filter(|target| {
            let elsewhere = target.contains("://") || target.starts_with("mailto:");
            !elsewhere && !exists(&folder, page, target)
        });
        let quoted = line.split('`').skip(1).step_by(2);
        let sources = quoted.filter(|text| {
            text.contains("/src/") && !text.contains([' ', '*']) && !root.join(text).exists()
        });
        findings.extend(links.chain(sources).map(|target| Finding {
            line: index + 1,
            message: format!("link to nothing: {target}"),
        }));
    }
    findings
}

/// Whether a link of `page`, which lies in `folder`, leads somewhere.
fn exists(folder: &Path, page: &str, target: &str) -> bool {
    match target.split_once('#') {
        None => folder.join(target).exists(),
        Some(("", anchor)) => has_heading(page, anchor),
        Some((file, anchor)) => std::fs::read_to_string(folder.join(file))
            .is_ok_and(|linked| has_heading(&linked, anchor)),
    }
}

/// Whether a heading has this anchor: its text in lower case, with dashes for spaces, and without
/// other punctuation.
fn has_heading(page: &str, anchor: &str) -> bool {
    // Every second piece is a code block, where `#` begins a comment.
    let prose = page.split("\n```").step_by(2).flat_map(str::lines);
    let mut headings = prose.filter_map(|line| line.strip_prefix('#'));
    headings.any(|heading| {
        let text = heading.trim_start_matches('#').trim().to_lowercase();
        let text = text.replace(' ', "-");
        let is_kept = |letter: &char| letter.is_alphanumeric() || "-_".contains(*letter);
        text.chars().filter(is_kept).eq(anchor.chars())
    })
}

/// The target of each `[text](target)`.
fn targets(line: &str) -> impl Iterator<Item = &str> {
    line.split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')').map(|(target, _)| target))
}
