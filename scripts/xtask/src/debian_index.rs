//! The Debian package index as records that `kelp import` reads: package name, tab, stanza.
//!
//! Input is what `apt-cache dumpavail` prints: stanzas of `Field: value` lines, parted by empty
//! lines. Output is in the order of the names, one line for each, in the same canonical form as
//! `kelp export` writes, so that an export of what was imported is the same file. Of several
//! versions of a package the last one in the input stays.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};

use anyhow::{Context as _, Result, ensure};

/// Converts standard input to standard output, and prints the number of packages on standard error.
pub(crate) fn run() -> Result<()> {
    let mut index = Vec::new();
    let read = io::stdin().read_to_end(&mut index);
    read.context("cannot read standard input")?;
    let records = records(&index)?;
    let written = io::stdout().write_all(records.concat().as_bytes());
    written.context("cannot write")?;
    eprintln!("{} packages", records.len());
    Ok(())
}

/// A line for each package of `index`.
fn records(index: &[u8]) -> Result<Vec<String>> {
    let lines: Vec<_> = index.split(|byte| *byte == b'\n').collect();
    let stanzas = lines.split(|line| line.is_empty());
    let mut records = BTreeMap::new();
    for (stanza, number) in stanzas.filter(|stanza| !stanza.is_empty()).zip(1..) {
        let name = stanza
            .iter()
            .find_map(|line| line.strip_prefix(b"Package: "))
            .filter(|name| !name.is_empty())
            .with_context(|| format!("stanza {number} names no package"))?;
        let text = escape(&stanza.join(&b'\n'));
        records.insert(name, format!("{}\t{text}\n", escape(name)));
    }
    ensure!(!records.is_empty(), "no stanza on standard input");
    Ok(records.into_values().collect())
}

/// Bytes as the tsv format of `kelp import` and `kelp export` writes them.
fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\t' => text.push_str("\\t"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\\' => text.push_str("\\\\"),
                '\0'..'\u{20}' | '\u{7f}' => text.push_str(&hexadecimal(u32::from(letter))),
                other => text.push(other),
            }
        }
        for byte in chunk.invalid() {
            text.push_str(&hexadecimal(u32::from(*byte)));
        }
    }
    text
}

fn hexadecimal(byte: u32) -> String {
    format!("\\x{byte:02x}")
}

#[cfg(test)]
mod tests;
