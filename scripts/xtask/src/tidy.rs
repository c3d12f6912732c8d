//! Lints every file of the repository for problems that the compiler does not see.
//!
//! It finds left-over marks, ignored tests, machine-specific paths, missing module docs, broken links,
//! imports that violate the layering, code for one operating system outside of `system`, invariants
//! without a check, and crates that `dist` does not optimise.

mod invariants;
mod layers;
mod links;
mod paths;
mod profiles;
mod rules;
mod systems;
#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::repository;
use layers::Layers;
use rules::Finding;

/// Prints all findings below `root`; an error when there is one.
pub(crate) fn check(root: &Path) -> Result<()> {
    let mut fault_count = 0_usize;
    let page = std::fs::read_to_string(root.join(layers::PAGE)).context(layers::PAGE)?;
    let layers = Layers::of(&page);
    let files = repository::files(root)?;
    let checks = invariants::Checks::of(root, &files)?;
    for path in files {
        let bytes = std::fs::read(root.join(&path)).with_context(|| path.display().to_string())?;
        // Skip binary files.
        let Ok(text) = String::from_utf8(bytes) else {
            continue;
        };
        let mut findings = rules::findings(&path, &text);
        findings.extend(layers.broken(&path, &text));
        findings.extend(profiles::left_low(&path, &text));
        findings.extend(systems::misplaced(&path, &text));
        findings.extend(checks.missing(&path, &text));
        if path.extension().is_some_and(|extension| extension == "md") {
            findings.extend(links::broken(root, &path, &text));
        }
        fault_count += findings.len();
        for Finding { line, message } in findings {
            println!("{}:{line}: {message}", path.display());
        }
    }
    ensure!(fault_count == 0, "{fault_count} faults");
    Ok(())
}
