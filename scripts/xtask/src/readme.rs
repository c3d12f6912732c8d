//! Runs the shell blocks of the README and the tutorial according to their tags.
//!
//! The word after `sh` in the info string of a fenced block says what the block is for:
//!
//! | tag | meaning |
//! |---|---|
//! | `serve` | one command that stays in the foreground; it is up when it prints a line `ready` |
//! | `run` | commands for another terminal, while the `serve` command is up; each must succeed |
//! | `extra` | like `run`, but needs programs or data that not every machine has |
//! | `test` | the test command, run by `cargo xtask check` |
//! | `show` | for reading only |
//!
//! A shell block without a tag is an error, so that no command escapes its test. All `run` and
//! `extra` blocks are one script in the order of the page: a variable set in one is seen in the
//! next.

mod blocks;
#[cfg(test)]
mod tests;
mod walk;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::repository;
use blocks::{Block, Tag};

/// Runs the tutorial beside the README's cluster.
pub(crate) fn walk_tutorial(has_extras: bool) -> Result<()> {
    let root = repository::root()?;
    let mut blocks = read_blocks(&root, "README.md")?;
    blocks.extend(read_blocks(&root, "docs/tutorial.md")?);
    let tags: &[Tag] = if has_extras {
        &[Tag::Run, Tag::Extra]
    } else {
        &[Tag::Run]
    };
    walk::walk(&root, &blocks, tags)
}

/// The README's one test command.
pub(crate) fn test_command(root: &Path) -> Result<String> {
    let blocks = read_blocks(root, "README.md")?;
    let mut tests = blocks.into_iter().filter(|block| block.tag == Tag::Test);
    let test = tests
        .next()
        .context("README.md has no block tagged `sh test`")?;
    ensure!(
        tests.next().is_none(),
        "README.md has more than one block tagged `sh test`"
    );
    Ok(test.text)
}

fn read_blocks(root: &Path, page: &'static str) -> Result<Vec<Block>> {
    let text = std::fs::read_to_string(root.join(page)).context(page)?;
    blocks::parse(&text).context(page)
}
