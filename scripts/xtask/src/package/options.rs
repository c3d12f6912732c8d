//! The command line of `cargo xtask package`.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Parser;

#[derive(Debug, Parser)]
pub(crate) struct Options {
    /// Package this build of the same commit; by default the profile dist is built.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(super) binary: Option<PathBuf>,
    /// Where the files go; by default target/packages.
    #[arg(long, value_name = "FOLDER")]
    pub(super) out: Option<PathBuf>,
    /// Sign SHA256SUMS with this SSH key.
    #[arg(long, value_name = "KEY", value_parser = existing_file)]
    pub(super) sign: Option<PathBuf>,
    /// The maintainer in the Debian package; by default the last commit's author.
    #[arg(long, value_name = "NAME <ADDRESS>", value_parser = maintainer)]
    pub(super) maintainer: Option<String>,
}

/// The absolute path, which no tool mistakes for an option or looks up in `PATH`.
fn existing_file(text: &str) -> Result<PathBuf> {
    let path = std::path::absolute(text)?;
    ensure!(path.is_file(), "{text} is not a file");
    Ok(path)
}

fn maintainer(text: &str) -> Result<String> {
    let is_valid = text.contains(" <") && text.ends_with('>') && !text.contains(char::is_control);
    ensure!(
        is_valid,
        "--maintainer needs 'NAME <ADDRESS>', not {text:?}"
    );
    Ok(text.to_owned())
}
