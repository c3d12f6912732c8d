//! The licence texts of all crates in the program, also of the C code that they contain.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::crates::Crate;
use super::tree;

/// How the names of licence files begin, in upper case.
const NAMES: [&str; 6] = [
    "LICENSE",
    "LICENCE",
    "UNLICENSE",
    "COPYING",
    "COPYRIGHT",
    "NOTICE",
];

const HEADING: &str = "\
Kelp is compiled with the Rust standard library (MIT OR Apache-2.0, copyright The Rust Project
Contributors) and with the following crates. Their licence texts follow the list.

";

/// The list of the third-party `crates`, then each distinct text with the files that have it.
pub(super) fn collect(root: &Path, crates: &[Crate]) -> Result<String> {
    let mut page = HEADING.to_owned();
    let mut texts = BTreeMap::<String, Vec<String>>::new();
    for found in crates.iter().filter(|found| found.checksum.is_some()) {
        writeln!(page, "{}: {}", found.id, found.license)?;
        for author in &found.authors {
            writeln!(page, "    {author}")?;
        }
        let mut files = tree::files(&found.folder)?;
        files.retain(|file| is_license(file));
        if files.is_empty() {
            // This licence has one text for all. The others name their copyright holder.
            ensure!(
                allows_apache(&found.license),
                "{} has no licence file, and {} needs one",
                found.id,
                found.license
            );
            let text = fs::read_to_string(root.join("LICENSE-APACHE"))?;
            let source = format!("{}: has no licence file; used under Apache-2.0", found.id);
            texts.entry(text).or_default().push(source);
        }
        for file in files {
            let text = String::from_utf8_lossy(&fs::read(found.folder.join(&file))?).into_owned();
            let source = format!("{}: {}", found.id, file.display());
            texts.entry(text).or_default().push(source);
        }
    }
    let mut texts: Vec<_> = texts.into_iter().collect();
    texts.sort_by(|(_, left), (_, right)| left.cmp(right));
    let rule = "=".repeat(80);
    for (text, sources) in texts {
        writeln!(page, "\n{rule}\n{}\n{rule}\n\n{text}", sources.join("\n"))?;
    }
    Ok(page)
}

/// Whether the file, or a folder above it, is named like a licence.
pub(super) fn is_license(file: &Path) -> bool {
    let is_code = file.extension().is_some_and(|extension| extension == "rs");
    let mut parts = file
        .iter()
        .map(|part| part.to_string_lossy().to_uppercase());
    !is_code && parts.any(|part| NAMES.iter().any(|name| part.starts_with(name)))
}

pub(super) fn allows_apache(license: &str) -> bool {
    !license.contains(" AND ") && license.split(" OR ").any(|choice| choice == "Apache-2.0")
}
