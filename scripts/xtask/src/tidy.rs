//! Lints every file of the repository for problems that the compiler does not see.
//!
//! Faults fail the check: left-over markers, ignored tests, machine-specific paths, missing module
//! docs, banned words, broken links, imports that violate the layering, code for one operating system
//! outside of `system`, types of the ports that are spread over many files, invariants without a check,
//! and crates that `dist` does not optimise. Remarks are only printed: files, functions and lines over
//! the style's size limits, which are guidelines.

mod impls;
mod invariants;
mod layers;
mod lexer;
mod links;
mod paths;
mod profiles;
mod rules;
mod systems;
#[cfg(test)]
mod tests;
mod words;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::repository;
use layers::Layers;
use rules::Severity;

/// Prints all findings below `root`; an error when there is a fault among them.
pub(crate) fn check(root: &Path) -> Result<()> {
    let mut fault_count = 0_usize;
    let page = std::fs::read_to_string(root.join(layers::PAGE)).context(layers::PAGE)?;
    let layers = Layers::of(&page);
    let files = repository::files(root)?;
    let checks = invariants::Checks::of(root, &files)?;
    let impls = impls::Impls::of(root, &files)?;
    for path in files {
        let bytes = std::fs::read(root.join(&path)).with_context(|| path.display().to_string())?;
        // Skip binary files.
        let Ok(text) = String::from_utf8(bytes) else {
            continue;
        };
        let mut findings = rules::findings(&path, &text);
        findings.extend(layers.broken(&path, &text));
        findings.extend(impls.scattered(&path));
        findings.extend(words::banned(&path, &text));
        findings.extend(profiles::left_low(&path, &text));
        findings.extend(systems::misplaced(&path, &text));
        findings.extend(checks.missing(&path, &text));
        if path.extension().is_some_and(|extension| extension == "md") {
            findings.extend(links::broken(root, &path, &text));
        }
        for finding in findings {
            let kind = match finding.severity {
                Severity::Fault => "fault",
                Severity::Remark => "remark",
            };
            println!(
                "{}:{}: {kind}: {}",
                path.display(),
                finding.line,
                finding.message
            );
            fault_count += usize::from(finding.severity == Severity::Fault);
        }
    }
    ensure!(fault_count == 0, "{fault_count} faults");
    Ok(())
}
