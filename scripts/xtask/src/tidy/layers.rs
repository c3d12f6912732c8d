//! Finds imports that violate the layering of a crate's folders.
//!
//! Tables in ARCHITECTURE.md define the layering, one row per folder under `src`. A folder may
//! import only from the rows above its own. Tests may import anything.
//!
//! A folder with a row can have a table of its own folders. That table must be complete, and they
//! name each other directly: a re-export of their parent would hide the layer.

use std::path::{Path, PathBuf};

use super::paths::{module_of, named_in};
use super::rules::{Finding, fault, is_test};

/// The page that defines the layering.
pub(super) const PAGE: &str = "ARCHITECTURE.md";

/// The folders of all tables, in the order of their rows.
pub(super) struct Layers(Vec<PathBuf>);

impl Layers {
    /// Parses the folders that `page` lists, in order.
    pub(super) fn of(page: &str) -> Self {
        let mut rows: Vec<PathBuf> = Vec::new();
        let cells = page
            .lines()
            .filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        for folder in cells.map(|cell| module_of(Path::new(cell))) {
            if let Some(parent) = folder.parent()
                && (parent.ends_with("src") || rows.iter().any(|row| row == parent))
            {
                rows.push(folder);
            }
        }
        Self(rows)
    }

    /// A fault for each line of the file `path` that names a folder below its own row.
    pub(super) fn broken(&self, path: &Path, text: &str) -> Vec<Finding> {
        let module = module_of(path);
        if is_test(path) || !self.0.iter().any(|row| module.starts_with(row)) {
            return Vec::new();
        }
        let named = named_in(path, text);
        let mut faults = Vec::new();
        for (own, parent) in module.ancestors().zip(module.ancestors().skip(1)) {
            let is_complete =
                self.row(parent).is_some() && self.0.iter().any(|row| row.parent() == Some(parent));
            let unlisted = |folder: &Path| {
                is_complete.then(|| format!("{} has no row in {PAGE}", folder.display()))
            };
            let Some(own_row) = self.row(own) else {
                faults.extend(unlisted(own).map(|message| (1, message)));
                continue;
            };
            faults.extend(named.iter().filter_map(|(line, target)| {
                let folder = parent.join(target.strip_prefix(parent).ok()?.iter().next()?);
                let message = match self.row(&folder) {
                    Some(row) if row <= own_row => return None,
                    Some(_) => format!(
                        "{} is a higher layer than this folder, see {PAGE}",
                        folder.display()
                    ),
                    None => unlisted(&folder)?,
                };
                Some((*line, message))
            }));
        }
        faults.sort();
        faults.dedup();
        faults
            .into_iter()
            .map(|(line, message)| fault(line, message))
            .collect()
    }

    fn row(&self, folder: &Path) -> Option<usize> {
        self.0.iter().position(|row| row == folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLES: &str = "| `a/src/ports` |\n| `a/src/node` |\n\n\
                          | `a/src/ports/low.rs` |\n| `a/src/ports/mid` |\n| `a/src/ports/high` |";

    fn check(file: &str, source: &str, expected: &[usize]) {
        let findings = Layers::of(TABLES).broken(&Path::new("a/src/ports").join(file), source);
        let lines: Vec<_> = findings.iter().map(|finding| finding.line).collect();
        assert_eq!(lines, expected, "{file}: {source}");
    }

    #[test]
    fn a_file_obeys_its_own_table_and_that_of_its_parent() {
        let source = "use crate::ports::low::A;\nuse crate::ports::high::B;\nuse crate::node::C;";
        check("low.rs", source, &[2, 3]);
        check("mid/part.rs", source, &[2, 3]);
        check("high.rs", source, &[3]);
        check("mid/tests.rs", source, &[]);
    }

    #[test]
    fn super_is_resolved_from_the_module_that_names_it() {
        let source = "use super::high::A;\nfn f() { super::super::high::g() }";
        check("mid.rs", source, &[1]);
        check("mid/part.rs", source, &[2]);
        check(
            "mid.rs",
            &format!("mod part {{ {source} }}\n{source}"),
            &[2, 3],
        );
    }

    #[test]
    fn each_member_of_a_grouped_import_is_checked() {
        let source = "use crate::{\nports::{low::{self as l, high},\nhigh::{A, B}},\nnode,\n};";
        check("mid.rs", source, &[3, 4]);
        check("mid.rs", "use super::{low, high as other};", &[1]);
    }

    #[test]
    fn the_table_of_a_folder_is_complete() {
        check("new/part.rs", "", &[1]);
        check("mid.rs", "use super::reexported;\nuse super::*;", &[1, 2]);
        check("mid.rs", "pub(in crate::ports) fn f() {}", &[]);
    }
}
