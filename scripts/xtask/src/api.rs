//! Compares the public API of two versions of a workspace, from the JSON of rustdoc.
//!
//! Each version becomes a set of [`Fact`]s, and the new one must have all facts of the old one. An
//! addition that breaks users changes a fact: one lists all variants of an exhaustive enum, for
//! example. A type is known by its public path in the old version, so it may move to another module
//! or crate behind a re-export. Hidden items are no promise.
//!
//! The comparison is strict: it also reports a renamed type parameter or a relaxed bound. It does
//! not see the values of constants, or whether the future of an `async fn` is `Send`.

mod crates;
mod facts;
mod signature;
#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Result, ensure};

use crates::Crates;
use facts::Fact;
use signature::Names;

/// Prints what has been removed or changed between the JSON files in two folders.
pub(crate) fn run(old: &Path, new: &Path) -> Result<()> {
    let (fact_count, breaks) = compare(old, new)?;
    for text in &breaks {
        println!("{text}");
    }
    ensure!(breaks.is_empty(), "{} breaking changes", breaks.len());
    println!("all {fact_count} facts of the old API hold");
    Ok(())
}

/// The number of old facts, and a text for each that no longer holds.
fn compare(old: &Path, new: &Path) -> Result<(usize, Vec<String>)> {
    let (old, new) = (Crates::read(old)?, Crates::read(new)?);
    let mut promised = old.exports()?;
    promised.retain(|export| !export.is_hidden);
    let offered = new.exports()?;
    let old_names = Names::choose(&promised);
    let new_names = old_names.carry_over(&offered);
    let mut old_facts = facts::collect(&old, &promised, &old_names);
    old_facts.retain(|_, is_hidden| !*is_hidden);
    let new_facts = facts::collect(&new, &offered, &new_names);

    let describe = |lost: &Fact| {
        let Fact { subject, signature } = lost;
        match new_facts.keys().find(|fact| fact.subject == *subject) {
            Some(now) => format!(
                "changed: {subject}\n  was {signature}\n  now {}",
                now.signature
            ),
            None => format!("removed: {subject}"),
        }
    };
    let lost = old_facts
        .keys()
        .filter(|fact| !new_facts.contains_key(fact));
    Ok((old_facts.len(), lost.map(describe).collect()))
}
