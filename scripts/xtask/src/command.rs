//! Runs other programs and reports their failures.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// The standard output of `command`. The error of a failed one has its standard error.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot start {command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}
