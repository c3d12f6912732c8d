//! The program that is packaged: its debug symbols, and the system libraries that it needs.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::VERSION;
use crate::command::output;

/// The Debian packages that have all of [`LIBRARIES`].
pub(super) const LIBRARY_PACKAGES: [&str; 2] = ["libc6", "libgcc-s1"];

/// The shared libraries that the program may need. Another one needs its package above.
const LIBRARIES: [&str; 7] = [
    "ld-linux-x86-64.so.2",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
];

/// The program without symbols.
pub(super) struct Program {
    pub(super) path: PathBuf,
    /// The oldest glibc that runs it, such as `2.34`.
    pub(super) glibc: String,
}

impl Program {
    /// Splits `binary` into the program at `path` and the file `symbols`, which it names.
    pub(super) fn split(binary: &Path, path: &Path, symbols: &Path) -> Result<Self> {
        let mut objdump = Command::new("objdump");
        objdump.env("LC_ALL", "C").arg("--private-headers");
        let glibc = required_glibc(&output(objdump.arg(binary))?)?;
        let version = output(Command::new(binary).arg("--version"))?;
        let version = version.lines().next().unwrap_or_default();
        ensure!(
            version == format!("kelp {VERSION}"),
            "{} is {version:?}, not kelp {VERSION}",
            binary.display()
        );
        let mut keep = Command::new("objcopy");
        keep.args(["--only-keep-debug", "--compress-debug-sections=zlib"]);
        output(keep.arg(binary).arg(symbols))?;
        let mut strip = Command::new("objcopy");
        strip.args(["--strip-all", "--remove-section=.comment"]);
        output(
            strip
                .arg("--add-gnu-debuglink")
                .args([symbols, binary, path]),
        )?;
        Ok(Self {
            path: path.to_owned(),
            glibc,
        })
    }

    pub(super) fn command(&self) -> Command {
        Command::new(&self.path)
    }

    /// The absolute paths of the shared libraries and the loader on this machine.
    pub(super) fn libraries(&self) -> Result<Vec<String>> {
        let mut ldd = Command::new("ldd");
        ldd.env_remove("LD_LIBRARY_PATH").env_remove("LD_PRELOAD");
        let listing = output(ldd.arg(&self.path))?;
        let paths = listing
            .split_whitespace()
            .filter(|word| word.starts_with('/'));
        Ok(paths.map(str::to_owned).collect())
    }
}

/// The newest glibc version in `headers`, the output of `objdump --private-headers`.
///
/// Fails for a program that the packages would not describe: another processor or library.
pub(super) fn required_glibc(headers: &str) -> Result<String> {
    ensure!(
        headers.contains("file format elf64-x86-64"),
        "only programs for Linux on x86-64 can be packaged"
    );
    let needed = headers
        .lines()
        .filter_map(|line| line.trim().strip_prefix("NEEDED"));
    for library in needed.map(str::trim) {
        ensure!(
            LIBRARIES.contains(&library),
            "the program needs {library}, which the packages do not provide"
        );
    }
    let versions = headers.split_whitespace().filter_map(|word| {
        let version = word.strip_prefix("GLIBC_")?;
        let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
        Some((numbers.ok()?, version))
    });
    let (_, newest) = versions.max().context("the program does not use glibc")?;
    Ok(newest.to_owned())
}
