//! Finds imports that violate the layering of a crate's folders.
//!
//! Tables in ARCHITECTURE.md define the layering, one row per folder under `src`. A folder may
//! import only from the rows above its own. Tests may import anything.

use std::path::Path;

use super::lexer;
use super::rules::{Finding, Severity, is_test};

/// The page that defines the layering.
pub(super) const PAGE: &str = "ARCHITECTURE.md";

/// The folders of all crates, as (`src` path, name).
pub(super) struct Layers(Vec<(String, String)>);

impl Layers {
    /// Parses the folders that `page` lists, in order.
    pub(super) fn of(page: &str) -> Self {
        let folder = |line: &str| {
            let cell = line.strip_prefix("| `")?.split('`').next()?;
            let (source, name) = cell.rsplit_once('/')?;
            let is_source = source.ends_with("/src");
            is_source.then(|| (source.to_owned(), name.to_owned()))
        };
        Self(page.lines().filter_map(folder).collect())
    }

    /// A fault for each line of the file `path` that names a folder below its own row.
    pub(super) fn broken(&self, path: &Path, text: &str) -> Vec<Finding> {
        let mut findings = Vec::new();
        let Some((source, place)) = self.place(path).filter(|_| !is_test(path)) else {
            return findings;
        };
        let later = || {
            self.0[place + 1..]
                .iter()
                .filter(|(other, _)| other == source)
        };
        let later: Vec<_> = later().map(|(_, name)| format!("crate::{name}")).collect();
        let mut is_test_item = false;
        let mut depth = 0;
        for (index, line) in lexer::lines(text).iter().enumerate() {
            is_test_item |= line.code.contains("#[cfg(test)]");
            if is_test_item {
                depth += line.code.matches(['{', '(']).count();
                depth = depth.saturating_sub(line.code.matches(['}', ')']).count());
                is_test_item = depth > 0 || !line.code.trim_end().ends_with([';', '}', ',']);
                continue;
            }
            for folder in &later {
                if names(&line.code, folder) {
                    findings.push(Finding {
                        severity: Severity::Fault,
                        line: index + 1,
                        message: format!("{folder} is a higher layer than this folder, see {PAGE}"),
                    });
                }
            }
        }
        findings
    }

    /// The row of the folder that `path` belongs to, and the `src` above it.
    fn place(&self, path: &Path) -> Option<(&str, usize)> {
        let path = path.to_str()?;
        let mut rows = self.0.iter().enumerate();
        rows.find_map(|(place, (source, name))| {
            let within = path.strip_prefix(source.as_str())?.strip_prefix('/')?;
            let rest = within.strip_prefix(name.as_str())?;
            (rest == ".rs" || rest.starts_with('/')).then_some((source.as_str(), place))
        })
    }
}

/// Whether `code` contains the path `folder`, not just as a prefix of a longer name.
fn names(code: &str, folder: &str) -> bool {
    let mut rests = code.split(folder).skip(1);
    rests.any(|rest| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_'))
}
