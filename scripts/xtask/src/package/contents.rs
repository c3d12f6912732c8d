//! The files that the archive and the Debian package install below their prefix.

use std::fs;

use anyhow::Result;

use super::tree::Tree;
use super::{LICENSE, Release};
use crate::command::output;

/// Where each file or folder of `deploy` goes.
const DEPLOYED: [(&str, &str); 6] = [
    ("systemd/kelp.service", "lib/systemd/system/kelp.service"),
    (
        "systemd/kelp-setup.service",
        "lib/systemd/system/kelp-setup.service",
    ),
    (
        "prometheus/prometheus.yml",
        "share/kelp/prometheus/prometheus.yml",
    ),
    ("prometheus/rules", "share/kelp/prometheus/rules"),
    ("grafana/dashboards", "share/kelp/grafana/dashboards"),
    ("grafana/provisioning", "share/kelp/grafana/provisioning"),
];

/// The manual keeps its layout, so that its links work.
const MANUAL: [&str; 8] = [
    "README.md",
    "CHANGELOG.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "storage/README.md",
    "client/python/README.md",
    "client/js/README.md",
    "docs",
];

/// Fills `prefix`. Zsh searches another `zsh_folder` below `/usr` than below `/usr/local`.
pub(super) fn add(release: &Release, prefix: &Tree, zsh_folder: &str) -> Result<()> {
    add_program(release, prefix)?;
    for (source, path) in DEPLOYED {
        prefix.copy(path, release.root.join("deploy").join(source))?;
    }
    let hook = release.root.join("deploy/verify/ssh-faults.sh");
    prefix.copy_program("share/kelp/verify/ssh-faults.sh", hook)?;
    let documents = prefix.below("share/doc/kelp")?;
    for path in MANUAL {
        documents.copy(path, release.root.join(path))?;
    }
    for (shell, path) in [
        ("bash", "share/bash-completion/completions/kelp"),
        ("fish", "share/fish/vendor_completions.d/kelp.fish"),
        ("zsh", &format!("share/zsh/{zsh_folder}/_kelp")),
    ] {
        let script = output(release.program.command().args(["completion", shell]))?;
        prefix.write(path, script)?;
    }
    let pages = release.staging.join("man");
    output(release.program.command().arg("man").arg(&pages))?;
    prefix.copy("share/man/man1", pages)?;
    prefix.compress("share/man/man1")
}

/// Adds the program, and the licences that must accompany it.
pub(super) fn add_program(release: &Release, prefix: &Tree) -> Result<()> {
    prefix.copy_program("bin/kelp", &release.program.path)?;
    let documents = prefix.below("share/doc/kelp")?;
    for name in ["LICENSE-APACHE", "LICENSE-MIT"] {
        documents.copy(name, release.root.join(name))?;
    }
    documents.write("THIRD-PARTY-LICENSES", &release.licenses)?;
    let mit = fs::read_to_string(release.root.join("LICENSE-MIT"))?;
    let copyright = format!(
        "Kelp is licensed under {LICENSE}, as you choose. THIRD-PARTY-LICENSES in\n\
         this folder has the licences of the libraries that are compiled into it.\n\n\
         The Apache License 2.0 is in LICENSE-APACHE, and on Debian systems in\n\
         /usr/share/common-licenses/Apache-2.0.\n\n{mit}"
    );
    documents.write("copyright", copyright)
}
