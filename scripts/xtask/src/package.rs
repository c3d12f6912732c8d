//! Builds the files of a release: docs/operations/install.md and docs/adr/0031.
//!
//! The archive and the Debian package hold the same [`contents`] under different prefixes. The
//! same program, commit and tools give the same bytes: no file records the user, umask or time.

mod contents;
mod crates;
mod debian;
mod image;
mod licenses;
mod options;
mod program;
mod sbom;
mod tree;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::check::cargo;
use crate::command::output;
use crate::repository;
use crates::Workspace;
pub(crate) use options::Options;
use program::Program;
use tree::Tree;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const LICENSE: &str = env!("CARGO_PKG_LICENSE");
const SUMS: &str = "SHA256SUMS";
const SIGNATURE: &str = "SHA256SUMS.sig";

/// What all packages are made from.
struct Release {
    /// The root of the repository.
    root: PathBuf,
    /// The folder of the finished files.
    out: PathBuf,
    /// A folder for intermediate files, removed at the end.
    staging: PathBuf,
    /// The time of every file, in Unix seconds.
    time_seconds: u64,
    program: Program,
    /// The licence texts of all crates.
    licenses: String,
}

pub(crate) fn run(options: Options) -> Result<()> {
    // All that can fail quickly comes before the build.
    check_tools(&options)?;
    let root = repository::root()?;
    let time_seconds = source_time(&root)?;
    let maintainer = match &options.maintainer {
        Some(maintainer) => maintainer.clone(),
        None => last_commit(&root, "%an <%ae>").context("without git, give --maintainer")?,
    };
    let workspace = Workspace::read(&root)?;
    let licenses = licenses::collect(&root, &workspace.crates)?;
    let binary = if let Some(binary) = options.binary {
        binary
    } else {
        cargo(&root, &["build", "--locked", "--profile", "dist"])?;
        workspace.target.join("dist/kelp")
    };

    let out = options.out.unwrap_or(workspace.target.join("packages"));
    let out = std::path::absolute(out)?;
    let staging = out.join(".kelp-staging");
    if staging.exists() {
        fs::remove_dir_all(&staging)?;
    }
    fs::create_dir_all(&staging).with_context(|| format!("cannot write to {}", out.display()))?;
    // They describe the files of an earlier run.
    for stale in [SUMS, SIGNATURE].map(|name| out.join(name)) {
        if stale.exists() {
            fs::remove_file(stale)?;
        }
    }
    let symbols = format!("kelp-{VERSION}-x86_64-linux.debug");
    let release = Release {
        program: Program::split(&binary, &staging.join("kelp"), &out.join(&symbols))?,
        root,
        out,
        staging,
        time_seconds,
        licenses,
    };
    let names = vec![
        archive(&release)?,
        debian::build(&release, &maintainer)?,
        image::build(&release)?,
        sbom::write(&release, &workspace.crates)?,
        symbols,
    ];
    fs::remove_dir_all(&release.staging)?;
    sum_and_sign(&release.out, names, options.sign.as_deref())
}

fn check_tools(options: &Options) -> Result<()> {
    let mut tools = vec![("objcopy", "binutils"), ("dpkg-deb", "dpkg")];
    tools.extend(
        options
            .sign
            .as_ref()
            .map(|_| ("ssh-keygen", "openssh-client")),
    );
    for (tool, package) in tools {
        // Only the start counts: ssh-keygen has no such option.
        let started = Command::new(tool).arg("--version").output();
        started.with_context(|| format!("{tool} is missing; Debian has it in {package}"))?;
    }
    Ok(())
}

/// `SOURCE_DATE_EPOCH`, or the time of the last commit.
fn source_time(root: &Path) -> Result<u64> {
    let text = match std::env::var_os("SOURCE_DATE_EPOCH") {
        Some(text) => text.to_string_lossy().into_owned(),
        None => last_commit(root, "%ct").context("without git, set SOURCE_DATE_EPOCH")?,
    };
    text.parse()
        .with_context(|| format!("SOURCE_DATE_EPOCH is not a number of seconds: {text}"))
}

fn last_commit(root: &Path, format: &str) -> Result<String> {
    let mut git = Command::new("git");
    git.args(["log", "-1", "--no-show-signature"]);
    let text = output(git.arg(format!("--format={format}")).current_dir(root))?;
    Ok(text.trim().to_owned())
}

/// Builds the archive, to be unpacked into a prefix such as `/usr/local`, and returns its name.
fn archive(release: &Release) -> Result<String> {
    let folder = format!("kelp-{VERSION}-x86_64-linux");
    let tree = Tree::create(release.staging.join("archive"))?;
    contents::add(release, &tree.below(&folder)?, "site-functions")?;
    let name = format!("{folder}.tar.gz");
    tree.pack(release, &release.out.join(&name), &[&folder])?;
    Ok(name)
}

/// Writes the checksums of the files `names` in `out`, signs them if there is a key, and lists all.
fn sum_and_sign(out: &Path, mut names: Vec<String>, key: Option<&Path>) -> Result<()> {
    names.sort();
    let sums = output(Command::new("sha256sum").args(&names).current_dir(out))?;
    fs::write(out.join(SUMS), sums)?;
    names.push(SUMS.to_owned());
    if let Some(key) = key {
        let mut sign = Command::new("ssh-keygen");
        sign.args(["-Y", "sign", "-n", "file", "-f"]);
        output(sign.arg(key).arg(out.join(SUMS)))?;
        names.push(SIGNATURE.to_owned());
    }
    for path in names.iter().map(|name| out.join(name)) {
        println!("{:>11}  {}", fs::metadata(&path)?.len(), path.display());
    }
    Ok(())
}

impl Release {
    /// The release's time in UTC, in the format that `option` of `date` selects.
    fn date(&self, option: &str) -> Result<String> {
        let time = format!("--date=@{}", self.time_seconds);
        let text = output(Command::new("date").args(["--utc", &time, option]))?;
        Ok(text.trim().to_owned())
    }
}

#[cfg(test)]
mod tests;
