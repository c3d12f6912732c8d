//! The command line of `cargo xtask package`.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};

pub(super) const USAGE: &str = "\
usage: cargo xtask package [OPTIONS]
  --binary FILE      package this build of the same commit [default: build the profile dist]
  --out FOLDER       where the files go [default: target/packages]
  --sign KEY         sign SHA256SUMS with this SSH key
  --maintainer TEXT  'NAME <ADDRESS>' in the Debian package [default: the last commit's author]";

#[derive(Debug, Default)]
pub(super) struct Options {
    pub(super) binary: Option<PathBuf>,
    pub(super) out: Option<PathBuf>,
    pub(super) sign: Option<PathBuf>,
    pub(super) maintainer: Option<String>,
}

impl Options {
    pub(super) fn parse(arguments: &[String]) -> Result<Self> {
        let mut options = Self::default();
        let mut arguments = arguments.iter();
        while let Some(flag) = arguments.next() {
            let value = arguments.next();
            let value = value.with_context(|| format!("{flag} needs a value"));
            match flag.as_str() {
                "--binary" => options.binary = Some(existing_file(value?)?),
                "--out" => options.out = Some(value?.into()),
                "--sign" => options.sign = Some(existing_file(value?)?),
                "--maintainer" => options.maintainer = Some(maintainer(value?)?),
                _ => bail!("unknown option {flag}\n{USAGE}"),
            }
        }
        Ok(options)
    }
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
