//! Runs the README's shell blocks according to their tags.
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
use clap::Subcommand;

use crate::repository;
use blocks::{Block, Tag};

#[derive(Clone, Copy, Subcommand)]
pub(crate) enum Action {
    /// Prints the commands as a script.
    Print,
    /// Runs the commands.
    Walk {
        /// Also those that need other programs or data.
        #[arg(long)]
        extra: bool,
    },
}

pub(crate) fn run(action: Action) -> Result<()> {
    let root = repository::root()?;
    let blocks = read_blocks(&root)?;
    match action {
        Action::Print => {
            for block in &blocks {
                println!(
                    "# README.md line {}: {:?}\n{}",
                    block.line, block.tag, block.text
                );
            }
            Ok(())
        }
        Action::Walk { extra: false } => walk::walk(&root, &blocks, &[Tag::Run]),
        Action::Walk { extra: true } => walk::walk(&root, &blocks, &[Tag::Run, Tag::Extra]),
    }
}

/// The README's one test command.
pub(crate) fn test_command(root: &Path) -> Result<String> {
    let blocks = read_blocks(root)?;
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

fn read_blocks(root: &Path) -> Result<Vec<Block>> {
    let page = std::fs::read_to_string(root.join("README.md")).context("cannot read README.md")?;
    blocks::parse(&page).context("README.md")
}
