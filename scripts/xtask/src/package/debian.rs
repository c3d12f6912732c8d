//! The Debian package: the contents below `/usr`, and the control files of `deploy/debian`.

use std::fs;
use std::process::Command;

use anyhow::Result;

use super::tree::{self, Tree};
use super::{Release, VERSION, contents};
use crate::command::output;

/// Builds the package and returns its name.
pub(super) fn build(release: &Release, maintainer: &str) -> Result<String> {
    let version = version(VERSION);
    let sources = release.root.join("deploy/debian");
    let tree = Tree::create(release.staging.join("debian"))?;
    let prefix = tree.below("usr")?;
    contents::add(release, &prefix, "vendor-completions")?;
    let changelog = format!(
        "kelp ({version}) stable; urgency=medium\n\n  * CHANGELOG.md lists the changes.\n\n \
         -- {maintainer}  {}\n",
        release.date("--rfc-email")?
    );
    prefix.write("share/doc/kelp/changelog", changelog)?;
    prefix.compress("share/doc/kelp/changelog")?;

    let files = tree::files(tree.root())?;
    let sums = output(Command::new("md5sum").args(&files).current_dir(tree.root()))?;
    let mut size_kibibytes = 0;
    for file in &files {
        size_kibibytes += fs::metadata(tree.root().join(file))?.len().div_ceil(1024);
    }
    let fields = fs::read_to_string(sources.join("control"))?
        .replace("@VERSION@", &version)
        .replace("@SIZE@", &size_kibibytes.to_string())
        .replace("@GLIBC@", &release.program.glibc)
        .replace("@MAINTAINER@", maintainer);
    let control = tree.below("DEBIAN")?;
    control.write("control", fields)?;
    control.write("md5sums", sums)?;
    for script in ["postinst", "prerm", "postrm"] {
        control.copy_program(script, sources.join(script))?;
    }

    let name = format!("kelp_{version}_amd64.deb");
    let mut dpkg = Command::new("dpkg-deb");
    dpkg.env("SOURCE_DATE_EPOCH", release.time_seconds.to_string())
        .args(["--root-owner-group", "-Zgzip", "-z6", "--build"]);
    output(dpkg.arg(tree.root()).arg(release.out.join(&name)))?;
    Ok(name)
}

/// Debian sorts a pre-release before its release only if a tilde sets it off.
pub(super) fn version(semantic: &str) -> String {
    semantic.replace('-', "~")
}
